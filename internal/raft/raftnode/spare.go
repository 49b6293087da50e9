// SPDX-License-Identifier: Apache-2.0

// spare.go: reserves disk space so that a snapshot can be written on a full disk. The placeholder file is removed
// before each snapshot, and recreated afterwards in the space of a deleted older snapshot.

package raftnode

import (
	"errors"
	"io/fs"

	"github.com/hashicorp/raft"

	"rocketd/internal/base/vfs"
)

// spareBytes exceeds the size of a snapshot.
const spareBytes = 64 << 10

type reservingStore struct {
	raft.SnapshotStore
	file string
}

// Create releases the reserved space and starts a snapshot.
func (s reservingStore) Create(version raft.SnapshotVersion, index, term uint64, voters raft.Configuration, votersIndex uint64, at raft.Transport) (raft.SnapshotSink, error) {
	if err := vfs.OS.Remove(s.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, voters, votersIndex, at)
	if err != nil {
		return nil, errors.Join(err, s.reserve())
	}
	return reservingSink{sink, s}, nil
}

// reserve creates the placeholder file, if there is space.
func (s reservingStore) reserve() error { return preallocate(s.file, vfs.Create, spareBytes) }

type reservingSink struct {
	raft.SnapshotSink
	store reservingStore
}

// Close completes the snapshot and reserves space for the next one.
func (s reservingSink) Close() error {
	err := s.SnapshotSink.Close()
	_ = s.store.reserve() // the snapshot is valid even if no space can be reserved
	return err
}

// Cancel discards a failed snapshot.
func (s reservingSink) Cancel() error { return errors.Join(s.SnapshotSink.Cancel(), s.store.reserve()) }
