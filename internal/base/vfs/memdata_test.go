// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSparseFileReadsLikeAFlatOne(t *testing.T) {
	r, m, want := rand.New(rand.NewPCG(1, 1)), NewMem(), make([]byte, 8*memPage)
	f, err := m.Open("/f", Create)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(5000)) // stays flat, and ends within a page
	require.NoError(t, f.Truncate(1<<40))
	read := func(m *Mem, off int64) []byte {
		f, err := m.Open("/f", ReadOnly)
		require.NoError(t, err)
		got := bytes.Repeat([]byte{0xff}, len(want))[off:]
		_, err = f.ReadAt(got, off)
		require.NoError(t, err)
		return got
	}
	for i := range 200 {
		clone, before := m.Clone(), bytes.Clone(want)
		off, n := r.Int64N(5*memPage), r.Int64N(3*memPage)
		if i%3 == 0 {
			clear(want[off : off+n])
			err = f.Zero(off, n)
		} else {
			copy(want[off:], bytes.Repeat([]byte{byte(i)}, int(n)))
			_, err = f.WriteAt(want[off:off+n], off)
		}
		require.NoError(t, err)
		require.Equal(t, want[n:], read(m, n))
		require.Equal(t, before, read(clone, 0))
	}
}
