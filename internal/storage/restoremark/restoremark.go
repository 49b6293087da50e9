// SPDX-License-Identifier: Apache-2.0

// Package restoremark marks a store directory for the duration of a restore. An interrupted restore can leave files that pass
// for a store, but lack messages, offsets or the archive.
package restoremark

import (
	"errors"
	"fmt"
	"path"

	"rocketd/vfs"
)

// Name is the marker in the store directory. Only its existence matters.
const Name = "rocketd.restoring"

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

// Clear durably removes the marker. All restored files must be durable.
func Clear(fsys vfs.FS, root string) error {
	return errors.Join(fsys.Remove(path.Join(root, Name)), fsys.SyncDir(root))
}

// Check returns ErrIncomplete if root has the marker.
func Check(fsys vfs.FS, root string) error {
	file := path.Join(root, Name)
	if marked, err := vfs.Exists(fsys, file); err != nil || !marked {
		return err
	}
	return fmt.Errorf("%s: %w", file, ErrIncomplete)
}
