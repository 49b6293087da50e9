// SPDX-License-Identifier: Apache-2.0

package store

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// removeAll removes a file or a directory tree, ignoring errors.
func removeAll(fsys vfs.FS, name string) {
	infos, _ := fsys.List(name)
	for _, info := range infos {
		removeAll(fsys, path.Join(name, info.Name))
	}
	_ = fsys.Remove(name)
}

// The store is deleted while it starts: some files before the start, the others at each of its operations. The files
// that the start writes must not prevent the next start from creating a new store.
func TestRemovedWhileItStarts(t *testing.T) {
	t.Parallel()
	closed, cfg, _ := filled(t, 20)
	s := newStore(t, closed, cfg)
	mustPut(t, s, newMessage("T", 0, "more"))
	require.NoError(t, s.flushAll())
	killed := closed.Clone()
	require.NoError(t, s.Close())
	names := []string{"commitlog", "consumequeue", "index", "checkpoint", "abort", "rocketd.mark", "rocketd.queues"}
	for name, was := range map[string]*vfs.Mem{"closed": closed, "killed": killed} {
		t.Run(name, func(t *testing.T) {
			for gone := 1; gone < len(names); gone++ {
				begun := was.Clone()
				for _, name := range names[:gone] {
					removeAll(begun, "/store/"+name)
				}
				for at, reached := 0, true; reached; at++ {
					reached = false
					fsys, ops := begun.Clone(), 0
					fsys.SetFault(func(vfs.Op) error {
						if ops++; ops > at && !reached {
							reached = true
							for _, name := range names[gone:] {
								removeAll(fsys, "/store/"+name)
							}
						}
						return nil
					})
					if s, err := Open(cfg, newDeps(fsys)); err == nil {
						_ = s.Close()
					}
					fsys.SetFault(nil)
					if !reached {
						break
					}
					again, err := Open(cfg, newDeps(fsys))
					require.NoError(t, err, "without %v, after file operation %d", names[:gone], at)
					mustPut(t, again, newMessage("T", 0, "new"))
					require.NoError(t, again.Close())
				}
			}
		})
	}
}

// The store is deleted after the commit log is flushed but before the consume queues are written. Those writes must not
// prevent the next start from creating a new store.
func TestRemovedBeforeTheQueuesAreWritten(t *testing.T) {
	t.Parallel()
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, fsys, cfg)
	mustPut(t, s, newMessage("T", 0, "x"))
	require.NoError(t, s.flushLog())
	removeAll(fsys, "/store")
	require.ErrorIs(t, s.Close(), errGone)
	again := newStore(t, fsys, cfg)
	require.Zero(t, again.Marks().Appended)
	require.NoError(t, again.Close())
}
