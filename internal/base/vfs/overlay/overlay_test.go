// SPDX-License-Identifier: Apache-2.0

//go:build unix

package overlay

import (
	"bytes"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func names(t *testing.T, fsys vfs.FS, dir string) (all []string) {
	infos, err := fsys.List(dir)
	require.NoError(t, err)
	for _, info := range infos {
		all = append(all, info.Name)
	}
	return all
}

// Random changes give the same contents as on a real file, in reads and in mappings made before and after them.
func TestContentsMatchARealFile(t *testing.T) {
	const size = 10*pageBytes + 100
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		dir, original := t.TempDir(), bytes.Repeat([]byte("original"), size/8+1)[:size]
		open := func(fsys vfs.FS, name string) (vfs.File, vfs.Mapping) {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), original, 0o644))
			f, err := fsys.Open(filepath.Join(dir, name), vfs.ReadWrite)
			require.NoError(t, err)
			m, err := f.Map(size, true)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, m.Close()); require.NoError(t, f.Close()) })
			return f, m
		}
		real, realMap := open(vfs.OS, "real")
		f, m := open(New(Options{Clock: clockwork.NewRealClock(), MaxBytes: 1 << 20}), "overlaid")
		for step := range 30 {
			off := random.Int64N(size)
			data := bytes.Repeat([]byte{byte(step + 1)}, 1+random.IntN(int(min(size-off, 2*pageBytes))))
			change := []func(vfs.File, vfs.Mapping) error{
				func(f vfs.File, _ vfs.Mapping) error { _, err := f.WriteAt(data, off); return err },
				func(_ vfs.File, m vfs.Mapping) error { return m.Store(off, data) },
				func(f vfs.File, _ vfs.Mapping) error { return f.Zero(off, int64(len(data))) },
				func(f vfs.File, _ vfs.Mapping) error { return f.Zero(off, size-off) },
				func(f vfs.File, _ vfs.Mapping) error { require.NoError(t, f.Truncate(off)); return f.Truncate(size) },
			}[random.IntN(5)]
			require.NoError(t, change(real, realMap))
			require.NoError(t, change(f, m))

			read := make([]byte, size)
			_, err := f.ReadAt(read, 0)
			require.NoError(t, err)
			later, err := f.Map(size, false)
			require.NoError(t, err)
			for _, got := range [][]byte{read, m.Bytes(), later.Bytes()} {
				require.True(t, bytes.Equal(realMap.Bytes(), got), "seed %d, step %d", seed, step)
			}
			require.NoError(t, later.Close())
		}
		onDisk, err := os.ReadFile(filepath.Join(dir, "overlaid"))
		require.NoError(t, err)
		require.Equal(t, original, onDisk)
	}
}

func TestNamesChangeOnlyInMemory(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.Mkdir(root+"/dir", 0o755))
	for _, name := range []string{"dir/kept", "dir/removed", "hidden"} {
		require.NoError(t, os.WriteFile(root+"/"+name, []byte(name), 0o644))
	}
	o := New(Options{Clock: clockwork.NewRealClock(), MaxBytes: 1 << 20, Hidden: []string{root + "/hidden"}})
	require.NoError(t, o.Remove(root+"/dir/removed"))
	require.NoError(t, o.MkdirAll(root+"/dir/a/b"))
	require.NoError(t, vfs.WriteFileAtomic(o, root+"/dir/a/b/new", []byte("new")))
	require.Error(t, o.Remove(root+"/dir"), "not empty")
	require.NoError(t, o.Rename(root+"/dir", root+"/moved"))

	require.Equal(t, []string{"moved"}, names(t, o, root))
	require.Equal(t, []string{"a", "kept"}, names(t, o, root+"/moved"))
	for name, want := range map[string]string{"moved/kept": "dir/kept", "moved/a/b/new": "new"} {
		got, err := vfs.ReadFile(o, root+"/"+name)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
	for _, name := range []string{"hidden", "dir/kept", "moved/removed"} {
		_, err := o.Stat(root + "/" + name)
		require.ErrorIs(t, err, fs.ErrNotExist, name)
	}
	require.Equal(t, []string{"dir", "hidden"}, names(t, vfs.OS, root))
	require.Equal(t, []string{"kept", "removed"}, names(t, vfs.OS, root+"/dir"))
}

func TestMemoryLimit(t *testing.T) {
	o, name := New(Options{Clock: clockwork.NewRealClock(), MaxBytes: 2 * pageBytes}), t.TempDir()+"/file"
	require.NoError(t, vfs.WriteFile(o, name, make([]byte, 2*pageBytes)))
	require.False(t, o.LimitReached())
	require.ErrorIs(t, o.WriteFileAt(name, []byte{1}, 2*pageBytes), errLimit)
	require.True(t, o.LimitReached())
}
