// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"math/rand"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// newSyncPair returns a pair whose master waits for the slave. Topic T has three messages, and group G exists.
func newSyncPair(t *testing.T, change func(*Config)) *virtualPair {
	p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem(), change: change}}
	p.master = p.run(p.masterDisk, func(c *Config) { c.BrokerRole, c.InSyncReplicas = store.SyncMaster, 2 })
	p.runSlave()
	time.Sleep(7 * time.Second) // the slave connects and reports its metadata version
	p.send("T", 3)
	p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
	return p
}

func (p *virtualPair) send(topic string, messages int) {
	for range messages {
		p.mustCall(protocol.SendMessage, sendFields(topic, ""), "m")
	}
}

// losePower cuts the power of both Brokers now, and starts a master on one of their disks.
func (p *virtualPair) losePower(disk *vfs.Mem) {
	p.masterDisk = disk.CrashClone(rand.New(rand.NewSource(1)))
	require.NoError(p.t, p.slave.stop())
	require.NoError(p.t, p.master.stop())
	p.master = p.run(p.masterDisk, func(*Config) {})
}

func TestAnOffsetResetIsOnTheSlavesDiskBeforeTheResponse(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		p.commit("G", 3)
		require.NoError(t, p.slave.offsets.Save())
		p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=1", "")
		p.losePower(p.slaveDisk)
		require.Equal(t, map[int32]int64{0: 1}, p.master.offsets.QueryAll("G", "T"))
	})
}

func TestAnOffsetCommittedOnASlaveDoesNotReachARecreatedTopic(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		require.NoError(t, p.master.stop())
		p.slave.offsets.Commit("G", "T", 0, 3)
		require.NoError(t, p.slave.stop())
		p.master = p.run(p.masterDisk, func(*Config) {})
		p.deleteWithoutSlave()
		p.send("T", 5)
		p.runSlave()
		time.Sleep(10 * time.Second)
		require.Empty(t, p.master.offsets.QueryAll("G", "T"))
		require.Empty(t, p.slave.offsets.QueryAll("G", "T"))
	})
}

func shortRetention(c *Config) { c.CommitLogFileSize, c.DeleteWhen, c.FileReservedTime = 8192, "99", 0 }

// expire lets retention delete all messages of topic T on the master.
func (p *virtualPair) expire() {
	p.requestExpiry()
	testkit.Eventually(p.t, func() bool { first, end, _ := p.master.store.QueueRange("T", 0); return first == end }, "T is empty")
}

func (p *virtualPair) fillCommitLogFile() {
	for range 3 {
		p.mustCall(protocol.SendMessage, sendFields("Filler", ""), strings.Repeat("x", 3000))
	}
}

func (p *virtualPair) requestExpiry() {
	p.fillCommitLogFile()
	time.Sleep(time.Minute) // retention starts after a delay
	p.mustCall(protocol.DeleteExpiredCommitLog, "", "")
}

func TestAStartAtTheLatestOffsetIsOnBothDisksBeforeTheResponse(t *testing.T) {
	for _, name := range []string{"pop master", "pop slave", "heartbeat slave"} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, shortRetention)
				p.expire()
				request, disk, _ := strings.Cut(name, " ")
				if request == "pop" {
					require.Equal(t, protocol.PollingTimeout, dial(t, p.master, "10911").call(protocol.PopMessage, popFields("T", "initMode=1"), "").Code)
				} else {
					p.mustCall(protocol.HeartBeat, "", heartbeatBody("c", "G", 0, false, "T"))
				}
				p.losePower(map[string]*vfs.Mem{"master": p.masterDisk, "slave": p.slaveDisk}[disk])
				require.EqualValues(t, 3, p.master.offsets.QueryAll("G", "T")[0])
			})
		})
	}
}

func TestARebuiltSlaveContinuesTheOffsetsOfEmptyQueues(t *testing.T) {
	for _, master := range []string{"current", "earlier release"} {
		t.Run(master, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, func(c *Config) { shortRetention(c); withLightQueues(c) })
				p.mustCall(protocol.DeleteTopicInBroker, "topic=T", "") // the tombstone must not delete the later queue
				p.send("T", 2)
				p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("INNER_MULTI_DISPATCH=%LMQ%a")), "m")
				p.expire()
				require.NoError(t, p.slave.stop())
				p.oldRelease.Store(master != "current")
				p.slaveDisk = vfs.NewMem()
				p.runSlave()
				p.awaitInSync(1)
				want := map[string]int64{"T": 3, "%LMQ%a": 1}
				if master != "current" {
					time.Sleep(5 * time.Second)
					delete(want, "%LMQ%a")
				}
				p.losePower(p.slaveDisk)
				for range 2 {
					for topic, offset := range want {
						first, end, _ := p.master.store.QueueRange(topic, 0)
						require.Equal(t, []int64{offset, offset}, []int64{first, end}, topic)
					}
					require.NoError(t, p.master.stop())
					p.master = p.run(p.masterDisk, func(*Config) {})
				}
				p.send("T", 1)
				require.Len(t, bodiesOf(t, p.mustCall(protocol.PullMessage, pullFields("T", 3, ""), "").Body), 1)
			})
		})
	}
}

