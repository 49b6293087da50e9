// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// eachFS runs a test on each FS implementation, with a working directory.
func eachFS(t *testing.T, fn func(t *testing.T, f FS, dir string)) {
	t.Run("os", func(t *testing.T) { fn(t, OS, t.TempDir()) })
	t.Run("mem", func(t *testing.T) {
		m := NewMem()
		require.NoError(t, m.MkdirAll("/dir"))
		fn(t, m, "/dir")
	})
	t.Run("log", func(t *testing.T) { fn(t, NewLog(OS), t.TempDir()) })
}

func TestFiles(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		name := dir + "/sub/file"
		_, err := f.Open(name, Create)
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.NoError(t, f.MkdirAll(dir+"/sub"))
		for _, flag := range []Flag{ReadOnly, ReadWrite} {
			_, err = f.Open(name, flag)
			require.ErrorIs(t, err, fs.ErrNotExist)
		}
		require.NoError(t, WriteFile(f, name, []byte("hello")))
		require.NoError(t, WriteFileAtomic(f, name, []byte("hi")))
		b, err := ReadFile(f, name)
		require.NoError(t, err)
		require.Equal(t, "hi", string(b))
		infos, err := f.List(dir + "/sub")
		require.NoError(t, err)
		require.Len(t, infos, 1)
		require.Equal(t, "file", infos[0].Name)
		require.Equal(t, int64(2), infos[0].Size)
		require.Error(t, f.Remove(dir+"/sub"), "not empty")
		require.NoError(t, f.Rename(name, dir+"/sub/other"))
		_, err = f.Stat(name)
		require.ErrorIs(t, err, fs.ErrNotExist)
		ok, err := Exists(f, dir+"/sub/other")
		require.NoError(t, err)
		require.True(t, ok)
		require.NoError(t, RemoveAll(f, dir+"/sub"))
		require.NoError(t, RemoveAll(f, dir+"/sub"))
		_, err = f.List(dir + "/sub")
		require.ErrorIs(t, err, fs.ErrNotExist)
		u, err := f.Usage(dir)
		require.NoError(t, err)
		require.Positive(t, u.Total)
		require.Less(t, u.UsedRatio(), 1.0)
	})
}

func TestWriteFileAt(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		require.ErrorIs(t, f.WriteFileAt(dir+"/a", []byte("x"), 0), fs.ErrNotExist)
		require.NoError(t, WriteFile(f, dir+"/a", []byte("hello")))
		require.NoError(t, f.WriteFileAt(dir+"/a", []byte("ipp"), 1))
		require.NoError(t, f.WriteFileAt(dir+"/a", []byte("!"), 6))
		b, err := ReadFile(f, dir+"/a")
		require.NoError(t, err)
		require.Equal(t, "hippo\x00!", string(b))
		if l, ok := f.(*Log); ok {
			ops := l.Ops()
			require.Equal(t, "write "+dir+"/a 6+1", ops[len(ops)-1])
		}
	})
}

func TestOpenDir(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		_, err := f.OpenDir(dir + "/sub")
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.NoError(t, f.MkdirAll(dir+"/sub/below"))
		require.NoError(t, WriteFile(f, dir+"/sub/a", []byte("hello")))
		require.NoError(t, WriteFile(f, dir+"/sub/b", append(make([]byte, 1<<20), 1)))
		sparse, err := f.Open(dir+"/sub/c", Create)
		require.NoError(t, err)
		require.NoError(t, sparse.Truncate(1<<20))
		require.NoError(t, sparse.Close())
		_, err = f.OpenDir(dir + "/sub/a")
		require.Error(t, err)

		root, err := f.OpenDir(dir)
		require.NoError(t, err)
		sub, err := root.OpenDir("sub")
		require.NoError(t, err)
		entries, err := sub.Entries()
		require.NoError(t, err)
		require.Equal(t, []Entry{{"a", false, true}, {"b", false, true}, {"below", true, false}, {"c", false, true}}, entries)
		buf := make([]byte, 4096)
		h, err := sub.Head("a", buf)
		require.NoError(t, err)
		require.Equal(t, Head{N: 5, Size: 5}, h)
		require.Equal(t, "hello", string(buf[:5]))
		h, err = sub.Head("b", buf)
		require.NoError(t, err)
		require.Equal(t, Head{N: 4096, Size: 1<<20 + 1, Rest: true}, h)
		h, err = sub.Head("c", buf)
		require.NoError(t, err)
		require.Equal(t, Head{N: 4096, Size: 1 << 20, Rest: h.Rest}, h, "whether a hole is seen depends on the disk")
		_, err = sub.Head("d", buf)
		require.ErrorIs(t, err, fs.ErrNotExist)
		_, err = sub.Head("below", buf)
		require.Error(t, err)
		require.NoError(t, sub.Close())
		require.NoError(t, root.Close())
	})
}

