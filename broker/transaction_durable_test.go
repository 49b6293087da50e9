// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"math/rand"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store"
)

func TestACommitIsNotAcknowledgedWithoutItsFsync(t *testing.T) {
	f := newTxnFixture(t, func(c *Config) { c.FlushDiskType = store.SyncFlush })
	sent := f.send("m", "")
	f.disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	require.Equal(t, protocol.FlushDiskTimeout, f.end(sent, protocol.TransactionCommit, "").Code)
	require.Error(t, f.b.stop())
}

func TestAnAcknowledgedRollbackSurvivesAPowerLoss(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, syncFlushing)
		sent := f.send("m", "")
		f.mustEnd(sent, protocol.TransactionRollback, "")
		crashed := f.disk.CrashClone(rand.New(rand.NewSource(1)))
		require.NoError(t, f.b.stop())
		f.disk = crashed
		f.start()
		f.round(time.Minute)
		require.Zero(t, takeChecks(f.w), "the producer is not asked again")
		require.Empty(t, f.delivered())
	})
}
