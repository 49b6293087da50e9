// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"path"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

const manyTopics = 2 * minParallelCalls

func manyBodies(topic int) (bodies []string) {
	for i := range 1 + topic%30 { // some need two files
		bodies = append(bodies, fmt.Sprint(topic, "-", i))
	}
	return bodies
}

func topicName(topic int) string { return fmt.Sprintf("topic%03d", topic) }

// manyQueues creates and closes a store with enough queues to be opened in parallel.
func manyQueues(t *testing.T, fsys vfs.FS, cfg Config) {
	cfg.MaxOpenQueueFiles = 8
	s := newStore(t, fsys, cfg)
	for topic := range manyTopics {
		for _, body := range manyBodies(topic) {
			mustPut(t, s, newMessage(topicName(topic), 3, body))
		}
	}
	require.NoError(t, s.Close())
}

func requireMany(t *testing.T, s *Store) {
	t.Helper()
	for topic := range manyTopics {
		require.Equal(t, manyBodies(topic), readAll(t, s, topicName(topic), 3), topicName(topic))
	}
}

// Without a queue list, startup still detects a missing or invalid file among many queues.
func TestManyQueuesWithoutList(t *testing.T) {
	queueFile := func(cfg Config, topic int) string {
		return path.Join(cfg.StorePathRootDir, "consumequeue", topicName(topic), "3", segmentName(0))
	}
	for name, corrupt := range map[string]func(t *testing.T, fsys vfs.FS, cfg Config){
		"none": func(*testing.T, vfs.FS, Config) {},
		"a file is missing": func(t *testing.T, fsys vfs.FS, cfg Config) {
			require.NoError(t, fsys.Remove(queueFile(cfg, 70)))
		},
		"a file is short": func(t *testing.T, fsys vfs.FS, cfg Config) {
			makeFile(t, fsys, queueFile(cfg, 71), 100)
		},
		"a file is empty": func(t *testing.T, fsys vfs.FS, cfg Config) {
			makeFile(t, fsys, queueFile(cfg, 72), 0)
		},
		"the first entry is torn": func(t *testing.T, fsys vfs.FS, cfg Config) {
			overwrite(t, fsys, queueFile(cfg, 73), 0, make([]byte, cqEntryBytes))
		},
		"stray files": func(t *testing.T, fsys vfs.FS, cfg Config) {
			makeFile(t, fsys, path.Join(path.Dir(queueFile(cfg, 5)), "notes"), 3)
			makeFile(t, fsys, path.Join(cfg.StorePathRootDir, "consumequeue", "notes"), 3)
			require.NoError(t, fsys.MkdirAll(path.Join(cfg.StorePathRootDir, "consumequeue", topicName(1), "x")))
		},
	} {
		for _, crashed := range []bool{false, true} {
			if !crashed && (name == "a file is missing" || name == "the first entry is torn") {
				continue // without the list only the scan after a crash detects these
			}
			t.Run(fmt.Sprintf("%s, crashed=%v", name, crashed), func(t *testing.T) {
				onDisks := eachDisk
				if testing.Short() && (!crashed || name != "stray files") { // the real disk is slow: one case is enough
					onDisks = func(t *testing.T, fn func(*testing.T, vfs.FS, Config)) { fn(t, vfs.NewMem(), smallConfig("/store")) }
				}
				onDisks(t, func(t *testing.T, fsys vfs.FS, cfg Config) {
					manyQueues(t, fsys, cfg)
					removeOwnFiles(t, fsys, cfg)
					if crashed {
						makeFile(t, fsys, path.Join(cfg.StorePathRootDir, "abort"), 0)
					}
					corrupt(t, fsys, cfg)
					s := newStore(t, fsys, cfg)
					requireMany(t, s)
					require.NoError(t, s.Close())
					s = newStore(t, fsys, cfg)
					requireMany(t, s)
					require.NoError(t, s.Close())
				})
			})
		}
	}
}

// Stale entries that a power loss left after a hole are zeroed, so that they cannot reappear as the queue grows.
func TestEntriesAfterAHoleAreZeroed(t *testing.T) {
	for _, at := range []int{3, 10, headBytes/cqEntryBytes + 1, 1000} {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			eachDisk(t, func(t *testing.T, fsys vfs.FS, cfg Config) {
				cfg.ConsumeQueueFileSize = 2000 * cqEntryBytes
				s := newStore(t, fsys, cfg)
				mustPut(t, s, newMessage("T", 0, "a"))
				mustPut(t, s, newMessage("T", 0, "b"))
				require.NoError(t, s.Close())
				name := path.Join(cfg.StorePathRootDir, "consumequeue/T/0", segmentName(0))
				var raw [cqEntryBytes]byte
				cqEntry{phyOffset: 12345, size: 99}.put(raw[:])
				overwrite(t, fsys, name, int64(at*cqEntryBytes), raw[:])
				makeFile(t, fsys, path.Join(cfg.StorePathRootDir, "abort"), 0)
				s = newStoreAfter(t, fsys, cfg, " other")
				require.Equal(t, []string{"a", "b"}, readAll(t, s, "T", 0))
				require.NoError(t, s.Close())
				require.True(t, zeros(readFile(t, fsys, name)[2*cqEntryBytes:]))
			})
		})
	}
}

func TestParallelFor(t *testing.T) {
	for _, n := range []int{0, 1, minParallelCalls - 1, minParallelCalls, 10 * minParallelCalls} {
		seen := make([]atomic.Int32, n)
		require.NoError(t, parallelFor(n, func(i int) error {
			seen[i].Add(1)
			return nil
		}))
		for i := range seen {
			require.Equal(t, int32(1), seen[i].Load())
		}
		first := errors.New("first")
		err := parallelFor(n, func(i int) error {
			switch {
			case i == n/2:
				return first
			case i > n/2:
				return errors.New("another")
			}
			return nil
		})
		if n > 0 {
			require.Equal(t, first, err)
		}
	}
}