func TestMapping(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		file, err := f.Open(dir+"/m", Create)
		require.NoError(t, err)
		require.NoError(t, file.Truncate(20000))
		require.NoError(t, file.Allocate(0, 8192))
		m, err := file.Map(20000, true)
		require.NoError(t, err)
		require.NoError(t, m.Store(5000, []byte("mapped")))
		_, err = file.WriteAt([]byte("written"), 100)
		require.NoError(t, err)
		require.Equal(t, "written", string(m.Bytes()[100:107]))
		p := make([]byte, 6)
		_, err = file.ReadAt(p, 5000)
		require.NoError(t, err)
		require.Equal(t, "mapped", string(p))
		require.NoError(t, file.Zero(5001, 20000-5001))
		require.Equal(t, "m\x00\x00", string(m.Bytes()[5000:5003]))
		size, err := file.Size()
		require.NoError(t, err)
		require.Equal(t, int64(20000), size)
		require.NoError(t, file.Sync())
		require.NoError(t, file.Close())
		require.Equal(t, "written", string(m.Bytes()[100:107]), "a mapping outlives its file")
		require.NoError(t, m.Close())
		require.NoError(t, m.Close())

		file, err = f.Open(dir+"/m", ReadWrite)
		require.NoError(t, err)
		ro, err := file.Map(20000, false)
		require.NoError(t, err)
		require.Panics(t, func() { _ = ro.Store(0, []byte("x")) })
		require.NoError(t, ro.Close())
		require.NoError(t, file.Close())
	})
}

func TestLock(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		l, err := f.Lock(dir + "/lock")
		require.NoError(t, err)
		_, err = f.Lock(dir + "/lock")
		require.ErrorIs(t, err, ErrLocked)
		require.NoError(t, l.Close())
		l, err = f.Lock(dir + "/lock")
		require.NoError(t, err)
		require.NoError(t, l.Close())
		b, err := ReadFile(f, dir+"/lock")
		require.NoError(t, err)
		require.Equal(t, "lock", string(b))
	})
}

func TestWriteZerosCanPreserveContents(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f")
	require.NoError(t, os.WriteFile(name, []byte(strings.Repeat("x", 100000)), 0o600))
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, writeZeros(f, 10, 90000, true))
	require.NoError(t, writeZeros(f, 90000, 5000, false))
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("x", 90000)+strings.Repeat("\x00", 5000)+strings.Repeat("x", 5000), string(b))
}

func TestMemCapacity(t *testing.T) {
	m := NewMem()
	m.SetCapacity(2 * memPage)
	f, err := m.Open("/a", Create)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(10*memPage))
	require.NoError(t, f.Allocate(0, 2*memPage))
	require.ErrorIs(t, f.Allocate(2*memPage, 1), syscall.ENOSPC)
	_, err = f.WriteAt([]byte("x"), 5*memPage)
	require.ErrorIs(t, err, syscall.ENOSPC)
	mapping, err := f.Map(10*memPage, true)
	require.NoError(t, err)
	require.Panics(t, func() { _ = mapping.Store(3*memPage, []byte("x")) }, "a store over a hole")
	require.NoError(t, f.Zero(0, memPage))
	require.NoError(t, f.Allocate(3*memPage, 1))
	require.NoError(t, m.Remove("/a"))
	require.Zero(t, m.Used())
}

