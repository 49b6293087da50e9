// SPDX-License-Identifier: Apache-2.0

// epochfile.go: lineage.json, which records the epochs of a Broker's commit log. Java: EpochFileCache.

package election

import (
	"errors"
	"io/fs"
	"path"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

// EpochFile is the content of lineage.json. It identifies one Broker's commit log and lists its epochs.
type EpochFile struct {
	Log     int64  `json:"log"`     // the random id of the commit log; 0: none assigned yet
	End     int64  `json:"end"`     // the commit log was fsynced at least up to this offset
	History Epochs `json:"history"` // the commit log's epochs; empty if it never had an elected master
	Owner   string `json:"owner"`   // the Broker that wrote the file; empty in files of the first release

	// The following are used only in controller mode.
	TruncateAt *int64 `json:"truncateAt,omitempty"` // the master lacks the commit log from here on; the next start truncates it
	Rejoining  bool   `json:"rejoining,omitempty"`  // the broker id was discarded, and the Broker has not replicated since
	// Unconfirmed: this Broker became master with an empty commit log, and has not confirmed a message since.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// ReadEpochFile reads an epoch file. It returns the zero value if the file does not exist.
func ReadEpochFile(fsys vfs.FS, file string) (l EpochFile, err error) {
	text, err := vfs.ReadFile(fsys, file)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err == nil {
		err = fastjson.Unmarshal(text, &l)
	}
	return l, err
}

// Save replaces the file atomically and fsyncs it.
func (l EpochFile) Save(fsys vfs.FS, file string) error {
	text, err := fastjson.Marshal(l)
	if err == nil {
		err = vfs.MkdirAllSync(fsys, path.Dir(file))
	}
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, file, text)
}
