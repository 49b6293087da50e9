// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
	"rocketd/store/archive"
	_ "rocketd/store/archive/zstd"
)

// newArchivingPair returns Brokers that have archived four messages. G has popped two, and acknowledged the first.
func newArchivingPair(t *testing.T, slaveMayAct bool) (_ *pair, unacked protocol.PopReceipt) {
	p := newPair(t, func(c *Config) {
		c.EnableSlaveActingMaster, c.ArchiveReservedTime, c.ArchiveUploadIntervalSeconds, c.CleanResourceInterval = slaveMayAct, 1000, 1, 500
	})
	p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
	for _, body := range []string{"0", "1", "2", "3"} {
		p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
	}
	receipts := p.popAt(p.master, "0", "1")
	p.ackAt(p.master, receipts[0])
	p.until("the slave archives the offset", func() bool { return p.offsetInSlavesArchive() == 1 })
	return p, receipts[1]
}

func (p *pair) offsetInSlavesArchive() int64 {
	contents, err := archive.ReadContents(p.t.Context(), archive.NewDirectory(p.slaveDisk, "/store/archive"))
	require.NoError(p.t, err)
	var file struct {
		Offsets map[string]map[int32]int64 `json:"offsetTable"`
	}
	if data := contents.Metadata["consumerOffset"]; data != nil {
		require.NoError(p.t, fastjson.Unmarshal(data, &file))
	}
	return file.Offsets["T@G"][0]
}

// requireArchivedOffsetFor checks the slave's archive while time passes.
func (p *pair) requireArchivedOffsetFor(d time.Duration, offset int64) {
	p.t.Helper()
	for end := p.clock.Now().Add(d); p.clock.Now().Before(end); p.clock.Advance(time.Second) {
		require.Equal(p.t, offset, p.offsetInSlavesArchive())
	}
}

func TestASlavesArchiveKeepsAPopThatExpiresWhileTheMasterIsDown(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, _ := newArchivingPair(t, false)
		p.stop(p.master)
		p.requireArchivedOffsetFor(2*popAtMs*time.Millisecond, 1)
	})
}

func TestArchivedOffsetsWaitForThePopsOfAnActingMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, unacked := newArchivingPair(t, true)
		p.ackAt(p.master, unacked)
		p.until("the slave archives the ack", func() bool { return p.offsetInSlavesArchive() == 2 })
		p.stop(p.master)
		p.acting()
		receipts := p.popAt(p.slave, "2", "3")
		p.requireArchivedOffsetFor(time.Minute, 2)

		p.gate.close()
		p.startMaster(p.masterDisk)
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		require.NoError(t, p.slave.pops.ReturnBuffered(t.Context(), "0.0.0.0:10911"))
		p.requireArchivedOffsetFor(time.Minute, 2)
		p.stop(p.slave)
		p.startSlave()
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		p.requireArchivedOffsetFor(time.Minute, 2)

		p.gate.open()
		p.ackAt(p.master, receipts[0])
		p.until("the offset advances", func() bool { return p.offsetInSlavesArchive() == 3 })
	})
}

func (p *virtualPair) callSlave(code int32, fields string) *protocol.Command {
	return p.callAt("slave:10911", code, fields)
}

func (p *virtualPair) callAt(addr string, code int32, fields string) *protocol.Command {
	conn, err := p.network.Dial(p.t.Context(), "tcp", addr)
	require.NoError(p.t, err)
	return (&testConn{Raw: remotingtest.NewRaw(p.t, conn), t: p.t}).call(code, fields, "")
}

// newPairWithoutSlave returns a master that has the first messages of T and all of Idle only in its archive, and an empty disk for a slave.
func newPairWithoutSlave(t *testing.T) *virtualPair {
	p := newSyncPair(t, func(c *Config) {
		shortRetention(c)
		c.ArchiveReservedTime = 1000
	})
	p.send("Idle", 2)
	p.requestExpiry()
	testkit.Eventually(t, func() bool { return p.master.store.Marks().Min > 0 }, "only the archive has the first messages")
	p.send("T", 1)
	require.NoError(t, p.slave.stop())
	p.slaveDisk = vfs.NewMem()
	return p
}

