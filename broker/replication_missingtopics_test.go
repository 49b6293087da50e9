// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math"
	"math/rand"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/replication"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// syncTime is enough for a slave to replicate the metadata, and to save its offsets.
const syncTime = 20 * time.Second

// withSyncedPair runs a test once the slave has the topic T.
func withSyncedPair(t *testing.T, test func(*virtualPair)) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		p.send("T", 1)
		time.Sleep(syncTime)
		test(p)
	})
}

// forSmallAndLargeTables runs a test with few topics, and with so many that a slave fetches only the changed ones.
func forSmallAndLargeTables(t *testing.T, test func(*virtualPair)) {
	for _, topics := range []int{1, 600} {
		t.Run(fmt.Sprint(topics, " topics"), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newVirtualPair(t)
				p.noTombstones.Store(true)
				var configs []*protocol.TopicConfig
				for i := range topics {
					configs = append(configs, protocol.NewTopicConfig(fmt.Sprint("Other", i), 1, 1, protocol.PermRead))
				}
				require.NoError(t, p.master.topics.PutAll(configs))
				p.send("T", 1)
				time.Sleep(syncTime)
				test(p)
			})
		})
	}
}

// sendWithoutConfig sends two messages to a new topic, whose configuration does not reach the slave.
func (p *virtualPair) sendWithoutConfig(topic string) {
	p.rejected.Store(protocol.GetAllTopicConfig)
	p.send(topic, 2)
	time.Sleep(syncTime)
	_, exists := p.slave.topics.Get(topic)
	require.False(p.t, exists)
}

// promoteAfter stops both Brokers, and later starts the slave as the master of a group without slaves.
func (p *virtualPair) promoteAfter(outage time.Duration) {
	require.NoError(p.t, p.master.stop())
	require.NoError(p.t, p.slave.stop())
	time.Sleep(outage)
	p.master = p.run(p.slaveDisk, func(*Config) {})
}

func (p *virtualPair) requireTopic(name string, code int32) {
	p.t.Helper()
	require.Equal(p.t, code, p.serve(p.master, protocol.GetTopicConfig, "topic="+name), name)
}

func (p *virtualPair) deleteTopic(name string) {
	p.mustCall(protocol.DeleteTopicInBroker, "topic="+name, "")
	time.Sleep(syncTime)
}

func TestALatePromotionRecreatesANewTopicThatTheSlaveHasMessagesOf(t *testing.T) {
	forSmallAndLargeTables(t, func(p *virtualPair) {
		p.sendWithoutConfig("New")
		p.promoteAfter(time.Hour)
		p.requireTopic("New", protocol.Success)
		require.Len(p.t, p.master.records("New"), 2)
	})
}

func TestAPromotionRecreatesNoTopicThatWasDeletedWithoutATombstone(t *testing.T) {
	forSmallAndLargeTables(t, func(p *virtualPair) {
		p.deleteTopic("T")
		require.True(p.t, p.slave.store.HasQueues("T"))
		require.NoError(p.t, p.master.stop())
		require.NoError(p.t, p.slave.stop())
		promoted := p.slaveDisk
		p.slaveDisk = vfs.NewMem()
		p.runSlave()
		p.runMaster(promoted)
		p.requireTopic("T", protocol.TopicNotExist)

		time.Sleep(time.Second)
		crashed := promoted.CrashClone(rand.New(rand.NewSource(1)))
		require.NoError(p.t, p.master.stop())
		p.runMaster(crashed)
		p.requireTopic("T", protocol.TopicNotExist)
	})
}

// withOutdatedSlave runs a test with a slave that has replaced a stopped one, whose disk is outdated.
func withOutdatedSlave(t *testing.T, test func(p *virtualPair, outdated *vfs.Mem)) {
	withSyncedPair(t, func(p *virtualPair) {
		require.NoError(p.t, p.slave.stop())
		outdated := p.slaveDisk
		p.slaveDisk, p.change = vfs.NewMem(), func(c *Config) { c.BrokerIP2 = "slave" }
		p.runSlave()
		test(p, outdated)
	})
}

