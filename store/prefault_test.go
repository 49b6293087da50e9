// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"fmt"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// pageWatcher is a file system that records which commit log bytes were paged in.
type pageWatcher struct {
	vfs.FS
	mu     sync.Mutex
	loaded map[string][][2]int64 // ranges by file name
	onLoad func()                // may be nil
}

type watchedFile struct {
	vfs.File
	w    *pageWatcher
	name string
}

type watchedMapping struct {
	vfs.Mapping
	watchedFile watchedFile
}

func (w *pageWatcher) Open(name string, flag vfs.Flag) (vfs.File, error) {
	f, err := w.FS.Open(name, flag)
	if err != nil || path.Dir(name) != "/store/commitlog" {
		return f, err
	}
	return watchedFile{f, w, name}, nil
}

func (f watchedFile) Map(size int64, writable bool) (vfs.Mapping, error) {
	m, err := f.File.Map(size, writable)
	return watchedMapping{m, f}, err
}

func (m watchedMapping) Load(off, n int64) {
	w, name := m.watchedFile.w, m.watchedFile.name
	if w.onLoad != nil {
		w.onLoad()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.loaded[name] = append(w.loaded[name], [2]int64{off, off + n})
}

// has reports whether the byte at pos was paged in.
func (w *pageWatcher) has(name string, pos int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.loaded[name] {
		if r[0] <= pos && pos < r[1] {
			return true
		}
	}
	return false
}

func TestPagesAreLoadedAheadOnlyIfAppendsOutrunTheFsync(t *testing.T) {
	const step, segmentBytes = 4 << 10, 10*(4<<10) + 512 // a segment need not be a whole number of steps
	for _, fsyncEach := range []bool{false, true} {
		t.Run(fmt.Sprint("fsync after each append: ", fsyncEach), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := &pageWatcher{FS: vfs.NewMem(), loaded: map[string][][2]int64{}}
				cfg := smallConfig("/store")
				cfg.CommitLogFileSize = segmentBytes
				s := newStore(t, disk, cfg)
				s.log.prefault.step = step
				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan error, 1)
				go func() { ended <- s.Run(ctx) }()
				defer func() {
					cancel()
					require.NoError(t, <-ended)
					require.NoError(t, s.Close())
				}()
				var bodies []string
				for s.Marks().Appended < 3*segmentBytes {
					seg, pos := s.log.segments(), s.Marks().Appended%segmentBytes
					if pos >= 3*step && s.Marks().Appended >= (minUnflushedSteps+2)*step {
						require.Equal(t, !fsyncEach, disk.has(seg[len(seg)-1].name, pos), "offset %d", s.Marks().Appended)
					}
					bodies = append(bodies, fmt.Sprint(len(bodies), strings.Repeat("x", 300)))
					r := mustPut(t, s, newMessage("T", 0, bodies[len(bodies)-1]))
					if fsyncEach {
						require.NoError(t, s.AwaitFlush(ctx, r.EndOffset))
					}
					synctest.Wait()
				}
				for name, ranges := range disk.loaded {
					for _, r := range ranges {
						require.LessOrEqual(t, r[1], int64(segmentBytes), name)
					}
				}
				require.Equal(t, bodies, readAll(t, s, "T", 0))
			})
		})
	}
}

// A segment that a truncation deletes during a page-in stays mapped until the page-in ends, and no longer.
func TestTruncationDuringAPrefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		disk := &pageWatcher{FS: vfs.NewMem(), loaded: map[string][][2]int64{}, onLoad: func() { <-resume }}
		s := newStore(t, disk, smallConfig("/store"))
		s.log.prefault.step = 512
		mustPut(t, s, newMessage("T", 0, "kept"))
		keptEnd := s.Marks().Appended
		for len(s.log.segments()) < 2 {
			mustPut(t, s, newMessage("T", 0, "truncated"))
		}
		deleted := s.log.segments()[1]
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.runPrefaulter(ctx) }()
		synctest.Wait()

		err := s.TruncateTo(keptEnd)
		during := deleted.refs.Load()
		close(resume)
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, err)
		require.EqualValues(t, 1, during)
		require.Zero(t, deleted.refs.Load())
		require.Equal(t, []string{"kept"}, readAll(t, s, "T", 0))
		require.NoError(t, s.Close())
	})
}