// failSlaveArchive makes the slave's writes to its objects and to one file fail.
func (p *virtualPair) failSlaveArchive(file string) {
	p.slaveDisk.SetFault(func(op vfs.Op) error {
		if op.Changes() && (strings.Contains(op.Name, file) || strings.Contains(op.Name+"/", "/archive/")) {
			return syscall.EIO
		}
		return nil
	})
}

func (p *virtualPair) slaveMinOffset() string {
	offset, _ := p.callSlave(protocol.GetMinOffset, "topic=T queueId=0").Field("offset")
	return offset
}

func (p *virtualPair) awaitSlaveRecords() {
	p.t.Helper()
	testkit.Eventually(p.t, func() bool { return p.slave.store.Marks().Min > 0 }, "the slave has records")
}

func TestAnEmptySlaveRejectsTheLookupOfAMessage(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		const search = "topic=T queueId=0 timestamp=0"
		p := newPairWithoutSlave(t)
		p.rejected.Store(protocol.GetAllTopicConfig) // the slave does not connect
		started := time.Now()
		p.runSlave()
		require.Equal(t, protocol.SystemBusy, p.callSlave(protocol.SearchOffsetByTimestamp, search).Code)
		require.Equal(t, protocol.SystemBusy, p.callSlave(protocol.ViewMessageByID, "topic=T offset=0").Code)
		require.Equal(t, protocol.Success, p.callSlave(protocol.GetMaxOffset, "topic=T queueId=0").Code)

		p.rejected.Store(0)
		p.awaitInSync(1)
		require.Equal(t, protocol.Success, p.callSlave(protocol.SearchOffsetByTimestamp, search).Code)
		require.Less(t, time.Since(started), time.Minute, "the rejection ends after a minute in any case")
	})
}

// Consumers with an outdated route take it for the master that had its address.
func TestAnEmptySlaveGivesAConsumerNeitherALockNorOffsetZero(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutSlave(t)
		p.rejected.Store(protocol.GetAllTopicConfig) // the slave does not connect
		p.runSlave()
		conn, err := p.network.Dial(t.Context(), "tcp", "slave:10911")
		require.NoError(t, err)
		slave := &testConn{Raw: remotingtest.NewRaw(t, conn), t: t}
		require.Equal(t, protocol.Success, slave.call(protocol.UpdateBrokerConfig, "", "slaveReadEnable=true").Code)
		lock := slave.call(protocol.LockBatchMQ, "", `{"consumerGroup":"G","clientId":"x","mqSet":[{"topic":"T"}]}`)
		require.Contains(t, lock.Remark, "is not in sync yet")
		require.Contains(t, slave.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "").Remark, "is not in sync yet")
	})
}

func TestANewSlaveRejectsASearchUntilItHasCaughtUp(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		require.NoError(t, p.slave.stop())
		const messages = 40
		for range messages {
			p.mustCall(protocol.SendMessage, sendFields("T", ""), strings.Repeat("m", 10_000))
		}
		p.slaveDisk = vfs.NewMem()
		p.slaveDisk.SetFault(func(op vfs.Op) error {
			if op.Kind == "write" && strings.Contains(op.Name, "/commitlog/") && op.Off+op.N > 100_000 {
				return syscall.ENOSPC
			}
			return nil
		})
		started := time.Now()
		p.runSlave()
		testkit.Eventually(t, func() bool { return p.slave.store.Marks().Appended > 0 }, "the slave has records")
		search := fmt.Sprint("topic=T queueId=0 timestamp=", time.Now().UnixMilli()+1000)
		require.Equal(t, protocol.SystemBusy, p.callSlave(protocol.SearchOffsetByTimestamp, search).Code)
		require.Less(t, number(t, p.callSlave(protocol.GetMaxOffset, "topic=T queueId=0"), "offset"), int64(messages))

		p.slaveDisk.SetFault(nil)
		testkit.Eventually(t, func() bool { return p.callSlave(protocol.SearchOffsetByTimestamp, search).Code == protocol.Success }, "the slave has caught up")
		require.EqualValues(t, messages, number(t, p.callSlave(protocol.SearchOffsetByTimestamp, search), "offset"))
		require.Less(t, time.Since(started), time.Minute, "the rejection ends after a minute in any case")
	})
}

