// SPDX-License-Identifier: Apache-2.0

// lostqueues_test.go: consume queues that are lost or deleted while only the archive has their messages.

package retentiontest

import (
	"context"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store"
	"rocketd/store/archive"
	"rocketd/store/metadata"
	"rocketd/store/restore"
)

const (
	firstQueueFile  = "/store/consumequeue/T/0/00000000000000000000"
	unusedQueueFile = "/store/consumequeue/T/1/00000000000000000000"
)

// lose stops the Broker, and removes files of its store. It damages those whose name begins with "~".
func (n *node) lose(files string) {
	n.stop()
	for name := range strings.FieldsSeq(files) {
		if damaged, ok := strings.CutPrefix(name, "~"); ok {
			require.NoError(n.t, n.disk.WriteFileAt("/store/"+damaged, []byte("damage"), 10))
		} else {
			require.NoError(n.t, vfs.RemoveAll(n.disk, "/store/"+name))
			require.NoError(n.t, n.disk.SyncDir(path.Dir("/store/"+name)))
		}
	}
}

func (n *node) repair(withDeleted bool) error {
	location, place := n.cfg.ArchivePlace()
	source := archive.Source{Location: location, Endpoint: place.Endpoint, Explicit: true, Open: func() (archive.Objects, error) { return n.bucket, nil }}
	queues := restore.RepairQueues(n.t.Context(), source, withDeleted)
	return store.Repair(n.cfg.Config, store.Deps{FS: n.disk, Clock: n.clock}, false, func(store.Finding) {}, queues, metadata.RepairTables)
}

// runBriefly stops the Broker a minute after its start has begun.
func (n *node) runBriefly() error { return n.runFor(time.Minute) }

func (n *node) runFor(d time.Duration) error {
	deps := n.deps
	deps.FS, deps.Clock = n.disk, n.clock
	b, err := broker.New(n.cfg, deps)
	require.NoError(n.t, err)
	ctx, cancel := context.WithTimeout(n.t.Context(), d)
	defer cancel()
	return b.Run(ctx)
}

// runJava changes the checkpoint, by which a start recognizes a run of Apache RocketMQ.
func (n *node) runJava() {
	n.stop()
	checkpoint, err := vfs.ReadFile(n.disk, "/store/checkpoint")
	require.NoError(n.t, err)
	checkpoint[7]++
	require.NoError(n.t, vfs.WriteFileAtomic(n.disk, "/store/checkpoint", checkpoint))
}

// invalidateQueueList deletes a topic, which also saves the offsets.
func (n *node) invalidateQueueList() {
	n.send("Other", 0, "", "deleted")
	n.must(protocol.DeleteTopicInBroker, "topic=Other", "")
}

func (n *node) failFsyncOfStart() {
	n.disk.SetFault(func(op vfs.Op) error {
		if op.Syncs() && strings.HasPrefix(op.Name, "/store/commitlog") {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(n.t, n.runBriefly(), syscall.EIO)
}

func (n *node) failWrites(prefix string) {
	n.disk.SetFault(func(op vfs.Op) error {
		if op.Changes() && strings.HasPrefix(op.Name, prefix) {
			return syscall.ENOSPC
		}
		return nil
	})
}

func TestALostQueueIsRestoredAfterFailedWritesOfTheCatalog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.failWrites("/store/archive.catalog")
		n.produce(5)
		n.expireLog()
		n.disk.SetFault(nil)
		n.pass(0)
		n.lose("consumequeue")
		n.bucket.state.Store(down)
		require.NoError(t, n.runBriefly())
		n.bucket.state.Store(0)
		n.restart()
		n.requireOwner()
	})
}

func TestAfterJavaOnlyTheQueueWithAnInvalidFileIsRestored(t *testing.T) {
	t.Parallel()
	for name, beforeStart := range map[string]func(n *node){
		"start":           func(*node) {},
		"repair":          func(n *node) { require.NoError(n.t, n.repair(false)) },
		"without catalog": func(n *node) { n.lose("archive.catalog") },
		"failed start": func(n *node) {
			s, err := store.Open(n.cfg.Config, store.Deps{FS: n.disk, Clock: n.clock})
			require.NoError(n.t, err)
			require.NoError(n.t, s.Close())
		},
	} {
		for _, contents := range []string{"short", ""} {
			t.Run(name+" "+contents, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					n := withArchived(t)
					n.setQueues(2)
					n.send("T", 1, "", "deleted")
					n.expireLog()
					n.commit(12)
					n.runJava()
					n.lose("consumequeue/T/1")
					require.NoError(t, vfs.WriteFile(n.disk, firstQueueFile, []byte(contents)))
					beforeStart(n)
					n.restart()
					require.EqualValues(t, 12, n.committed())
					require.Empty(t, bodiesOf(n.drain(0, "queueId=1")))
					n.requireOwner()
				})
			})
		}
	}
}