// requireCopiedTopics creates two topics and deletes one, and checks that only the other one exists after promote.
func (p *virtualPair) requireCopiedTopics(promote func()) {
	p.send("Kept", 1)
	time.Sleep(2 * time.Minute)
	p.send("Deleted", 1)
	p.deleteTopic("Deleted")
	require.NoError(p.t, p.master.stop())
	promote()
	p.requireTopic("Kept", protocol.Success)
	p.requireTopic("Deleted", protocol.TopicNotExist)
}

func TestAPromotionRecreatesOnlyTheCopiedTopicsThatTheOtherSlaveHas(t *testing.T) {
	for _, source := range []struct {
		name                string
		noTombstones, isOld bool
		outage              time.Duration
	}{
		{name: "a slave of rocketd"},
		{name: "a slave of Java", noTombstones: true},
		{name: "Java", noTombstones: true, isOld: true, outage: time.Minute},
	} {
		t.Run(source.name, func(t *testing.T) {
			withOutdatedSlave(t, func(p *virtualPair, outdated *vfs.Mem) {
				p.noTombstones.Store(source.noTombstones)
				p.requireCopiedTopics(func() {
					time.Sleep(source.outage)
					p.oldRelease.Store(source.isOld)
					p.runMaster(outdated)
				})
			})
		})
	}
}

func TestAPromotionThatWasKilledAfterItsCopyRecreatesTheSameTopicsWithoutTheOtherSlave(t *testing.T) {
	withOutdatedSlave(t, func(p *virtualPair, outdated *vfs.Mem) {
		p.noTombstones.Store(true)
		p.requireCopiedTopics(func() {
			before := outdated.Clone()
			p.runMaster(outdated)
			require.NoError(p.t, p.master.stop())
			require.NoError(p.t, p.slave.stop())
			for _, name := range []string{"/store/config/topics.json", "/store/config/consumerOffset.json"} { // the start writes these after its copy
				text, err := vfs.ReadFile(before, name)
				require.NoError(p.t, err)
				require.NoError(p.t, vfs.WriteFile(outdated, name, text))
			}
			time.Sleep(time.Hour)
			p.master = p.run(outdated, func(*Config) {})
			require.Equal(p.t, 2, strings.Count(p.logs.String(), "recreating the topic"))
		})
	})
}

func TestAPromotionRecreatesACopiedTopicThatTheOtherSlaveFailedToSync(t *testing.T) {
	withOutdatedSlave(t, func(p *virtualPair, outdated *vfs.Mem) {
		time.Sleep(syncTime)
		p.sendWithoutConfig("New")
		time.Sleep(2 * time.Minute)
		p.send("T", 1)
		time.Sleep(syncTime)
		require.NoError(p.t, p.master.stop())
		p.rejected.Store(0)
		p.runMaster(outdated)
		p.requireTopic("New", protocol.Success)
		require.Len(p.t, p.master.records("New"), 2)
	})
}

func TestALatePromotionThatCopiesFromAJavaSlaveRecreatesItsOwnNewTopic(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.sendWithoutConfig("New")
		outdated := p.slaveDisk.Clone()
		p.send("T", 1)
		time.Sleep(syncTime)
		require.NoError(p.t, p.master.stop())
		require.NoError(p.t, p.slave.stop())
		time.Sleep(time.Hour)
		p.rejected.Store(0)
		p.oldRelease.Store(true)
		p.change = func(c *Config) { c.BrokerIP2 = "slave" }
		p.runSlave()
		p.runMaster(outdated)
		require.Len(p.t, p.master.records("T"), 2)
		p.requireTopic("New", protocol.Success)
	})
}

func TestAPromotionRecreatesNoTopicThatWasDeletedJustAfterASync(t *testing.T) {
	forSmallAndLargeTables(t, func(p *virtualPair) {
		const pause = replication.SyncInterval / 10 // longer than a sync, which must not overlap the deletion
		p.send("Deleted", 1)
		time.Sleep(pause)
		p.send("Deleted", 1)
		time.Sleep(pause)
		p.mustCall(protocol.DeleteTopicInBroker, "topic=Deleted", "")
		p.promoteAfter(0)
		p.requireTopic("Deleted", protocol.TopicNotExist)
	})
}