func TestANewSlaveRejectsLookupsUntilItHasTheArchive(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutSlave(t)
		p.failSlaveArchive("archive.catalog")
		started := time.Now()
		p.runSlave()
		p.awaitSlaveRecords()
		require.Equal(t, protocol.SystemBusy, p.callSlave(protocol.GetMinOffset, "topic=T queueId=0").Code)

		p.slaveDisk.SetFault(nil)
		p.awaitInSync(1)
		require.NoError(t, p.master.stop())
		require.Equal(t, "0", p.slaveMinOffset())
		require.Less(t, time.Since(started), time.Minute, "the rejection ends after a minute in any case")
	})
}

func TestANewSlaveSkipsNoMessagesThatOnlyItsMastersArchiveHas(t *testing.T) {
	for name, startSlave := range map[string]func(p *virtualPair){
		"it cannot save the master's state": func(p *virtualPair) {
			p.failSlaveArchive("archive.identity")
			p.runSlave()
		},
		"it cannot save the master's objects": func(p *virtualPair) {
			p.failSlaveArchive("archive.catalog")
			p.runSlave()
			p.awaitSlaveRecords()
		},
		"it may not poll the metadata version": func(p *virtualPair) {
			p.denied.Store(protocol.ExchangeBrokerHAInfo)
			p.runSlave()
			p.awaitSlaveRecords()
		},
		"its account is disabled for a while": func(p *virtualPair) {
			p.denied.Store(protocol.ExchangeBrokerHAInfo)
			p.runSlave()
			p.awaitSlaveRecords()
			p.accountDisabled.Store(true)
			time.Sleep(time.Minute)
			p.accountDisabled.Store(false)
		},
		"its account is disabled while it joins": func(p *virtualPair) {
			p.disableAccountAt.Store(protocol.ExchangeBrokerHAInfo)
			p.runSlave()
			time.Sleep(time.Minute)
			require.Zero(p.t, p.slave.store.Marks().Appended, "it has not learned of the archive")
			p.disableAccountAt.Store(0)
			p.accountDisabled.Store(false)
		},
		"it has only haMasterAddress": func(p *virtualPair) {
			p.slave = p.run(p.slaveDisk, func(c *Config) {
				c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave"
				c.HAMasterAddress = "0.0.0.0:10912"
			})
			testkit.Eventually(p.t, func() bool { return strings.Contains(p.logs.String(), "it needs namesrvAddr") }, "the master rejects it")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newPairWithoutSlave(t)
				startSlave(p)
				requireNoSkip := func(when string) {
					time.Sleep(61 * time.Second) // a new slave rejects lookups for a minute
					require.Equal(t, "0", p.slaveMinOffset(), when)
				}
				requireNoSkip("during the fault")

				_ = p.slave.stop() // it may report the fault
				p.slaveDisk.SetFault(nil)
				p.denied.Store(0)
				p.rejected.Store(protocol.GetAllTopicConfig) // the slave does not connect
				p.runSlave()
				requireNoSkip("after a restart without the master")

				p.rejected.Store(0)
				p.awaitInSync(1)
				require.True(t, p.slave.archive.Known(), "a slave without its objects is not in sync")
				requireNoSkip("with the archive")
			})
		})
	}
}

func TestASlaveThatHasTheArchiveSyncsWithAReadOnlyAccount(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutSlave(t)
		p.runSlave()
		p.awaitInSync(1)
		require.NoError(t, p.slave.stop())
		p.denied.Store(protocol.ExchangeBrokerHAInfo)
		p.runSlave()
		testkit.Eventually(t, func() bool { return p.slave.replication.CheckStartOffsets() == nil }, "a metadata sync succeeds")
		require.Equal(t, "0", p.slaveMinOffset())
	})
}

