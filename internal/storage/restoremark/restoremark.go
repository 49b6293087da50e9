// SPDX-License-Identifier: Apache-2.0

// Package restoremark marks a store directory for the duration of a restore. An interrupted restore can leave files that pass
// for a store, but lack messages, offsets or the archive. A second marker then tells the first master that it may have lost messages.
package restoremark

import (
	"errors"
	"fmt"
	"path"

	"rocketd/internal/base/vfs"
)

// Name is the marker in the store directory. Only its existence matters.
const Name = "rocketd.restoring"

// restoredName replaces Name when the restore is complete.
const restoredName = "rocketd.restored"

// ErrIncomplete means that a store has the marker. Its directory archive may be the only copy of the archive.
var ErrIncomplete = errors.New("the restore is incomplete: unless it is still running, stop the Broker, move the commit log " +
	"and the rest of the store away, except " + Name + " and the directory archive, and restore again")

// Set durably creates root and its marker.
func Set(fsys vfs.FS, root string) error {
	if err := vfs.MkdirAllSync(fsys, root); err != nil {
		return err
	}
	return errors.Join(vfs.WriteFile(fsys, path.Join(root, Name), nil), fsys.SyncDir(root))
}

// Clear durably ends a restore. All restored files must be durable.
func Clear(fsys vfs.FS, root string) error {
	return errors.Join(fsys.Rename(path.Join(root, Name), path.Join(root, restoredName)), fsys.SyncDir(root))
}

// IsRestored reports whether root has been restored since the last ForgetRestore.
func IsRestored(fsys vfs.FS, root string) bool {
	restored, _ := vfs.Exists(fsys, path.Join(root, restoredName)) // opening the store has reported an unreadable root
	return restored
}

// ForgetRestore need not succeed or be durable: another start then rewinds consumers as after a crash.
func ForgetRestore(fsys vfs.FS, root string) { _ = fsys.Remove(path.Join(root, restoredName)) }

// Check returns ErrIncomplete if root has the marker.
func Check(fsys vfs.FS, root string) error {
	file := path.Join(root, Name)
	if marked, err := vfs.Exists(fsys, file); err != nil || !marked {
		return err
	}
	return fmt.Errorf("%s: %w", file, ErrIncomplete)
}