func TestAfterJavaAQueueWithoutItsLastFileIsRestored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.produce(25) // a file has 50 entries
		n.commit(52)
		n.stop()
		first, err := vfs.ReadFile(n.disk, firstQueueFile)
		require.NoError(t, err)
		n.restart()
		n.expireLog()
		n.runJava()
		require.NoError(t, vfs.WriteFile(n.disk, firstQueueFile, first))
		n.lose("consumequeue/T/0/00000000000000001000")
		n.restart()
		require.EqualValues(t, 52, n.committed())
		n.requireOwner()
	})
}

func TestAQueueThatJavaHasRestartedIsNotRestored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.runJava()
		require.NoError(t, n.disk.WriteFileAt(firstQueueFile, make([]byte, 27*20), 3*20)) // three expired entries are left
		n.restart()
		_, end, _ := n.broker.Store().QueueRangeWithUnconfirmed("T", 0)
		require.EqualValues(t, 3, end)
	})
}

func TestAnInterruptedRepairDoesNotRestoreAQueueThatJavaHasDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.runJava()
		n.lose("consumequeue/T")
		for _, n.disk = range crashesDuring(n.disk, func() { require.NoError(t, n.repair(false)) }) {
			n.restart()
			require.Empty(t, bodiesOf(n.drain(0, "")))
			n.stop()
		}
	})
}

func TestALostQueueKeepsItsArchivedMessagesAndOffsets(t *testing.T) {
	t.Parallel()
	for _, files := range []string{
		"consumequeue",
		"consumequeue/T",
		"consumequeue/T rocketd.queues",
		"consumequeue/T rocketd.queues rocketd.mark archive.catalog",
		"consumequeue/T archive.catalog",
		"consumequeue/T ~archive.catalog",
		"consumequeue config/topics.json config/topics.json.bak",
		"consumequeue index checkpoint rocketd.queues rocketd.mark archive.catalog",
	} {
		for _, command := range []string{"start", "repair"} {
			t.Run(command+" without "+files, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					n := withArchived(t)
					n.commit(12)
					n.lose(files)
					if command == "repair" {
						require.NoError(t, n.repair(false))
					}
					n.restart()
					n.setTopic("T", tenHours)
					require.EqualValues(t, 12, n.committed())
					n.requireOwner()
				})
			})
		}
	}
}

func TestALostQueueIsRestoredAfterAKillWithoutAQueueList(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.invalidateQueueList()
		n.disk = n.disk.Clone()
		n.lose("consumequeue/T")
		n.restart()
		require.EqualValues(t, 12, n.committed())
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
	})
}

func TestACommitLogAndItsTablesSufficeForATakeover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.lose("consumequeue index checkpoint rocketd.queues rocketd.mark archive.catalog archive.identity archive.local")
		require.ErrorContains(t, n.runBriefly(), "takeover --force")
		require.ErrorContains(t, n.repair(false), "takeover --force")
		n.forceTakeover()
		n.restart()
		require.EqualValues(t, 12, n.committed())
		n.requireOwner()
	})
}

func TestAStoreWithoutQueuesAndCatalogNeedsItsArchive(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.lose("consumequeue/T archive.catalog")
		own, other := n.bucket, withArchived(t)
		other.stop()
		own.state.Store(down)
		for _, n.bucket = range []*bucket{newNode(t).bucket, other.bucket} {
			require.ErrorContains(t, n.runBriefly(), "the archive must be readable")
			require.ErrorContains(t, n.repair(false), "the archive must be readable")
		}
		n.bucket = own
		require.ErrorContains(t, n.repair(false), "the archive must be readable")
		require.NoError(t, n.runBriefly(), "a shutdown ends the retries")
		own.state.Store(hanging)
		require.NoError(t, n.runBriefly(), "a shutdown ends the wait")
		own.state.Store(0)
		n.restart()
		require.EqualValues(t, 12, n.committed())
		n.requireOwner()
	})
}

func TestAStartThatNeedsTheArchiveWaitsDuringItsOutage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.lose("consumequeue/T archive.catalog")
		n.bucket.state.Store(down)
		began := time.Now()
		time.AfterFunc(20*time.Second, func() { n.bucket.state.Store(0) })
		n.restart()
		require.GreaterOrEqual(t, time.Since(began), 20*time.Second, "the Broker has not served without its queue")
		require.EqualValues(t, 12, n.committed())
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
	})
}

