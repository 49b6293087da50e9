// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// After a kill every consume queue file is rewritten at its first write. Most of them are large and have one page of
// data.
func TestRenewAllocatesOnlyForData(t *testing.T) {
	const size, rounds = 6_000_000, 20
	dir := t.TempDir()
	f, err := OS.Open(dir+"/queue", Create)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	require.NoError(t, f.Truncate(size))
	_, err = f.WriteAt([]byte("one entry"), 0)
	require.NoError(t, err)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range rounds {
		require.NoError(t, f.Renew(0, size, dir+"/spare"))
	}
	runtime.ReadMemStats(&after)
	require.Less(t, (after.TotalAlloc-before.TotalAlloc)/rounds, uint64(renewBytes/16), "bytes allocated for each file")
}
