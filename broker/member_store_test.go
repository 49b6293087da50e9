// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/raft/election"
	"rocketd/internal/testing/testkit"
)

// storeFiles lists the contents of a store, except the election directory.
var storeFiles = []string{"commitlog", "consumequeue", "index", "config", "checkpoint", "abort", "rocketd.mark", "rocketd.queues"}

// lose moves files away before it deletes them, because a running Broker can add a file to a directory that is being emptied.
func (m *liveMember) lose(t *testing.T, names ...string) {
	trash := t.TempDir()
	for i, name := range names {
		if err := os.Rename(filepath.Join(m.dir, name), filepath.Join(trash, strconv.Itoa(i))); !errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, err)
		}
	}
	require.NoError(t, os.RemoveAll(trash))
}

// An in-sync replica that has lost files must not become master: the other replicas would truncate their commit logs.
func TestABrokerWithoutItsStoreIsNotMaster(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]string{
		"everything":        append([]string{"election/lineage.json"}, storeFiles...),
		"all but election":  storeFiles,
		"the log's lineage": {"election/lineage.json"},
		"its topics":        {"config/topics.json", "config/topics.json.bak"},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				g := newMemberGroup(t)
				first, second := g.members[0], g.members[1]
				testkit.Eventually(t, func() bool {
					topics, _ := os.ReadFile(filepath.Join(second.dir, "config", "topics.json"))
					return bytes.Contains(topics, []byte(`"T"`))
				}, "it has no reason to write its topics again")
				second.lose(t, lost...)
				first.stop()
				require.Equal(t, g.members[2].host, g.master("<two>").host)
				g.start(first)
				g.requireSameLog("<one>", "<two>")
			})
		})
	}
}

// The store of a running Broker is removed or unmounted. The Broker starts over by itself, and the others continue.
func TestABrokerLosesItsStoreWhileItRuns(t *testing.T) {
	t.Parallel()
	for i, role := range []string{"master", "slave"} {
		t.Run(role, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				g := newMemberGroup(t)
				g.members[i].lose(t, append([]string{"election/lineage.json"}, storeFiles...)...)
				g.master("<two>")
				testkit.Eventually(t, func() bool { return g.members[i].logs.contains("the file was removed") }, "the Broker detects it")
				g.master("<three>")
				g.requireSameLog("<one>", "<three>")
			})
		})
	}
}

// A slave without messages has no write that could fail. It detects the lost store when it reconnects to its master.
func TestASlaveWithoutMessagesLosesItsStore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			g.start(m)
		}
		first, second := g.members[0], g.members[1]
		testkit.Eventually(t, func() bool { return first.logs.contains(`"now":3`) }, "all are in sync")
		g.partition(second)
		second.lose(t, append([]string{"election/lineage.json"}, storeFiles...)...)
		g.partition(nil)
		g.master("<one>")
		g.requireSameLog("<one>")
	})
}

// A store is restored from a backup that lacks the last messages. The group waits for the current store.
func TestABrokerWithAnOldStoreIsNotMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			g.start(m)
		}
		first, second, third := g.members[0], g.members[1], g.members[2]
		require.Equal(t, first, g.master("<one>"))
		testkit.Eventually(t, func() bool { return first.logs.contains(`"now":3`) }, "all are in sync")
		lineage := filepath.Join(second.dir, "election", "lineage.json")
		old, err := os.ReadFile(lineage) // of a commit log with at most one message
		require.NoError(t, err)
		require.NoError(t, g.send(first, "<two>"))
		third.stop()
		testkit.Eventually(t, func() bool { return first.logs.contains(`"before":3,"now":2`) }, "the third Broker leaves the SyncStateSet")
		first.stop()
		second.stop()

		current := t.TempDir()
		for _, name := range storeFiles {
			if err := os.Rename(filepath.Join(second.dir, name), filepath.Join(current, name)); !os.IsNotExist(err) {
				require.NoError(t, err)
			}
		}
		now, err := os.ReadFile(lineage)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(lineage, old, 0o644))
		g.start(second)
		g.start(third)
		waits := func() bool {
			return second.logs.contains("no in-sync replica is reachable") || third.logs.contains("no in-sync replica is reachable")
		}
		testkit.Eventually(t, waits, "no running Broker has all messages")

		second.stop()
		second.lose(t, storeFiles...)
		require.NoError(t, os.WriteFile(lineage, now, 0o644))
		for _, name := range storeFiles {
			if err := os.Rename(filepath.Join(current, name), filepath.Join(second.dir, name)); !os.IsNotExist(err) {
				require.NoError(t, err)
			}
		}
		g.start(second)
		require.Equal(t, second.host, g.master("<three>").host)
		g.start(first)
		g.requireSameLog("<one>", "<two>", "<three>")
	})
}

