// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"syscall"
	"testing"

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
