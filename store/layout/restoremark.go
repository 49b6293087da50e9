// SPDX-License-Identifier: Apache-2.0

// restoremark.go: marks a store directory for the duration of a restore. An interrupted restore can leave files that pass
// for a store, but lack messages, offsets or the archive. A second marker then tells the first master that it may have lost messages.

package layout

import (
	"errors"
	"fmt"
	"path"

	"rocketd/internal/base/vfs"
)

// RestoringFile is the marker in the store directory. Only its existence matters.
const RestoringFile = "rocketd.restoring"

// restoredName replaces Name when the restore is complete.
const restoredName = "rocketd.restored"

// ErrIncompleteRestore means that a store has the marker. Its directory archive may be the only copy of the archive.
var ErrIncompleteRestore = errors.New("the restore is incomplete: unless it is still running, stop the Broker, move the commit log " +
	"and the rest of the store away, except " + RestoringFile + " and the directory archive, and restore again")

// BeginRestore durably creates root and its marker.
func BeginRestore(fsys vfs.FS, root string) error {
	if err := vfs.MkdirAllSync(fsys, root); err != nil {
		return err
	}
	return errors.Join(vfs.WriteFile(fsys, path.Join(root, RestoringFile), nil), fsys.SyncDir(root))
}

// FinishRestore durably ends a restore. All restored files must be durable.
func FinishRestore(fsys vfs.FS, root string) error {
	return errors.Join(fsys.Rename(path.Join(root, RestoringFile), path.Join(root, restoredName)), fsys.SyncDir(root))
}

// IsRestored reports whether root has been restored since the last ForgetRestore.
func IsRestored(fsys vfs.FS, root string) bool {
	restored, _ := vfs.Exists(fsys, path.Join(root, restoredName)) // opening the store has reported an unreadable root
	return restored
}

// ForgetRestore need not succeed or be durable: another start then reports the restore again.
func ForgetRestore(fsys vfs.FS, root string) { _ = fsys.Remove(path.Join(root, restoredName)) }

// CheckRestore returns ErrIncomplete if root has the marker.
func CheckRestore(fsys vfs.FS, root string) error {
	file := path.Join(root, RestoringFile)
	if marked, err := vfs.Exists(fsys, file); err != nil || !marked {
		return err
	}
	return fmt.Errorf("%s: %w", file, ErrIncompleteRestore)
}