func TestAPromotionWaitsForABusySlave(t *testing.T) {
	for name, code := range map[string]int32{"topics": protocol.GetAllTopicConfig, "deletion offsets": protocol.ExchangeBrokerHAInfo} {
		t.Run(name, func(t *testing.T) {
			withOutdatedSlave(t, func(p *virtualPair, outdated *vfs.Mem) {
				p.noTombstones.Store(true)
				p.requireCopiedTopics(func() {
					p.rejected.Store(code)
					time.AfterFunc(5*time.Second, func() { p.rejected.Store(0) })
					p.runMaster(outdated)
				})
			})
		})
	}
}

func TestAPromotionRecreatesAllCopiedTopicsIfTheOtherSlaveStaysBusy(t *testing.T) {
	withOutdatedSlave(t, func(p *virtualPair, outdated *vfs.Mem) {
		p.send("New", 2)
		time.Sleep(2 * time.Minute)
		require.NoError(p.t, p.master.stop())
		p.rejected.Store(protocol.GetAllTopicConfig)
		p.runMaster(outdated)
		p.requireTopic("New", protocol.Success)
		require.Len(p.t, p.master.records("New"), 2)
		require.Contains(p.t, p.logs.String(), "failed to fetch another Broker's topics")
	})
}

func TestAPromotionRecreatesANewTopicThatNeitherSlaveHas(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.sendWithoutConfig("New")
		time.Sleep(2 * time.Minute)
		p.send("T", 1)
		time.Sleep(syncTime)
		require.NoError(p.t, p.master.stop())
		require.NoError(p.t, p.slave.stop())
		promoted := p.slaveDisk.CrashClone(rand.New(rand.NewSource(1)))
		p.rejected.Store(0)
		p.runSlave()
		p.runMaster(promoted)
		p.requireTopic("New", protocol.Success)
	})
}

func TestAPromotionAfterARollbackToJavaRecreatesNoOldTopic(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.sendWithoutConfig("Deleted") // as Java leaves a topic that it has created and deleted
		require.NoError(p.t, p.master.stop())
		require.NoError(p.t, p.slave.stop())
		require.NoError(p.t, vfs.WriteFile(p.slaveDisk, "/store/config/consumerOffset.json", []byte(`{"offsetTable":{}}`)))
		time.Sleep(time.Hour)
		p.runSlave()
		time.Sleep(syncTime)
		require.NoError(p.t, p.slave.stop())
		p.master = p.run(p.slaveDisk, func(*Config) {})
		p.requireTopic("Deleted", protocol.TopicNotExist)
	})
}

func TestAPromotionRecreatesANewTopicAfterACleanShutdownAndAKill(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		require.NoError(p.t, p.slave.stop())
		p.syncFails.Store(true)
		p.runSlave()
		p.send("New", 1)
		time.Sleep(syncTime)
		p.slaveDisk = p.slaveDisk.Clone()
		p.promoteAfter(time.Hour)
		p.requireTopic("New", protocol.Success)
	})
}

func TestASlaveThatCannotSaveItsDeletionOffsetsStaysInSyncAndRetries(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.noTombstones.Store(true)
		p.slaveDisk.SetFault(func(op vfs.Op) error {
			if op.Changes() && strings.Contains(op.Name, "slaves.json") {
				return syscall.EIO
			}
			return nil
		})
		p.send("T", 1)
		p.deleteTopic("T")
		p.awaitInSync(1)
		require.Equal(p.t, 1, strings.Count(p.logs.String(), "failed to save slaves.json"))
		p.slaveDisk.SetFault(nil)
		time.Sleep(syncTime)
		p.slaveDisk = p.slaveDisk.Clone() // a kill
		p.promoteAfter(0)
		p.requireTopic("T", protocol.TopicNotExist)
	})
}

func TestRebuiltQueuesDoNotRecreateATopicWhoseTombstoneTheMasterHasDropped(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.deleteTopic("T")
		require.NoError(p.t, p.master.topics.FollowRemoved(nil))
		time.Sleep(syncTime)
		require.Empty(p.t, p.slave.topics.Removed())
		p.requireDeletedAfterRebuild("T")
	})
}

func TestRebuiltQueuesDoNotRecreateATopicThatJavaHadDeletedOnThisStore(t *testing.T) {
	forSmallAndLargeTables(t, func(p *virtualPair) {
		require.NoError(p.t, p.slave.store.DropBefore("T", math.MaxInt64))
		p.deleteTopic("T")
		p.requireDeletedAfterRebuild("T")
	})
}