// crashWithEmptyFile leaves what a power loss can: an empty consume queue file, and zeros at the end of the catalog.
func (n *node) crashWithEmptyFile(name string) {
	crashed := n.disk.Clone()
	n.stop()
	n.disk = crashed
	n.deps.Host.BootID = "next boot"
	require.NoError(n.t, n.disk.MkdirAll(path.Dir(name)))
	require.NoError(n.t, vfs.WriteFile(n.disk, name, nil))
	catalog, err := vfs.ReadFile(n.disk, "/store/archive.catalog")
	require.NoError(n.t, err)
	require.NoError(n.t, vfs.WriteFile(n.disk, "/store/archive.catalog", append(catalog, make([]byte, 100)...)))
}

func TestAPowerLossDoesNotMakeAStartDependOnTheArchive(t *testing.T) {
	t.Parallel()
	for name, beforeCrash := range map[string]func(n *node){
		"with a queue list":    func(*node) {},
		"without a queue list": (*node).invalidateQueueList,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				beforeCrash(n)
				n.crashWithEmptyFile(unusedQueueFile)
				n.bucket.state.Store(down)
				began := time.Now()
				time.AfterFunc(20*time.Second, func() { n.bucket.state.Store(0) })
				n.restart()
				require.Less(t, time.Since(began), 20*time.Second)
				time.Sleep(time.Minute) // virtual time
				n.requireOwner()
			})
		})
	}
}

func TestAnInvalidFileThatAPowerLossDoesNotExplainIsALostQueue(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(n *node){
		"the queue list names it": func(n *node) {
			n.restart()
			n.crashWithEmptyFile(firstQueueFile)
		},
		"it is not empty": func(n *node) {
			n.invalidateQueueList()
			n.crashWithEmptyFile(firstQueueFile)
			require.NoError(n.t, vfs.WriteFile(n.disk, firstQueueFile, []byte("short")))
		},
		"an fsync has failed during a rebuild": func(n *node) {
			n.invalidateQueueList()
			n.crashWithEmptyFile(unusedQueueFile)
			n.failFsyncOfStart()
			n.crashWithEmptyFile(firstQueueFile)
		},
		"the shutdown was clean": func(n *node) {
			n.stop()
			require.NoError(n.t, vfs.WriteFile(n.disk, firstQueueFile, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				n.commit(12)
				damage(n)
				n.lose("archive.catalog")
				n.restart()
				require.EqualValues(t, 12, n.committed())
				require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
			})
		})
	}
}

func TestAStoreWithoutQueuesAndCatalogNeedsEachObject(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.lose("consumequeue archive.catalog")
		objects := n.objects()
		newest := objects[len(objects)-1].Name
		require.NoError(t, n.bucket.Objects.Remove(t.Context(), newest))
		require.ErrorContains(t, n.runBriefly(), newest)
		require.ErrorContains(t, n.repair(false), newest)

		n.takeOver(true)
		n.restart()
		require.EqualValues(t, 12, n.committed())
		require.Equal(t, n.archived(), bodiesOf(n.drain(0, "")))
	})
}

func TestOtherLossesDoNotMakeAStartDependOnTheArchive(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.bucket.state.Store(down)
		n.stop()
		catalog, err := vfs.ReadFile(n.disk, "/store/archive.catalog")
		require.NoError(t, err)
		require.NoError(t, vfs.WriteFile(n.disk, "/store/archive.catalog", append(catalog, "an incomplete entry"...)))
		for _, files := range []string{"consumequeue", "index archive.catalog"} {
			n.lose(files)
			require.NoError(t, n.runBriefly(), files)
		}

		withoutObjects := startNode(t, "", inBucket)
		withoutObjects.produce(5)
		withoutObjects.expireLog()
		withoutObjects.lose("consumequeue")
		withoutObjects.bucket.state.Store(down)
		require.NoError(t, withoutObjects.runBriefly())
	})
}

func TestARebuildDoesNotRestoreADeletedTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.must(protocol.DeleteTopicInBroker, "topic=T", "")
		n.pass(time.Minute)
		n.lose("consumequeue config/topics.json config/topics.json.bak archive.catalog archive.identity")
		n.forceTakeover()
		n.restart()
		require.Empty(t, n.broker.Store().Queues("T"))
	})
}

func TestAQueueThatIsLostAfterARunOfJavaIsRestored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.runJava()
		n.restart()
		n.lose("consumequeue/T")
		n.restart()
		require.EqualValues(t, 12, n.committed())
		n.requireOwner()
	})
}

