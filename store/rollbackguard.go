// SPDX-License-Identifier: Apache-2.0

// rollbackguard.go: keeps Java from starting with storeType=defaultRocksDB on a store that rocketd has written. Java
// would index only the last commit log files and ignore the consumer offsets. It exits instead if it finds
// consumequeue_rocksdb/CURRENT, and ignores that file without the key. Java: RocksDBConsumeQueueStore.

package store

import (
	"errors"
	"io/fs"
	"path"

	"rocketd/internal/base/vfs"
	"rocketd/store/layout"
)

const rollbackGuardDir, rollbackGuardText = layout.GuardDir, layout.GuardText

func rollbackGuardPath(root string) string { return path.Join(root, rollbackGuardDir, "CURRENT") }

func hasRollbackGuard(fsys vfs.FS, root string) bool {
	text, err := vfs.ReadFile(fsys, rollbackGuardPath(root))
	return err == nil && string(text) == rollbackGuardText
}

// holdsGuard reports whether a directory has a guard in place of a database, including one that a conversion has left.
func holdsGuard(fsys vfs.FS, dir string) bool {
	text, err := vfs.ReadFile(fsys, path.Join(dir, "CURRENT"))
	return err == nil && layout.IsGuard(text)
}

// unguardedRocksDBExists is rocksDBExists for a directory that may hold a guard instead.
func unguardedRocksDBExists(fsys vfs.FS, dir string) (bool, error) {
	exists, err := rocksDBExists(fsys, dir)
	return exists && !holdsGuard(fsys, dir), err
}

// updateRollbackGuard creates or removes the guard. A failure is only logged, so that the store opens on a full disk.
func (s *Store) updateRollbackGuard() {
	fsys, name := s.Files(), rollbackGuardPath(s.root)
	var err error
	switch wanted, exists := s.config().hasRocksDBStoreType(), hasRollbackGuard(s.deps.FS, s.root); {
	case wanted && !exists:
		err = errors.Join(vfs.MkdirAllSync(fsys, path.Dir(name)), vfs.WriteFileAtomic(fsys, name, []byte(rollbackGuardText)))
	case exists && !wanted:
		err = vfs.RemoveAll(fsys, path.Dir(name))
	}
	if err != nil {
		s.deps.Log.Warn().Err(err).Str("file", name).Msg("failed to update the file that keeps Apache RocketMQ from opening this store with storeType=defaultRocksDB")
	}
}

// backUpProgress keeps a copy of the delay offsets and the timer checkpoint beside the guard. When Java exits because of
// the guard, it resets these files.
func (s *Store) backUpProgress() {
	if !s.config().hasRocksDBStoreType() && !holdsGuard(s.deps.FS, path.Join(s.root, rollbackGuardDir)) {
		return
	}
	for _, name := range []string{"delayOffset.json", "timercheck"} {
		b, err := vfs.ReadFile(s.deps.FS, path.Join(s.root, "config", name))
		if err == nil {
			err = vfs.WriteFileAtomic(s.Files(), path.Join(s.root, rollbackGuardDir, name), b)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.deps.Log.Warn().Err(err).Str("file", name).Msg("failed to back up a file for a rollback to Apache RocketMQ")
		}
	}
}
