// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/pop"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// ackAt acknowledges a message of topic T.
func (p *pair) ackAt(b *liveBroker, r protocol.PopReceipt) {
	p.t.Helper()
	req := remotingtest.Request(protocol.AckMessage, ackFields("T", r), "")
	req.SetField("extraInfo", r.String())
	resp, err := b.Handle(p.t.Context(), &fakePeer{id: 1}, req)
	require.NoError(p.t, err)
	require.Equal(p.t, protocol.Success, resp.Code, resp.Remark)
}

// popAtMs is the invisible time that popAt uses.
const popAtMs = 300_000

// popAt pops the expected messages and returns their receipts.
func (p *pair) popAt(b *liveBroker, want ...string) []protocol.PopReceipt {
	p.t.Helper()
	resp := p.call(b, protocol.PopMessage, popFields("T", fmt.Sprintf("maxMsgNums=%d invisibleTime=%d", len(want), popAtMs)), "")
	require.Equal(p.t, protocol.Success, resp.Code, resp.Remark)
	bodies, receipts := popped(p.t, resp)
	require.Equal(p.t, want, bodies)
	return receipts
}

// acting makes the slave the acting master. The master must be down.
func (p *pair) acting() {
	p.until("the slave acts", func() bool {
		p.slave.replication.SetMembers(map[int64]string{1: "slave"})
		return !p.slave.replication.Follows()
	})
}

// The acting master knows what was popped at the master. The returning master knows what was popped at the acting
// master, even if that restarted in between. There is no other master.
func TestPopsPassBetweenMasterAndActingSlave(t *testing.T) {
	for name, escapes := range map[string]bool{"enableRemoteEscape": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newPair(t, func(c *Config) { c.EnableSlaveActingMaster, c.EnableRemoteEscape = true, escapes })
				p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
				for _, body := range []string{"acked there", "acked here", "left there", "acked at once", "acked later", "left here", "new"} {
					p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
				}
				there := p.popAt(p.master, "acked there", "acked here", "left there")
				p.ackAt(p.master, there[0])
				p.awaitCaughtUp()
				p.awaitMetadataSync()
				p.awaitCaughtUp()
				p.stop(p.master)
				p.acting()
				p.ackAt(p.slave, there[1])
				here := p.popAt(p.slave, "acked at once", "acked later", "left here")
				p.ackAt(p.slave, here[0])
				p.stop(p.slave)
				p.startSlave()
				p.acting()
				p.ackAt(p.slave, here[1])

				p.startMaster(p.masterDisk)
				p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
				p.until("the master knows", func() bool {
					next, _ := p.master.offsets.Query("G", "T", 0)
					return next == 6 && !p.slave.pops.HasBuffered()
				})
				var got []string
				for end := p.clock.Now().Add(2 * popAtMs * time.Millisecond); p.clock.Now().Before(end); p.clock.Advance(time.Second) {
					resp := p.call(p.master, protocol.PopMessage, popFields("T", "invisibleTime=3600000"), "")
					got = append(got, bodiesOf(t, resp.Body)...)
				}
				require.ElementsMatch(t, []string{"left there", "left here", "new"}, got)
			})
		})
	}
}

// Otherwise the loss of the slave's disk, or a restore from the master's archive, would skip the popped message.
func TestAReturningMasterGetsAPopsOffsetOnlyAfterItsCheckpoint(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) { c.EnableSlaveActingMaster, c.EnableRemoteEscape = true, true })
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		for _, body := range []string{"first", "acked", "unacked"} {
			p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
		}
		p.popAt(p.master, "first")
		p.awaitCaughtUp()
		p.awaitMetadataSync()
		p.stop(p.master)
		p.acting()
		p.clock.Advance(popAtMs * time.Millisecond)
		p.until("the master's checkpoint is buffered, which limits nothing", p.slave.pops.HasBuffered)
		p.ackAt(p.slave, p.popAt(p.slave, "acked", "unacked")[0])
		committed := func() int64 {
			offset, _ := p.master.offsets.Query("G", "T", 0)
			return offset
		}

		p.rejected.Store(protocol.SendMessage)
		p.serveNames("names:9876")
		p.change = func(c *Config) {
			c.EnableSlaveActingMaster, c.NamesrvAddr = true, "names:9876"
			c.BrokerIP2, c.BindAddress = c.BrokerIP1, c.BrokerIP1 // the addresses that the master announces
		}
		p.startMaster(p.masterDisk)
		p.until("the takeover", func() bool { return !p.slave.replication.ActsAsMaster() })
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		p.awaitMetadataSync()
		require.EqualValues(t, 2, committed())

		p.rejected.Store(0)
		p.until("the master has the offset", func() bool { return committed() == 3 })
		require.False(t, p.slave.pops.HasBuffered())
	})
}

