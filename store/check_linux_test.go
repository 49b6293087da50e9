// SPDX-License-Identifier: Apache-2.0

package store

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rocketd/internal/base/vfs"
)

// Check and Repair hold the directory lock during the additional steps of other packages, too; otherwise a Broker could
// start and modify the files.
func TestCheckKeepsItsLock(t *testing.T) {
	root := t.TempDir()
	cfg := smallConfig(root)
	require.NoError(t, newStore(t, vfs.OS, cfg).Close())
	require.NoError(t, vfs.WriteFile(vfs.OS, root+"/rocketd.mark", []byte("x")))
	lock, err := os.Open(root + "/lock")
	require.NoError(t, err)
	held := func() bool { // OFD locks conflict with POSIX record locks even within one process
		l := unix.Flock_t{Type: unix.F_RDLCK, Len: 1}
		require.NoError(t, unix.FcntlFlock(lock.Fd(), unix.F_OFD_GETLK, &l))
		return l.Type == unix.F_WRLCK
	}
	require.False(t, held())
	extraSteps := 0
	n, err := Check(vfs.OS, cfg, func(f Finding) { require.True(t, held(), f) }, func(CheckDir) error {
		require.True(t, held())
		extraSteps++
		return nil
	})
	require.NoError(t, err)
	require.Positive(t, n)
	require.False(t, held())
	require.NoError(t, Repair(cfg, newDeps(vfs.OS), false, func(Finding) {}, func(RepairDir) error {
		require.True(t, held())
		extraSteps++
		return nil
	}))
	require.Equal(t, 2, extraSteps)
	require.False(t, held())
	require.NoError(t, lock.Close())
}
