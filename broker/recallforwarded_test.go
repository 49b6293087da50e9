// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestAForwardedCopyOfARecalledMessageIsDropped(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTimerFixture(t, func(c *Config) { c.RecallMessageEnable = true })
		due := f.at(5_000)
		handle, _ := f.sent("gone", due).Field("recallHandle")
		f.sent("kept", due)
		f.entered(2)
		require.Equal(t, protocol.Success, f.w.call(protocol.RecallMessage, "producerGroup=P topic=T recallHandle="+handle, "").Code)
		f.entered(1)
		tick, _ := f.b.records(message.TimerTopic)[0].Property(message.PropTimerOutMs)
		forward := func(name, bornMs string) (stored int) {
			fields := sendFields("T", "awaitDisk=true properties="+props(due+" UNIQ_KEY=id-"+name+" TIMER_OUT_MS="+tick))
			fields = strings.Replace(fields, "bornTimestamp=1", "bornTimestamp="+bornMs, 1)
			require.Equal(t, protocol.Success, f.w.call(protocol.SendMessage, fields, name).Code)
			return len(f.b.records("T"))
		}
		require.Equal(t, 1, forward("kept", "1"))
		require.Equal(t, 1, forward("gone", "1"))
		tick += "0"
		require.Equal(t, 1, forward("gone", "1"), "a relative delay has ended later in the other group")
		require.Equal(t, 2, forward("gone", "2"), "the producer has sent it again")
	})
}
