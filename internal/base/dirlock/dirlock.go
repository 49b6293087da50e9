// SPDX-License-Identifier: Apache-2.0

// Package dirlock locks directories without creating a file in them. A commit log directory cannot have a lock file,
// because Apache RocketMQ and earlier releases take every file in it for a segment.
package dirlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"rocketd/internal/base/vfs"
)

// Locks is a set of locked directories.
type Locks []*os.File

// Exclusive locks the directories that exist. It returns vfs.ErrLocked without waiting if one is locked already, also
// within this process. Where the system cannot lock directories, it succeeds.
func Exclusive(dirs ...string) (Locks, error) { return lockAll(dirs, true) }

// Shared is like Exclusive, but does not conflict with other shared locks.
func Shared(dirs ...string) (Locks, error) { return lockAll(dirs, false) }

func lockAll(dirs []string, exclusive bool) (Locks, error) {
	var locks Locks
	for _, dir := range dirs {
		f, err := os.Open(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, errors.Join(err, locks.Close())
		}
		held := slices.ContainsFunc(locks, func(other *os.File) bool { return sameFile(f, other) })
		locks = append(locks, f)
		if !held && !tryLock(f, exclusive) {
			return nil, errors.Join(fmt.Errorf("the directory %s is in use: %w", dir, vfs.ErrLocked), locks.Close())
		}
	}
	return locks, nil
}

func sameFile(a, b *os.File) bool {
	first, firstErr := a.Stat()
	second, secondErr := b.Stat()
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// Close releases the locks.
func (l Locks) Close() (err error) {
	for _, f := range l {
		unlock(f)
		err = errors.Join(err, f.Close())
	}
	return err
}
