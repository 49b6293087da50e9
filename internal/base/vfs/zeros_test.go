// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThePortableZeroWritesOnlyOverData(t *testing.T) {
	name, zeros := filepath.Join(t.TempDir(), "file"), make([]byte, 200<<10)
	require.NoError(t, os.WriteFile(name, append([]byte("keep erase"), zeros...), 0o600))
	for _, flag := range []int{os.O_RDWR, os.O_RDONLY} { // the second pass fails if it writes
		f, err := os.OpenFile(name, flag, 0)
		require.NoError(t, err)
		require.NoError(t, writeZeros(f, 4, int64(len(zeros)), false))
		require.NoError(t, f.Close())
	}
	got, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, append([]byte("keep\x00\x00\x00\x00\x00\x00"), zeros...), got)
}