func (p *virtualPair) requireDeletedAfterRebuild(topic string) {
	require.NoError(p.t, p.master.stop())
	require.NoError(p.t, p.slave.stop())
	require.NoError(p.t, vfs.RemoveAll(p.slaveDisk, "/store/consumequeue"))
	require.NoError(p.t, p.slaveDisk.Remove("/store/rocketd.queues"))
	p.master = p.run(p.slaveDisk, func(*Config) {})
	require.True(p.t, p.master.store.HasQueues(topic))
	p.requireTopic(topic, protocol.TopicNotExist)
	require.Contains(p.t, lastLine(&p.logs, "count as deleted"), `"topics":["`+topic+`"]`)
	p.mustCall(protocol.UpdateAndCreateTopic, newTopicFields(topic, ""), "")
	require.NotEmpty(p.t, p.mustCall(protocol.PullMessage, firstPullFields(topic), "").Body, "the remedy of that log line")
}

// deleteAheadOfSlave pauses the HA connection, and creates and deletes a topic. The slave then syncs its metadata.
func (p *virtualPair) deleteAheadOfSlave(topic string) {
	p.gate.close()
	p.send(topic, 20)
	p.serve(p.master, protocol.DeleteTopicInBroker, "topic="+topic) // times out, because the slave lags
	time.Sleep(3 * replication.SyncInterval)
	require.False(p.t, p.slave.store.HasQueues(topic))
}

func TestAPromotionRecreatesNoTopicThatWasDeletedBeforeTheSlaveGotItsMessages(t *testing.T) {
	for name, resume := range map[string]func(*gate){"same connection": (*gate).open, "new connection": (*gate).disconnect} {
		t.Run(name, func(t *testing.T) {
			forSmallAndLargeTables(t, func(p *virtualPair) {
				p.deleteAheadOfSlave("Deleted")
				p.syncFails.Store(true)
				resume(&p.gate)
				time.Sleep(syncTime)
				require.True(p.t, p.slave.store.HasQueues("Deleted"))
				p.promoteAfter(0)
				p.requireTopic("Deleted", protocol.TopicNotExist)
			})
		})
	}
}

func TestAPromotionRecreatesNoDeletedTopicAfterAReconnectToABusyMaster(t *testing.T) {
	forSmallAndLargeTables(t, func(p *virtualPair) {
		p.deleteAheadOfSlave("Deleted")
		p.syncFails.Store(true)
		p.rejected.Store(protocol.GetBrokerRuntimeInfo)
		p.gate.disconnect()
		time.Sleep(8 * time.Second)
		p.rejected.Store(0)
		time.Sleep(syncTime)
		require.True(p.t, p.slave.store.HasQueues("Deleted"))
		p.promoteAfter(0)
		p.requireTopic("Deleted", protocol.TopicNotExist)
	})
}

// mimicJava makes all Brokers respond without tombstones and metadata versions.
func (p *virtualPair) mimicJava() {
	require.NoError(p.t, p.slave.stop())
	p.noTombstones.Store(true)
	p.oldRelease.Store(true)
	p.runSlave()
	time.Sleep(syncTime)
}

// promoteBesideSlave stops the master, starts the stopped slave, and promotes the disk of another slave.
func (p *virtualPair) promoteBesideSlave(disk *vfs.Mem) {
	require.NoError(p.t, p.master.stop())
	p.runSlave()
	p.runMaster(disk)
}

func TestAPromotionRecreatesNoCopiedTopicWhoseDeletionOnlyThePromotedSlaveHasSynced(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.mimicJava()
		p.gate.close()
		p.send("Deleted", 2)
		time.Sleep(replication.SyncInterval)
		ahead := p.masterDisk.Clone()                                    // has the messages and the configuration, like another slave
		p.serve(p.master, protocol.DeleteTopicInBroker, "topic=Deleted") // times out, because the slave lags
		time.Sleep(2 * replication.SyncInterval)
		require.False(p.t, p.slave.store.HasQueues("Deleted"))
		require.NoError(p.t, p.slave.stop())
		p.gate.open()

		lagging := p.slaveDisk
		p.slaveDisk, p.change = ahead, func(c *Config) { c.BrokerIP2 = "slave" }
		p.promoteBesideSlave(lagging)
		require.True(p.t, p.master.store.HasQueues("Deleted"))
		p.requireTopic("Deleted", protocol.TopicNotExist)
	})
}

