// SPDX-License-Identifier: Apache-2.0

//go:build linux

package vfs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// inMemory reports which pages of a mapping are in the page cache.
func inMemory(t *testing.T, b []byte) []bool {
	t.Helper()
	resident := make([]byte, len(b)/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(unsafe.Pointer(&resident[0])))
	require.Zero(t, errno)
	pages := make([]bool, len(resident))
	for i, p := range resident {
		pages[i] = p&1 != 0
	}
	return pages
}

func TestLoadBringsPagesIntoMemory(t *testing.T) {
	const pages = 1000
	page := int64(os.Getpagesize())
	name := filepath.Join(t.TempDir(), "cold")
	require.NoError(t, os.WriteFile(name, make([]byte, pages*page), 0o600))
	f, err := os.Open(name)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Sync()) // only clean pages can be dropped
	require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	m, err := (&osFile{f: f}).Map(pages*page, false)
	require.NoError(t, err)
	defer m.Close()
	if inMemory(t, m.Bytes())[pages/2] {
		t.Skip("this file system keeps its files in memory")
	}
	m.Load(pages/2*page+1, 600*page)
	require.NotContains(t, inMemory(t, m.Bytes())[pages/2:], false, "up to the mapping's end")
	m.Load(pages*page, 1)
	m.Load(-1, 1)
}

// isMapped reports whether the page that contains b is in the process's page table.
func isMapped(t *testing.T, b *byte) bool {
	t.Helper()
	pagemap, err := os.Open("/proc/self/pagemap")
	if err != nil {
		t.Skip(err)
	}
	defer pagemap.Close()
	var entry [8]byte
	_, err = pagemap.ReadAt(entry[:], int64(uintptr(unsafe.Pointer(b)))/int64(os.Getpagesize())*int64(len(entry)))
	require.NoError(t, err)
	return binary.NativeEndian.Uint64(entry[:])>>63 == 1
}

func TestPrepareSyncUnmapsOnlyWritableMappings(t *testing.T) {
	f, err := OS.Open(filepath.Join(t.TempDir(), "slots"), Create)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("x"), 0)
	require.NoError(t, err)
	for _, writable := range []bool{true, false} {
		m, err := f.Map(1, writable)
		require.NoError(t, err)
		require.Equal(t, "x", string(m.Bytes()))
		PrepareSync(m)
		require.Equal(t, !writable, isMapped(t, &m.Bytes()[0]))
		require.NoError(t, m.Close())
	}
}

// The commit log is paged in ahead of its end while appends allocate and write there, and truncations punch holes.
func TestLoadDoesNotDisturbConcurrentChanges(t *testing.T) {
	const size, step = 8 << 20, 1 << 20
	f, err := OS.Open(filepath.Join(t.TempDir(), "segment"), Create)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, f.Truncate(size))
	m, err := f.Map(size, false)
	require.NoError(t, err)
	want := make([]byte, size)
	var loaders sync.WaitGroup
	for at := int64(0); at < size; at += step {
		loaders.Go(func() { m.Load(at, 2*step) })
		require.NoError(t, f.Allocate(at, step))
		data, kept := bytes.Repeat([]byte{byte(1 + at/step)}, step), int64(step/2+100)
		_, err := f.WriteAt(data, at)
		require.NoError(t, err)
		require.NoError(t, f.Zero(at+kept, size-at-kept))
		copy(want[at:], data[:kept])
	}
	loaders.Wait()
	require.True(t, bytes.Equal(want, m.Bytes()), "the page cache differs")
	require.NoError(t, errors.Join(m.Close(), f.Sync(), evict(f.(*osFile).f, 0, size)))
	got := make([]byte, size)
	_, err = f.ReadAt(got, 0)
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got), "the disk differs")
}

func TestPrepareSyncKeepsStoredBytes(t *testing.T) {
	const pages = 64
	page := os.Getpagesize()
	name := filepath.Join(t.TempDir(), "slots")
	want := make([]byte, pages*page)
	require.NoError(t, os.WriteFile(name, want, 0o600))
	f, err := OS.Open(name, ReadWrite)
	require.NoError(t, err)
	defer f.Close()
	m, err := f.Map(int64(len(want)), true)
	require.NoError(t, err)
	for round := range 2 {
		for at := round; at < len(want); at += page {
			want[at] = byte(1 + at/page)
			require.NoError(t, m.Store(int64(at), want[at:at+1]))
		}
		PrepareSync(m)
		require.NoError(t, f.Sync())
		require.NoError(t, evict(f.(*osFile).f, 0, int64(len(want)))) // the next read comes from the disk
		require.Equal(t, want, m.Bytes())
	}
	require.NoError(t, m.Close())
	PrepareSync(m) // a closed mapping is ignored
}