// A slave forwards pop requests from clients whose route is stale to the master.
func TestASlaveForwardsPopsToItsMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) { c.EnableSlaveActingMaster = true })
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "one")
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "two")
		p.awaitCaughtUp()
		receipts := p.popAt(p.slave, "one")
		p.popAt(p.master, "two")
		p.ackAt(p.slave, receipts[0])
		p.until("the unacknowledged message is redelivered", func() bool {
			p.clock.Advance(time.Second)
			return len(p.master.records(message.PopRetryTopic("T", "G"))) > 0
		})
		require.Equal(t, "two", string(p.master.records(message.PopRetryTopic("T", "G"))[0].Body))
	})
}

// A slave that has never replicated has no topics, and responds to pops with TOPIC_NOT_EXIST, as to pulls.
func TestASlaveWithoutMetadataRejectsPops(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) { c.EnableSlaveActingMaster = true })
		p.stop(p.slave)
		p.stop(p.master)
		p.slaveDisk = vfs.NewMem()
		p.startSlave()
		for range 2 {
			require.Equal(t, protocol.TopicNotExist, p.call(p.slave, protocol.PullMessage, pullFields("T", 0, ""), "").Code)
			require.Equal(t, protocol.TopicNotExist, p.call(p.slave, protocol.PopMessage, popFields("T", ""), "").Code)
			p.acting()
		}
	})
}

// A promoted slave that has the commit log but no offsets does not revive old pops again.
func TestAPromotedSlaveDoesNotReviveOldPops(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		again := message.PopRetryTopic("T", "G")
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "old")
		require.Equal(t, []string{"old"}, p.popped(p.master))
		p.until("the message is redelivered", func() bool { return len(p.master.records(again)) == 1 })
		p.clock.Advance(pop.MaxReviveLag + time.Minute)
		start := p.clock.Now()
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "new")
		p.awaitCaughtUp()
		p.awaitMetadataSync()
		p.stop(p.slave)
		p.stop(p.master)
		for _, name := range []string{"consumerOffset.json", "consumerOffset.json.bak"} {
			if err := p.slaveDisk.Remove("/store/config/" + name); err != nil {
				require.ErrorIs(t, err, fs.ErrNotExist)
			}
		}
		p.startMaster(p.slaveDisk)
		p.until("the revive service has run", func() bool {
			p.clock.Advance(time.Second)
			return p.clock.Since(start) > 2*time.Minute
		})
		require.Len(t, p.master.records(again), 1)
	})
}

// The first start must save where the revive queue begins, because the second one would take its checkpoint for an old one.
func TestASecondCrashDoesNotSkipTheFirstPopCheckpoint(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		reviveInterval := time.Hour
		p := newPair(t, func(c *Config) { c.ReviveInterval = reviveInterval.Milliseconds() })
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "unacknowledged")
		require.Equal(t, []string{"unacknowledged"}, p.popped(p.master))
		p.stop(p.slave)
		p.until("the checkpoint is in a revive queue", func() bool { return len(p.master.store.Queues(p.master.pops.ReviveTopic)) > 0 })
		crash := func() {
			disk := p.masterDisk.Clone()
			p.stop(p.master)
			p.masterDisk = disk
			p.startMaster(disk)
		}
		crash()
		saved, err := vfs.ReadFile(p.masterDisk, "/store/config/consumerOffset.json")
		require.NoError(t, err)
		require.Contains(t, string(saved), message.ReviveGroup, "saved before the first request")
		p.clock.Advance(pop.MaxReviveLag + time.Minute)
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "new")
		reviveInterval = time.Second
		crash()
		p.until("the message is redelivered", func() bool { return len(p.master.records(message.PopRetryTopic("T", "G"))) == 1 })
	})
}

// The slave replays the checkpoints that are newer than its offsets only if it knows that the group has pops.
func TestAFailoverDoesNotRepeatTheFirstPop(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		p.send("T", 1)
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		p.commit("G", 0)
		time.Sleep(10 * time.Second) // the slave saves the offset
		pop := popFields("T", "invisibleTime=60000")
		require.Equal(t, protocol.Success, p.serve(p.master, protocol.PopMessage, pop))
		time.Sleep(100 * time.Millisecond) // the checkpoint reaches the slave
		promoted := p.run(p.slaveDisk.Clone(), func(c *Config) { c.ListenPort, c.HAListenPort = 12911, 12912 })
		require.Equal(t, protocol.PollingTimeout, p.serve(promoted, protocol.PopMessage, pop))
	})
}
