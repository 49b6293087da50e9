// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// newWithDirtyIndex returns a store with keys all over its hash slots, after that many requested fsyncs.
func newWithDirtyIndex(t *testing.T, disk vfs.FS, root string, fsyncs int) *Store {
	cfg := zeroFillConfig(root)
	cfg.MaxHashSlotNum, cfg.MaxIndexNum = 600_000, 5000
	s := newStore(t, disk, cfg)
	t.Cleanup(s.release)
	m, keys := newMessage("T", 0, "body"), make([]string, 2000)
	for i := range keys {
		keys[i] = fmt.Sprint(i * 999_983)
	}
	m.SetProperty("KEYS", strings.Join(keys, " "))
	mustPut(t, s, m)
	require.NoError(t, s.dispatchAll())
	for range fsyncs {
		s.fsyncLoad.add(s.nowMs(), 1000)
	}
	return s
}

func TestTheIndexIsFsyncedInPartsOnlyWhileSendsWaitForFsyncs(t *testing.T) {
	for fsyncs, want := range map[int]int{0: 1, sampleFsyncs: 20} {
		disk, parts := vfs.NewMem(), 0
		s := newWithDirtyIndex(t, disk, "/store", fsyncs)
		f := s.index.files[0]
		disk.SetFault(func(op vfs.Op) error {
			if op.Syncs() && op.Name == f.name {
				parts++
			}
			return nil
		})
		require.NoError(t, s.flushQueues(0))
		require.Equal(t, want, parts)
		require.True(t, bytes.Equal(disk.Peek(f.name, 0, f.g.size(), false), disk.Peek(f.name, 0, f.g.size(), true)), "the whole file is durable")
	}
	require.NoError(t, newWithDirtyIndex(t, vfs.OS, t.TempDir(), sampleFsyncs).flushQueues(0))
}

func TestAFailedFsyncOfAPartOfTheIndexFailsTheStore(t *testing.T) {
	for _, ofEntries := range []bool{false, true} {
		disk := vfs.NewMem()
		s := newWithDirtyIndex(t, disk, "/store", sampleFsyncs)
		disk.SetFault(func(op vfs.Op) error {
			if op.Syncs() && op.Off > 0 && ofEntries == (op.Off == s.index.g.entriesAt()) {
				return syscall.EIO
			}
			return nil
		})
		require.ErrorIs(t, s.flushQueues(0), syscall.EIO)
		require.ErrorIs(t, s.Writeable(), ErrNotWriteable)
	}
}