func TestAMasterStoresNoMessageUntilItsResetsAreSaved(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		require.NoError(t, p.master.stop())
		require.NoError(t, p.slave.stop())
		p.slaveDisk.SetFault(func(op vfs.Op) error {
			if op.Changes() && strings.Contains(op.Name, "consumerOffset.json") {
				return syscall.EIO
			}
			return nil
		})
		p.master = p.run(p.slaveDisk, func(*Config) {})
		require.Equal(t, protocol.ServiceNotAvailable, dial(t, p.master, "10911").call(protocol.SendMessage, sendFields("T", ""), "m").Code)
		p.slaveDisk.SetFault(nil)
		time.Sleep(2 * time.Second)
		p.send("T", 1)
	})
}

func TestUnsavedResetsSurviveARestart(t *testing.T) {
	for _, event := range []string{"power loss", "promotion"} {
		t.Run(event, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, asyncFlushing)
				p.mustCall(protocol.PullMessage, pullFields("T", 0, ""), "")
				time.Sleep(15 * time.Second)
				disk := p.slaveDisk
				if event == "power loss" {
					disk = p.masterDisk.CrashClone(rand.New(rand.NewSource(1)))
				}
				require.NoError(t, p.master.stop())
				require.NoError(t, p.slave.stop())
				disk.SetFault(func(op vfs.Op) error {
					if op.Changes() && strings.Contains(op.Name, "consumerOffset.json") {
						return syscall.EIO
					}
					return nil
				})
				p.master = p.run(disk, func(*Config) {})
				time.Sleep(10 * time.Second)
				require.ErrorIs(t, p.master.stop(), syscall.EIO)
				disk.SetFault(nil)
				p.master = p.run(disk, func(*Config) {})
				p.send("T", 3)
				require.Equal(t, "3", dial(t, p.master, "10911").movedTo(5))
			})
		})
	}
}

func TestAResetIsRepeatedIfItsResponseMayBeLost(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=1", "")
		first, second := dial(t, p.master, "10911"), dial(t, p.master, "10911")
		pull := func(c *testConn) int32 { return c.call(protocol.PullMessage, pullFields("T", 2, ""), "").Code }
		require.Equal(t, []int32{protocol.PullOffsetMoved, protocol.PullOffsetMoved, protocol.Success, protocol.Success},
			[]int32{pull(first), pull(second), pull(second), pull(first)})
	})
}

func TestAClientThatReconnectsAfterEachMoveIsServedInTheEnd(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=1", "")
		var codes []int32
		for range 4 {
			codes = append(codes, dial(t, p.master, "10911").call(protocol.PullMessage, pullFields("T", 2, ""), "").Code)
			time.Sleep(50 * time.Second)
		}
		require.Equal(t, []int32{protocol.PullOffsetMoved, protocol.PullOffsetMoved, protocol.PullOffsetMoved, protocol.Success}, codes)
	})
}

func TestACommitOnASlaveDoesNotUndoAMove(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=1", "")
		require.Equal(t, protocol.PullOffsetMoved, dial(t, p.master, "10911").call(protocol.PullMessage, pullFields("T", 2, ""), "").Code)
		p.slave.offsets.Commit("G", "T", 0, 2)
		time.Sleep(30 * time.Second)
		for _, b := range []*liveBroker{p.master, p.slave} {
			offset, _ := b.offsets.Query("G", "T", 0)
			require.EqualValues(t, 1, offset, "master: %t", b == p.master)
		}
	})
}

func TestASlaveWithoutTheTombstoneResetsTheOffsetsOfARecreatedQueue(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) { c.InSyncReplicas = 1 })
		p.commit("G", 3)
		p.rejected.Store(protocol.ExchangeBrokerHAInfo) // stops the replication of metadata
		time.Sleep(7 * time.Second)
		p.deleteWithoutSlave()
		p.send("T", 5)
		time.Sleep(time.Minute)
		p.losePower(p.slaveDisk)
		require.Equal(t, map[int32]int64{0: 0}, p.master.offsets.QueryAll("G", "T"))
	})
}

func TestASlaveThatServesNoPullsGivesNoOutdatedStartOffset(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) { c.SlaveReadEnable = false })
		query := func(strict *bool) *protocol.Command {
			resp, err := p.slave.Handle(testkit.Context(t), &fakePeer{id: 1},
				protocol.NewRequest(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetHeader{ConsumerGroup: "G", Topic: "T", SetZeroIfNotFound: strict}))
			require.NoError(t, err)
			return resp
		}
		p.commit("G", 3)
		require.EqualValues(t, 3, number(t, query(nil), "offset"))
		require.NoError(t, p.slave.stop())
		p.deleteWithoutSlave()
		require.NoError(t, p.master.stop())
		p.runSlave()
		require.Equal(t, protocol.SystemBusy, query(nil).Code)
		require.EqualValues(t, 3, number(t, query(new(bool)), "offset"), "admin tools read the slave's own offsets")
		conn, err := p.slave.network.Dial(t.Context(), "tcp", "slave:10911")
		require.NoError(t, err)
		w := remotingtest.NewRaw(t, conn)
		for language, want := range map[protocol.Language]string{protocol.LangJava: "", protocol.LangCPP: "-2", protocol.LangGo: "-2", protocol.LangDotNet: "3"} {
			req := protocol.NewRequest(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetHeader{ConsumerGroup: "G", Topic: "T"})
			req.Language, req.Version = language, 409 // 4.9.8
			w.WriteFrame(req)
			resp := w.ReadFrame()
			offset, _ := resp.Field("offset")
			require.Equal(t, protocol.Success, resp.Code, language.String())
			require.Equal(t, want, offset, language.String())
		}
	})
}
