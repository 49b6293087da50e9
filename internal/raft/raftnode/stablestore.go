// SPDX-License-Identifier: Apache-2.0

// stablestore.go: wraps Raft's log and stable store. On a disk error Raft either continues or panics. With this wrapper
// the first error stops Raft but not the process, so a voter never acknowledges what it has not persisted.

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/vfs"
)

// diskTimeout limits a disk operation. A Raft leader keeps sending heartbeats while it waits for its disk, so it would
// never be replaced.
const diskTimeout = 5 * time.Second

var errDiskTimeout = fmt.Errorf("disk I/O in the election directory timed out after %v", diskTimeout)

type failStopStore struct {
	store Store
	fail  context.CancelCauseFunc // stops Raft
	clock clockwork.Clock
}

// do runs a store operation. It returns only nil or a not-found error. Any other error stops Raft and exits the calling
// goroutine, so that nothing unpersisted is acknowledged.
func (p failStopStore) do(access func() error) error {
	timer := p.clock.AfterFunc(diskTimeout, func() { p.fail(errDiskTimeout) })
	err := guarded(access)
	timer.Stop()
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || isMissing(err) {
		return err
	}
	p.fail(fmt.Errorf("failed to access the Raft state: %w", err))
	runtime.Goexit()
	return nil
}

// guarded converts the panics and memory faults caused by a corrupt file into errors.
func guarded(access func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
	}()
	return vfs.Guard(access)
}

// isMissing reports whether err means that a key does not exist. Raft, too, matches this text.
func isMissing(err error) bool { return err.Error() == "not found" }

func (p failStopStore) FirstIndex() (index uint64, err error) {
	err = p.do(func() (err error) { index, err = p.store.FirstIndex(); return err })
	return index, err
}

func (p failStopStore) LastIndex() (index uint64, err error) {
	err = p.do(func() (err error) { index, err = p.store.LastIndex(); return err })
	return index, err
}

func (p failStopStore) GetLog(index uint64, entry *raft.Log) error {
	return p.do(func() error { return p.store.GetLog(index, entry) })
}

func (p failStopStore) StoreLog(entry *raft.Log) error {
	return p.do(func() error { return p.store.StoreLog(entry) })
}

func (p failStopStore) StoreLogs(entries []*raft.Log) error {
	return p.do(func() error { return p.store.StoreLogs(entries) })
}

func (p failStopStore) DeleteRange(first, last uint64) error {
	return p.do(func() error { return p.store.DeleteRange(first, last) })
}

func (p failStopStore) Set(key, value []byte) error {
	return p.do(func() error { return p.store.Set(key, value) })
}

func (p failStopStore) Get(key []byte) (value []byte, err error) {
	err = p.do(func() (err error) { value, err = p.store.Get(key); return err })
	return value, err
}

func (p failStopStore) SetUint64(key []byte, value uint64) error {
	return p.do(func() error { return p.store.SetUint64(key, value) })
}

func (p failStopStore) GetUint64(key []byte) (value uint64, err error) {
	err = p.do(func() (err error) { value, err = p.store.GetUint64(key); return err })
	return value, err
}
