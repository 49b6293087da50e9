// SPDX-License-Identifier: Apache-2.0

// mount.go: detects that the store's files were removed or replaced while in use. Writes and fsyncs still succeed on a
// file that was deleted or whose volume was unmounted, but the next start would not find the data.

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"rocketd/internal/base/vfs"
)

// errGone means that a file of the store was removed or replaced while in use. The store rejects writes until restart.
var errGone = errors.New("the file was removed, shortened or exchanged, or its volume unmounted, while the broker was using it")

// checkPresent fails if the segment's path no longer refers to the open file, or the file has shrunk.
func (l *commitLog) checkPresent(s *segment) error {
	now, err := l.fs.Stat(s.name)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil // stat failed for another reason, so assume that the file is still there
	case err == nil && s.is(now) && now.Size >= s.size:
		return nil
	case s.deleting.Load() || !slices.Contains(l.segments(), s):
		return nil // the store itself removed the segment, by retention or truncation
	}
	return fmt.Errorf("%s: %w", s.name, errGone)
}

// is reports whether file is the segment's file. It returns true if the file system has no file ids.
func (s *segment) is(file vfs.Info) bool { return file.ID == s.id || s.id == vfs.FileID{} }

// checkMounted fails if the newest segment was removed or replaced.
func (l *commitLog) checkMounted() error {
	segs := l.segments()
	if len(segs) == 0 {
		return nil
	}
	return l.checkPresent(segs[len(segs)-1])
}

// verifyMount fails if the data directory was removed or replaced. While the commit log is empty, it checks the lock
// file.
func (s *Store) verifyMount() error {
	if len(s.log.segments()) > 0 {
		return s.log.checkMounted()
	}
	name := path.Join(s.root, lockName)
	now, err := s.deps.FS.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && now.ID != s.lockID {
		return fmt.Errorf("%s: %w", name, errGone)
	}
	return nil // the lock file is unchanged, or its state cannot be determined
}

// Replaced reports whether the path of the data directory now refers to another directory, as after a volume was mounted over
// it. Unlike CheckMounted, it ignores the commit log, which may have lost a file or be on another volume.
func (s *Store) Replaced() bool {
	now, err := s.deps.FS.Stat(s.root)
	return err == nil && now.ID != s.rootID
}

// checkNoSegments is called before the first segment is created. It fails if segments exist, which means that another
// store's volume was mounted over this directory.
func (l *commitLog) checkNoSegments() error {
	files, err := findOffsetFiles(l.fs, l.paths.all())
	for _, f := range files {
		if f.offset >= 0 && f.size > 0 { // this store has not created a segment yet, so the file is another store's
			err = fmt.Errorf("%s: %w", f.name(), errGone)
			l.fail(err)
			return err
		}
	}
	return err
}

// Files returns the file system for other packages that keep files in the data directory. It rejects changes once that
// directory has been removed or replaced.
func (s *Store) Files() vfs.FS { return vfs.Fenced(s.deps.FS, s.CheckMounted) }
