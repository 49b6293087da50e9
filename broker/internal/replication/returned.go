// SPDX-License-Identifier: Apache-2.0

// returned.go: orders the records that a former acting master returns with the consumer offsets that depend on them. A pop
// advances its offset at once, so a Broker with that offset but without the pop's checkpoint would not redeliver its messages.

package replication

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/meta"
	"rocketd/compat/fastjson"
)

// limitedOffsets is the body of a slave's response to the announcement of a master that has rejected its records.
type limitedOffsets struct {
	Offsets []meta.Offset `json:"limitedOffsets"`
}

// limit lowers offsets of this slave to the first message whose record the master lacks.
func (fs Features) limit(offsets []meta.Offset) []meta.Offset {
	for _, f := range fs {
		if f.Unreturned == nil || len(offsets) == 0 {
			continue
		}
		oldest := f.Unreturned()
		for i, o := range offsets {
			offsets[i].Offset = min(o.Offset, oldest(o.Group, o.Topic, o.QueueID))
		}
	}
	return offsets
}

// ownCommits returns the offsets that were committed on this slave.
func (s *slave) ownCommits() []meta.Offset { return s.Offsets.Ahead(new(meta.Committed)) }

// returnBeforeOffsets returns the buffered records to a master that was only frozen or cut off, and so has made no takeover.
func (s *slave) returnBeforeOffsets(ctx context.Context) {
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, stopActingTimeout)
	defer cancel()
	if s.awaitNotActing(ctx) {
		_ = s.features.returnTo(ctx, s.masterAddr()) // the feature's service retries, and logs the error
	}
}

// applyLimits replaces a slave's offsets with those in its response to the announcement.
func applyLimits(offsets *meta.Committed, response []byte) error {
	if len(response) == 0 {
		return nil
	}
	var limited limitedOffsets
	err := fastjson.Unmarshal(response, &limited)
	for _, o := range limited.Offsets {
		if offsets.Reaches(o) {
			offsets.Add(o)
		}
	}
	return err
}

// HasReplicatedSince reports whether this Broker is the master, or has the commit log that its master had at some time after t.
func (m *Manager) HasReplicatedSince(t time.Time) bool {
	if m.slave == nil {
		return true
	}
	at := m.slave.pending.replicatedAt.Load()
	return at != nil && at.After(t)
}