// A full disk fails the write that records in lineage.json that the commit log has messages. The replica must not count
// as in sync before that write succeeds, or a later loss of its commit log would go undetected.
func TestAnInSyncReplicaHasPersistedItsEndOffset(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		second, disk := g.members[1], vfs.NewMem()
		second.disk = disk
		var failed atomic.Bool
		disk.SetFault(func(op vfs.Op) error {
			recordsEnd := op.Kind == "write" && strings.Contains(op.Name, "lineage.json") && !bytes.Contains(op.Data, []byte(`"end":0,`))
			if recordsEnd && !failed.Swap(true) {
				return syscall.ENOSPC
			}
			return nil
		})
		for _, m := range g.members {
			g.start(m)
		}
		first := g.master("<one>")
		testkit.Eventually(t, func() bool { return first.logs.contains(`"now":3`) }, "all are in sync")
		require.NoError(t, g.send(first, "<two>"))
		require.True(t, failed.Load())
		line, err := election.ReadEpochFile(disk, filepath.Join(second.dir, "election", "lineage.json"))
		require.NoError(t, err)
		require.Positive(t, line.End)
	})
}

// Two volumes are swapped, so each has the Raft state of another voter.
func TestTheStoreOfAnotherBrokerIsRejected(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		second, third := g.members[1], g.members[2]
		second.stop()
		third.stop()
		second.dir, third.dir = third.dir, second.dir
		cfg, deps := g.config(second)
		cfg.ElectionVoters = voters
		swapped, err := NewMember(cfg, deps, newVote)
		require.NoError(t, err)
		require.ErrorContains(t, swapped.Run(t.Context()), "belongs to Broker DefaultCluster/broker-a/3, but this is DefaultCluster/broker-a/2")
		second.dir, third.dir = third.dir, second.dir
		g.start(second)
		g.start(third)
		g.master("<two>")
		g.requireSameLog("<one>", "<two>")
	})
}

// A volume is mounted late, over the store that a slave has created meanwhile. In controller mode, their epoch files have no id.
func TestASlaveDoesNotRecordItsEpochsInAnotherStore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		slave := g.members[1]
		lineage := filepath.Join(slave.dir, "election", "lineage.json")
		other := election.EpochFile{Log: election.ControllerLog, End: 1 << 30, History: election.Epochs{{Epoch: 7}}}
		require.NoError(t, os.Rename(slave.dir, filepath.Join(t.TempDir(), "hidden")))
		require.NoError(t, os.MkdirAll(filepath.Dir(lineage), 0o755))
		require.NoError(t, other.Save(vfs.OS, lineage))

		g.partition(slave) // it records its epochs once per connection
		g.partition(nil)
		testkit.Eventually(t, func() bool { return slave.logs.contains("restarting the Broker") }, "the Broker stops, and would record its end offset")
		found, err := election.ReadEpochFile(vfs.OS, lineage)
		require.NoError(t, err)
		require.Equal(t, other, found)
	})
}

// An operator removes the lock file to start a second Broker, which creates a new one before it fails.
func TestANewLockFileIsNotTakenForAnotherStore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		master := g.members[0]
		require.NoError(t, vfs.WriteFileAtomic(vfs.OS, filepath.Join(master.dir, "lock"), []byte("lock")))
		require.NoError(t, g.send(master, "<two>"))
		testkit.Eventually(t, func() bool {
			file, err := election.ReadEpochFile(vfs.OS, filepath.Join(master.dir, "election", "lineage.json"))
			return err == nil && file.End == master.current.Load().store.Marks().Flushed
		}, "the master records its end offset")
	})
}
