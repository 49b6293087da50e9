// SPDX-License-Identifier: Apache-2.0

// errors.go: classifies system errors.

package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// OutOfFiles reports whether an open failed for lack of file descriptors or memory. That is not a disk failure, and the
// open can be retried.
func OutOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// Full reports whether err means that the disk is full or the user's quota is exhausted.
func Full(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// dirSyncError maps the error of a file system that cannot fsync directories to errors.ErrUnsupported.
func dirSyncError(err error) error {
	if errors.Is(err, syscall.EINVAL) {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return err
}

// syncDir implements SyncDir through OpenDir, ignoring errors.ErrUnsupported.
func syncDir(fsys FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, d.Close())
}
