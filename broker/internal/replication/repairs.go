// SPDX-License-Identifier: Apache-2.0

// repairs.go: a static master stores no message until the offsets and resets that it has corrected at startup are on disk.
// New messages reuse the offsets of lost ones, so after another restart consumers would skip them.

package replication

import (
	"context"
	"errors"
	"time"

	"rocketd/internal/base/run"
	"rocketd/protocol"
)

const repairRetryInterval = time.Second

// ErrResetsUnsaved is an error of RepairOffsets that fails the start of an elected master, for the same reason.
var ErrResetsUnsaved = errors.New("failed to save the offset resets after a loss of messages")

// RepairsUnsaved reports whether a static master has yet to save its corrections.
func (m *Manager) RepairsUnsaved() bool { return m.repairsUnsaved.Load() }

func (r staticMaster) repair() {
	r.repairsUnsaved.Store(true)
	r.repairsUnsaved.Store(r.RepairOffsets() != nil) // RepairOffsets has logged the error
}

// awaitRepairsSaved reports whether the corrections were saved before ctx ended.
func (r staticMaster) awaitRepairsSaved(ctx context.Context) bool {
	for r.repairsUnsaved.Load() && ctx.Err() == nil {
		run.Sleep(ctx, r.Clock, repairRetryInterval)
		r.repairsUnsaved.Store(r.SaveRepairs() != nil)
	}
	return !r.repairsUnsaved.Load()
}

func (r staticMaster) CheckWritable() error {
	if r.repairsUnsaved.Load() {
		return protocol.Errorf(protocol.ServiceNotAvailable, "this broker cannot save the consumer offsets that it has corrected after a crash: check its disk")
	}
	return nil
}
