// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// The slave's roll window is shorter, so it drops the message's slot while the master still waits.
func TestAMessageThatOnlyTheSlaveWouldRollOutlivesItsMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.stop(p.slave)
		p.change = func(c *Config) { c.TimerRollWindowSlot = 20 }
		p.startSlave()
		p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("TIMER_DELAY_SEC=7200 UNIQ_KEY=m")), "m")
		p.until("the slave has the message", func() bool { return p.slave.timerState().Waiting == 1 })
		p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("TIMER_DELAY_SEC=25")), "advances the master's checkpoint")
		p.until("the slave has dropped the slot", func() bool {
			listed, err := vfs.Exists(p.slaveDisk, "/store/config/timerunrolled")
			return err == nil && listed && p.slave.timerState().Waiting == 0
		})
		p.promote()
		p.until("the next master has the message", func() bool { return p.master.timerState().Waiting == 1 })
		require.Len(t, p.master.records("T"), 1)
		p.clock.Advance(2 * time.Hour)
		p.until("the next master delivers it", func() bool { return len(p.master.records("T")) == 2 })
	})
}

// The slave has the offset of a delay level from before its master restarted the level's queue.
func TestAPromotedSlaveReadsARestartedDelayQueueFromItsStart(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.slave.levels.offsets.Put(18, 50)
		p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("DELAY=18")), "m")
		p.until("the slave has the message", func() bool { return len(p.slave.store.Queues(message.ScheduleTopic)) == 1 })
		p.promote()
		p.clock.Advance(2 * time.Hour)
		p.until("the next master delivers it", func() bool { return len(p.master.records("T")) == 1 })
	})
}
