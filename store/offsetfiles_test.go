// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestAStoreOpensAfterACrashDuringASpaceProbe(t *testing.T) {
	disk, cfg := vfs.NewMem(), DefaultConfig()
	cfg.StorePathRootDir, cfg.CommitLogFileSize, cfg.MessageIndexEnable = "/store", 1<<20, false
	require.NoError(t, disk.MkdirAll("/store/commitlog"))
	require.NoError(t, vfs.WriteFileAtomic(disk, "/store/commitlog/"+probeName, nil))
	s, err := Open(cfg, Deps{FS: disk, Clock: clockwork.NewFakeClock(), Log: zerolog.Nop(), Host: Host{PID: 7, BootID: "test"}})
	require.NoError(t, err)
	require.NoError(t, s.Close())
}
