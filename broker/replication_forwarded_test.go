// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

func TestAnAsynchronousMasterFsyncsAndReplicatesAForwardedMessage(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, asynchronous)
		forward := func() (end int64) {
			p.mustCall(protocol.SendMessage, sendFields("T", rpc.ExtAwaitDisk+"=true"), "m")
			marks := p.master.store.Marks()
			require.Equal(t, marks.Appended, marks.Flushed)
			return marks.Appended
		}
		p.gate.close()
		time.AfterFunc(5*time.Second, p.gate.open) // longer than slaveTimeout
		end := forward()
		require.Equal(t, end, p.slave.store.Marks().Appended)

		require.NoError(t, p.slave.stop())
		time.Sleep(time.Second)
		began := time.Now()
		forward()
		require.Less(t, time.Since(began), time.Second, "a slave that is down does not delay deliveries")
	})
}

// The acting master drops its copy after FLUSH_SLAVE_TIMEOUT, so the promotion of the stalled slave would lose the message.
func TestASynchronousMasterFailsAForwardedMessageThatItsSlaveLacks(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) { c.EnableSlaveActingMaster, c.SkipPreOnline = true, true })
		p.gate.close()
		forwarded := p.begin(protocol.SendMessage, sendFields("T", rpc.ExtAwaitDisk+"=true"), "m")
		require.Equal(t, protocol.ServiceNotAvailable, (<-forwarded).Code)
		p.gate.open()
	})
}