// Fsynced data survives every simulated crash; unsynced data survives only some.
func TestMemCrash(t *testing.T) {
	m := NewMem()
	require.NoError(t, WriteFile(m, "/kept", []byte(strings.Repeat("a", 3*memPage))))
	require.NoError(t, m.SyncDir("/"))
	require.NoError(t, WriteFile(m, "/unnamed", []byte("x")))
	f, err := m.Open("/kept", ReadWrite)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte(strings.Repeat("b", memPage)), memPage)
	require.NoError(t, err)
	seen := map[string]int{}
	for seed := range int64(100) {
		c := m.CrashClone(rand.New(rand.NewSource(seed)))
		b, err := ReadFile(c, "/kept")
		require.NoError(t, err)
		require.Equal(t, strings.Repeat("a", memPage), string(b[:memPage]))
		require.Equal(t, strings.Repeat("a", memPage), string(b[2*memPage:]))
		switch n := strings.Count(string(b), "b"); n {
		case 0:
			seen["old"]++
		case memPage:
			seen["new"]++
		default:
			seen["torn"]++
		}
		if _, err := c.Stat("/unnamed"); err == nil {
			seen["named"]++
		}
	}
	require.Greater(t, seen["old"], 10)
	require.Greater(t, seen["new"], 10)
	require.Greater(t, seen["torn"], 10)
	require.Greater(t, seen["named"], 10)
	require.Less(t, seen["named"], 90)
	whole, err := ReadFile(m.Clone(), "/unnamed")
	require.NoError(t, err)
	require.Equal(t, "x", string(whole))
}

func TestLogOrder(t *testing.T) {
	l := NewLog(NewMem())
	require.NoError(t, WriteFileAtomic(l, "/a", []byte("abc")))
	require.Equal(t, []string{"create /a.tmp", "write /a.tmp 0+3", "sync /a.tmp", "rename /a.tmp /a", "syncdir /"}, l.Ops())
	require.Empty(t, l.Ops())
}

// Volume.Sync makes all written data and directory entries durable.
func TestVolume(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		v, err := f.OpenVolume(dir)
		if errors.Is(err, errors.ErrUnsupported) {
			t.Skip("no reliable syncfs on this kernel or on the file system of the temporary directory")
		}
		require.NoError(t, err)
		require.NoError(t, f.MkdirAll(dir+"/sub"))
		file, err := f.Open(dir+"/sub/a", Create)
		require.NoError(t, err)
		_, err = file.WriteAt([]byte("hello"), 0)
		require.NoError(t, err)
		require.NoError(t, v.Sync())
		if m, ok := f.(*Mem); ok {
			b, err := ReadFile(m.CrashClone(rand.New(rand.NewSource(1))), dir+"/sub/a")
			require.NoError(t, err)
			require.Equal(t, "hello", string(b))
		}
		if l, ok := f.(*Log); ok {
			ops := l.Ops()
			require.Equal(t, "syncfs "+dir, ops[len(ops)-1])
		}
		require.NoError(t, v.Close())
		_, err = f.OpenVolume(dir + "/none")
		require.ErrorIs(t, err, fs.ErrNotExist)
	})
}

// A power loss can still lose the unsynced writes of a killed process. It can also lose a page that an fsync failed to
// write, regardless of later writes to it, until Renew rewrites it.
func TestMemKillThenCrash(t *testing.T) {
	m := NewMem()
	require.NoError(t, WriteFile(m, "/f", []byte("old")))
	require.NoError(t, m.SyncDir("/"))
	after := func(m *Mem) (seen map[string]bool) {
		seen = map[string]bool{}
		for seed := range int64(50) {
			b, err := ReadFile(m.CrashClone(rand.New(rand.NewSource(seed))), "/f")
			require.NoError(t, err)
			seen[string(b)] = true
		}
		return seen
	}
	require.NoError(t, m.WriteFileAt("/f", []byte("new"), 0))
	m = m.Clone()
	require.Equal(t, map[string]bool{"old": true, "new": true}, after(m))

	f, err := m.Open("/f", ReadWrite)
	require.NoError(t, err)
	m.SetFault(func(op Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, f.Sync(), syscall.EIO)
	m.SetFault(nil)
	require.NoError(t, f.Sync())
	m = m.Clone()
	require.Equal(t, map[string]bool{"old": true, "new": true}, after(m), "the second sync wrote nothing")
	require.NoError(t, m.WriteFileAt("/f", []byte("new"), 0))
	f, err = m.Open("/f", ReadWrite)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.Equal(t, map[string]bool{"old": true, "new": true}, after(m), "it is written in place")
	require.NoError(t, f.Renew(0, 3, ""))
	require.Equal(t, map[string]bool{"old": true, "new": true}, after(m))
	require.NoError(t, f.Sync())
	require.Equal(t, map[string]bool{"new": true}, after(m))
}

// Renew preserves the contents and does not allocate holes.
func TestRenew(t *testing.T) {
	eachFS(t, func(t *testing.T, f FS, dir string) {
		file, err := f.Open(dir+"/r", Create)
		require.NoError(t, err)
		const size = 40 << 20
		require.NoError(t, file.Truncate(size))
		require.NoError(t, file.Renew(0, size, ""))
		want := make([]byte, size)
		rng := rand.New(rand.NewSource(1))
		for _, at := range []int64{0, 100, 5 << 20, 6<<20 + 5000, 8<<20 - 10, 30 << 20, size - 7} {
			b := make([]byte, min(10_000, size-at))
			_, _ = rng.Read(b)
			copy(want[at:], b)
			_, err := file.WriteAt(b, at)
			require.NoError(t, err)
		}
		for _, off := range []int64{0, 5000, 6 << 20, 31 << 20, size} {
			require.NoError(t, file.Renew(off, size, ""))
			require.NoError(t, file.Sync())
			got, err := ReadFile(f, dir+"/r")
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, got), "from %d", off)
		}
		require.NoError(t, file.Close())
		if fi, err := os.Stat(dir + "/r"); err == nil {
			require.Less(t, fi.Sys().(*syscall.Stat_t).Blocks*512, int64(1<<20), "holes stay")
		}
	})
}

