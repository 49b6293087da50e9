// SPDX-License-Identifier: Apache-2.0

// lock.go: the locks that keep Brokers and offline tools out of each other's files. The lock file, which Java uses too,
// covers the data directory. Commit log, consume queues and index are also locked themselves, because a path key or a
// symbolic link can make them a part of a second data directory.

package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"syscall"

	"rocketd/internal/base/dirlock"
	"rocketd/internal/base/vfs"
)

// lockName is the lock file that prevents a second Broker from using the directory.
const lockName = "lock"

// lockDir locks the data directory and records its identity and that of the lock file.
func (s *Store) lockDir() (err error) {
	name := path.Join(s.root, lockName)
	if s.lock, err = s.deps.FS.Lock(name); errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("the store directory %s is in use: %w", s.root, err)
	} else if err != nil {
		return err
	}
	info, err := s.deps.FS.Stat(name)
	root, rootErr := s.deps.FS.Stat(s.root)
	if err = errors.Join(err, rootErr); err != nil {
		return errors.Join(err, s.lock.Close())
	}
	s.lockID, s.rootID = info.ID, root.ID
	return nil
}

// lockedDirs returns the directories that have their own lock. Only those on the real file system can have one.
func lockedDirs(fsys vfs.FS, cfg *Config) []string {
	if fsys != vfs.OS {
		return nil
	}
	return append(newLogPaths(cfg).all(), path.Join(cfg.StorePathRootDir, "consumequeue"), path.Join(cfg.StorePathRootDir, "index"))
}

// storeLocks are the locks of an open store.
type storeLocks struct {
	file io.Closer
	dirs dirlock.Locks
}

func (l storeLocks) Close() error { return errors.Join(l.dirs.Close(), l.file.Close()) }

// lockMessageDirs adds the locks of lockedDirs to the lock file. The directories must have been created.
func (s *Store) lockMessageDirs() error {
	dirs, err := dirlock.Exclusive(lockedDirs(s.deps.FS, s.config())...)
	s.lock = storeLocks{file: s.lock, dirs: dirs}
	return err
}

// lockOffline takes all locks for an offline tool. lock is dirlock.Shared for reading, or dirlock.Exclusive.
func lockOffline(fsys vfs.FS, cfg Config, lock func(...string) (dirlock.Locks, error)) (release func(), err error) {
	releaseRoot, err := lockRoot(fsys, cfg.StorePathRootDir)
	if err != nil {
		return nil, err
	}
	cfg = withDetectedDLedger(fsys, cfg)
	dirs, err := lock(lockedDirs(fsys, &cfg)...)
	if err != nil {
		releaseRoot()
		return nil, err
	}
	return func() {
		_ = dirs.Close() // opened read-only
		releaseRoot()
	}, nil
}

// lockRoot locks the data directory so that no Broker can use it while it is read. No lock is taken in a directory that
// was never used (it has no lock file) or that is read-only (no Broker can run on it).
func lockRoot(fsys vfs.FS, root string) (release func(), err error) {
	name := path.Join(root, lockName)
	if info, err := fsys.Stat(root); err != nil || !info.Dir {
		return nil, errors.Join(err, fmt.Errorf("%s is not a data directory", root))
	}
	if exists, err := vfs.Exists(fsys, name); err != nil || !exists {
		return func() {}, err
	}
	lock, err := fsys.Lock(name)
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, fmt.Errorf("the store directory %s is in use: %w", root, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return func() {}, nil
	case err != nil:
		return nil, err
	}
	return func() { _ = lock.Close() }, nil
}