func TestARebuildDoesNotRestoreAQueueThatJavaHasDeleted(t *testing.T) {
	t.Parallel()
	for name, firstRun := range map[string]func(n *node){
		"the archive is down": func(n *node) {
			n.bucket.state.Store(down)
			require.NoError(n.t, n.runBriefly())
			n.bucket.state.Store(0)
		},
		"a repair comes first": func(n *node) {
			require.NoError(n.t, n.repair(false))
			n.restart()
		},
		"the disk is full": func(n *node) {
			n.failWrites(identityPath)
			n.restart()
			n.lose("rocketd.queues")
			n.disk.SetFault(nil)
			n.restart()
		},
		"a start is killed": func(n *node) {
			s, err := store.Open(n.cfg.Config, store.Deps{FS: n.disk, Clock: n.clock})
			require.NoError(n.t, err)
			n.disk = n.disk.Clone()
			require.NoError(n.t, s.Close())
			n.restart()
		},
		"a release records nothing": func(n *node) {
			identity, err := vfs.ReadFile(n.disk, identityPath)
			require.NoError(n.t, err)
			n.bucket.state.Store(down)
			require.NoError(n.t, n.runBriefly())
			require.NoError(n.t, vfs.WriteFile(n.disk, identityPath, identity))
			n.bucket.state.Store(0)
			n.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				n.runJava()
				n.lose("consumequeue/T")
				firstRun(n)
				for _, files := range []string{"consumequeue", "rocketd.mark", "consumequeue archive.catalog"} {
					n.lose(files)
					n.restart()
					require.Empty(t, n.drain(0, ""), files)
				}
				n.bodies = nil
				n.produce(5)
				n.expireLog()
				n.lose("consumequeue")
				n.restart()
				require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")), "the new messages are restored")
			})
		})
	}
}

func TestAQueueThatJavaHasDeletedStaysDeletedWhenItsCommitLogExpires(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.produce(5)
		end := n.roll()
		n.runJava()
		n.lose("consumequeue/T")
		n.clock.jump(30 * time.Minute)
		n.restart()
		n.pass(45 * time.Minute) // less than the time between two full listings
		require.GreaterOrEqual(t, n.logStart(), end)
		n.lose("consumequeue")
		n.restart()
		require.Empty(t, n.drain(0, ""))
	})
}

func TestCleanExpiredCQKeepsAQueueUntilItsArchivedMessagesExpire(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.setQueues(2)
		n.send("T", 1, "", "archived")
		n.expireLog()
		n.setQueues(1)
		n.must(protocol.CleanExpiredConsumeQueue, "", "")
		n.setQueues(2)
		require.Equal(t, []string{"archived"}, bodiesOf(n.drain(0, "queueId=1")))

		n.setQueues(1)
		for range 12 {
			n.pass(time.Hour)
		}
		n.must(protocol.CleanExpiredConsumeQueue, "", "")
		require.Equal(t, []int32{0}, n.broker.Store().Queues("T"))
	})
}

func TestADeletedQueueIsReportedAndRestoredOnRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const warning = "archived messages are not served"
		n, logs := withArchived(t), new(testkit.LogBuffer)
		n.deps.Log = zerolog.New(logs)
		n.restart()
		require.NotContains(t, logs.String(), warning)
		n.runJava()
		n.lose("consumequeue/T")
		n.restart()
		n.pass(2 * time.Hour)
		require.Contains(t, logs.String(), warning)

		n.stop()
		require.NoError(t, n.repair(false))
		n.restart()
		require.Empty(t, n.drain(0, ""))
		n.stop()
		require.NoError(t, n.repair(true))
		n.restart()
		n.requireOwner()
	})
}

func TestAStartRestoresAQueueWhoseMessagesAreAllArchived(t *testing.T) {
	t.Parallel()
	for _, earlierStarts := range []string{"", "failed", "killed", "failed killed"} {
		t.Run("after "+earlierStarts, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				n.commit(12)
				n.stop()
				require.NoError(t, vfs.RemoveAll(n.disk, "/store/consumequeue"))
				for outcome := range strings.FieldsSeq(earlierStarts) {
					s, err := store.Open(n.cfg.Config, store.Deps{FS: n.disk, Clock: n.clock})
					require.NoError(t, err)
					if outcome == "killed" {
						n.disk = n.disk.Clone()
					}
					require.NoError(t, s.Close())
				}
				n.restart()
				require.EqualValues(t, 12, n.committed())
				n.requireOwner()
			})
		})
	}
}

func TestAStartAfterAnInterruptedRepairHasTheArchivedMessages(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.commit(12)
		n.stop()
		require.NoError(t, vfs.RemoveAll(n.disk, "/store/consumequeue"))
		for _, n.disk = range crashesDuring(n.disk, func() {
			require.NoError(t, n.repair(false))
		}) {
			n.restart()
			require.EqualValues(t, 12, n.committed())
			require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
			n.stop()
		}
	})
}
