// SPDX-License-Identifier: Apache-2.0

package store

import (
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// leaveAsJava makes a closed DLedger store look as if Java had written it.
func leaveAsJava(t *testing.T, fsys vfs.FS) {
	t.Helper()
	require.NoError(t, vfs.WriteFile(fsys, "/store/dledger-n0/currterm", []byte("currTerm=2\n")))
	for _, name := range []string{markerName, listName} {
		require.NoError(t, fsys.Remove("/store/"+name))
	}
}

// A killed Java leader builds consume queue entries for its uncommitted messages, and keeps them when the next leader
// truncates its commit log.
func TestTakeoverRemovesOldQueueEntriesThatJavaHasTruncated(t *testing.T) {
	fsys, clock := vfs.NewMem(), clockwork.NewFakeClock()
	deps := newDeps(fsys)
	deps.Clock = clock
	s, err := Open(dledgerConfig(), deps)
	require.NoError(t, err)
	kept := mustPut(t, s, newMessage("Quiet", 0, "committed"))
	mustPut(t, s, newMessage("Quiet", 0, "truncated"))
	require.NoError(t, s.dispatchAll())
	queue := "/store/consumequeue/Quiet/0/" + segmentName(0)
	stale := readText(t, fsys, queue)
	require.NoError(t, s.TruncateTo(kept.EndOffset))
	for range 3 { // so that crash recovery starts in a later segment
		putTerm(t, s, 2, 50)
		clock.Advance(time.Minute)
	}
	require.NoError(t, s.Close())
	require.NoError(t, fsys.WriteFileAt(queue, []byte(stale), 0))
	leaveAsJava(t, fsys)

	s, err = Open(dledgerConfig(), deps)
	require.NoError(t, err)
	require.EqualValues(t, 1, mustPut(t, s, newMessage("Quiet", 0, "next")).QueueOffset, "the offset that the other members assign")
	require.Equal(t, []string{"committed", "next"}, readAll(t, s, "Quiet", 0))
	require.Len(t, readAll(t, s, "T", 0), 150)
	require.NoError(t, s.Close())
}

func TestTakeoverOfAMissingCommitLogChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		lost   []int64
		killed bool
	}{"stopped, last file": {[]int64{8192}, false}, "stopped, all files": {[]int64{8192, 0}, false}, "killed, all files": {[]int64{8192, 0}, true}} {
		t.Run(name, func(t *testing.T) {
			fsys := vfs.NewMem()
			s := newStore(t, fsys, dledgerConfig())
			putTerm(t, s, 1, 60)
			require.NoError(t, s.Close())
			leaveAsJava(t, fsys)
			if c.killed {
				require.NoError(t, vfs.WriteFile(fsys, "/store/abort", nil))
			}
			for _, base := range c.lost {
				require.NoError(t, fsys.Remove("/store/dledger-n0/data/"+segmentName(base)))
			}
			fsys.SetFault(func(op vfs.Op) error {
				for _, prefix := range []string{"consumequeue/", "index/", "abort", "checkpoint", markerName} {
					if op.Changes() && strings.HasPrefix(op.Name, "/store/"+prefix) {
						t.Errorf("%s %s", op.Kind, op.Name)
					}
				}
				return nil
			})
			_, err := Open(dledgerConfig(), newDeps(fsys))
			require.ErrorContains(t, err, "/store/dledger-n0/checkpoint says that 59 was committed")

			fsys.SetFault(nil)
			require.NoError(t, Repair(dledgerConfig(), newDeps(fsys), true, func(Finding) {}))
			require.NoError(t, newStore(t, fsys, dledgerConfig()).Close())
		})
	}
}
