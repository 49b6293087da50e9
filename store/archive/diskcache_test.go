// SPDX-License-Identifier: Apache-2.0

// diskcache_test.go: how much disk space the cache takes.

package archive

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestDiskCacheLeavesATenthOfThePartitionFree(t *testing.T) {
	disk := vfs.NewMem()
	require.NoError(t, vfs.WriteFile(disk, "/ballast", bytes.Repeat([]byte{1}, 64<<10)))
	d := diskCache{fs: disk, dir: "/" + cacheDir, spareBytes: func() int64 { return 0 }}
	disk.SetCapacity(disk.Used() * 100 / 80)
	require.Positive(t, d.limit())
	disk.SetCapacity(disk.Used() * 100 / 95)
	require.Negative(t, d.limit())
}