func TestAPromotionRecreatesACopiedTopicAtOffsetsThatTheMasterHasReused(t *testing.T) {
	for _, master := range []struct {
		name            string
		wasJava, isJava bool // before and after the loss
		laterSends      int
	}{
		{name: "rocketd", laterSends: 1},
		{name: "a successor of Java", wasJava: true, laterSends: 1},
		{name: "Java, with more messages than it has lost", wasJava: true, isJava: true, laterSends: 30},
	} {
		t.Run(master.name, func(t *testing.T) {
			withSyncedPair(t, func(p *virtualPair) {
				if master.wasJava {
					p.mimicJava()
				}
				older := p.masterDisk.Clone()
				p.deleteAheadOfSlave("Lost")
				require.NoError(p.t, p.slave.stop())
				p.gate.open()
				require.NoError(p.t, p.master.stop())
				lagging := p.slaveDisk

				p.oldRelease.Store(master.isJava)
				p.master = p.run(older, func(*Config) {})
				p.slaveDisk, p.change = vfs.NewMem(), func(c *Config) { c.BrokerIP2 = "slave" }
				p.runSlave()
				p.send("New", 1)
				p.send("T", master.laterSends)
				time.Sleep(syncTime)
				require.NoError(p.t, p.slave.stop())
				p.oldRelease.Store(false) // both slaves run this release
				p.promoteBesideSlave(lagging)
				p.requireTopic("New", protocol.Success)
			})
		})
	}
}

func TestALaggingSlaveReplicatesFromAMasterThatKeepsRejectingItsMaxOffset(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		p.deleteAheadOfSlave("Deleted")
		p.send("T", 1)
		p.rejected.Store(protocol.GetBrokerRuntimeInfo)
		p.gate.disconnect()
		time.Sleep(syncTime)
		require.Len(p.t, p.slave.records("T"), 2)
		require.Equal(p.t, 1, strings.Count(p.logs.String(), "failed to fetch another Broker's topics"))
	})
}

func TestAPromotionRecreatesNewTopicsAtOffsetsThatTheMasterHasReused(t *testing.T) {
	withSyncedPair(t, func(p *virtualPair) {
		older := p.masterDisk.Clone()
		p.deleteAheadOfSlave("Lost")
		require.NoError(p.t, p.slave.stop())
		p.gate.open()
		require.NoError(p.t, p.master.stop())

		p.master = p.run(older, func(*Config) {})
		p.syncFails.Store(true)
		p.send("Before", 1)
		p.runSlave()
		time.Sleep(syncTime)
		p.send("After", 1)
		time.Sleep(syncTime)
		p.promoteAfter(time.Hour)
		p.requireTopic("Before", protocol.Success)
		p.requireTopic("After", protocol.Success)
		require.Equal(p.t, 2, strings.Count(p.logs.String(), "recreating the topic"))
	})
}

func TestAPromotionRecreatesADeletedTopicThatHasGotNewMessages(t *testing.T) {
	forSmallAndLargeTables(t, func(p *virtualPair) {
		p.deleteTopic("T")
		p.sendWithoutConfig("T")
		p.promoteAfter(time.Hour)
		p.requireTopic("T", protocol.Success)
		require.Len(p.t, p.master.records("T"), 2)
	})
}

func TestALateElectionRecreatesANewTopicThatTheSlaveHasMessagesOf(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		first := g.members[0]
		time.Sleep(syncTime)
		g.metadataStalled.Store(true)
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{Topic: "New", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1})
		req.Body = []byte("m")
		resp, err := g.call(first, req)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code)
		for _, m := range g.members {
			m.stop()
		}
		g.metadataStalled.Store(false)
		time.Sleep(time.Hour)
		g.start(g.members[1])
		g.start(g.members[2])
		g.mustAdmin(g.master("<after>"), protocol.GetTopicConfig, "topic=New", "")
	})
}