func TestASlaveThatFailsToJoinLeavesAnotherOnItsHostInSync(t *testing.T) {
	for name, startSlave := range map[string]func(p *virtualPair){
		"it cannot save the master's state": func(p *virtualPair) {
			p.failSlaveArchive("archive.identity")
			p.runSlave()
		},
		"it cannot reach the HA port": func(p *virtualPair) {
			p.slave = p.run(p.slaveDisk, func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" })
			p.slave.setMaster("0.0.0.0:10911", "0.0.0.0:1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newPairWithoutSlave(t)
				healthy := p.run(vfs.NewMem(), func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 2, store.Slave, "second" })
				healthy.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
				p.awaitInSync(1)
				startSlave(p)
				time.Sleep(10 * time.Second)
				p.awaitInSync(1)
				p.send("T", 1)
				p.slaveDisk.SetFault(nil)
			})
		})
	}
}

func TestASlaveThatCannotReadAnArchivedMessageSendsTheConsumerToItsMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutSlave(t)
		failCopies(p)
		p.slave = p.run(p.slaveDisk, func(c *Config) {
			c.BrokerID, c.BrokerRole, c.BindAddress, c.SlaveReadEnable = 1, store.Slave, "slave", true
		})
		p.slave.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
		time.Sleep(2 * time.Minute)
		require.ErrorContains(t, p.slave.CheckInSync(t.Context()), "archive")
		resp := p.callSlave(protocol.PullMessage, firstPullFields("T"))
		require.Equal(t, protocol.PullRetryImmediately, resp.Code, resp.Remark)
		for _, field := range []string{"nextBeginOffset", "suggestWhichBrokerId"} {
			value, _ := resp.Field(field)
			require.Equal(t, "0", value, field)
		}
		began := time.Now()
		longPoll := strings.NewReplacer("sysFlag=4", "sysFlag=6", "suspendTimeoutMillis=0", "suspendTimeoutMillis=15000").Replace(firstPullFields("T"))
		require.Equal(t, protocol.PullRetryImmediately, p.callSlave(protocol.PullMessage, longPoll).Code)
		require.InDelta(t, 1, time.Since(began).Seconds(), 0.5, "a client that stays with the slave must not repeat its pull without a delay")

		require.NoError(t, p.master.stop())
		time.Sleep(time.Second)
		require.Equal(t, protocol.ServiceNotAvailable, p.callSlave(protocol.PullMessage, firstPullFields("T")).Code)
		p.slaveDisk.SetFault(nil)
	})
}

func TestAMasterDoesNotSendAConsumerOfArchivedMessagesToItsSlave(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) {
			shortRetention(c)
			c.ArchiveReservedTime, c.SlaveReadEnable, c.AccessMessageInMemoryMaxRatio = 1000, true, 0
		})
		suggested := func() string {
			id, _ := p.mustCall(protocol.PullMessage, firstPullFields("T"), "").Field("suggestWhichBrokerId")
			return id
		}
		require.Equal(t, "1", suggested())
		p.requestExpiry()
		testkit.Eventually(t, func() bool { return p.master.store.Marks().Min > 0 }, "only the archive has the messages")
		require.Equal(t, "0", suggested())
	})
}

func TestAMasterServesArchivedMessagesOfAGroupThatPrefersItsSlave(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) {
			shortRetention(c)
			c.ArchiveReservedTime, c.SlaveReadEnable = 1000, true
		})
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","brokerId":1}`)
		p.requestExpiry()
		time.Sleep(time.Minute)
		require.Positive(t, p.master.store.Marks().Min)
		id, _ := p.mustCall(protocol.PullMessage, firstPullFields("T"), "").Field("suggestWhichBrokerId")
		require.Equal(t, "0", id)
	})
}