// WriteFileAtomic is durable even if an earlier attempt's fsync failed. The metadata tables rely on this.
func TestAtomicWriteIsDurableAfterFailedFsync(t *testing.T) {
	for _, killed := range []bool{false, true} {
		m := NewMem()
		require.NoError(t, WriteFileAtomic(m, "/table", []byte("old")))
		m.SetFault(func(op Op) error {
			if op.Kind == "sync" || killed && op.Kind == "remove" { // simulates a kill before the cleanup
				return syscall.EIO
			}
			return nil
		})
		require.ErrorIs(t, WriteFileAtomic(m, "/table", []byte("lost")), syscall.EIO)
		m.SetFault(nil)
		m = m.Clone()
		require.NoError(t, WriteFileAtomic(m, "/table", []byte("new")))
		for seed := range int64(50) {
			b, err := ReadFile(m.CrashClone(rand.New(rand.NewSource(seed))), "/table")
			require.NoError(t, err)
			require.Equal(t, "new", string(b))
		}
	}
}

// A kill while Renew has evicted pages loses nothing: PutBack restores them.
func TestKillDuringRenewLosesNothing(t *testing.T) {
	m := NewMem()
	require.NoError(t, m.MkdirAll("/store/log"))
	require.NoError(t, WriteFile(m, "/store/log/f", []byte("old")))
	f, err := m.Open("/store/log/f", ReadWrite)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("new"), 0)
	require.NoError(t, err)
	m.SetFault(func(op Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, f.Sync(), syscall.EIO)
	var killed []*Mem
	m.SetFault(func(Op) error {
		killed = append(killed, m.Clone())
		return nil
	})
	require.NoError(t, f.Renew(0, 3, "/store/spare"))
	m.SetFault(nil)
	missed := 0
	for _, m := range append(killed, m) {
		if b, err := ReadFile(m, "/store/log/f"); err != nil || string(b) != "new" {
			missed++
		}
		require.NoError(t, PutBack(m, "/store/spare"))
		b, err := ReadFile(m, "/store/log/f")
		require.NoError(t, err)
		require.Equal(t, "new", string(b))
		exists, err := Exists(m, "/store/spare")
		require.NoError(t, err)
		require.False(t, exists)
	}
	require.NotZero(t, missed, "no kill point fell between eviction and rewrite")
}

// Edit keeps a backup of the old contents and preserves the permissions.
func TestEdit(t *testing.T) {
	name := filepath.Join(t.TempDir(), "broker.conf")
	add := func(old []byte) []byte { return append(old, "b=2\n"...) }
	require.ErrorIs(t, Edit(OS, name, add), fs.ErrNotExist)
	require.NoError(t, os.WriteFile(name, []byte("a=1\n"), 0o600))
	require.NoError(t, Edit(OS, name, add))
	for file, want := range map[string]string{name: "a=1\nb=2\n", name + ".bak": "a=1\n"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, want, string(text))
		info, err := os.Stat(file)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode().Perm(), file)
	}
	left, err := os.ReadDir(filepath.Dir(name))
	require.NoError(t, err)
	require.Len(t, left, 2, "no temporary files")
}
