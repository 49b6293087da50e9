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

// withheldOffsets names consumer offsets by topic@group and queue ID. It is also the body of a slave's response to a master's
// announcement (takeover.go).
type withheldOffsets struct {
	Table map[string]map[int32]bool `json:"withheldOffsets"`
}

func (w withheldOffsets) add(group, topic string, queueID int32) {
	key := topic + "@" + group
	if w.Table[key] == nil {
		w.Table[key] = map[int32]bool{}
	}
	w.Table[key][queueID] = true
}

func (w withheldOffsets) has(group, topic string, queueID int32) bool {
	return w.Table[topic+"@"+group][queueID]
}

// withheld returns the offsets whose records the master lacks.
func (fs Features) withheld() withheldOffsets {
	w := withheldOffsets{Table: map[string]map[int32]bool{}}
	for _, f := range fs {
		if f.Unreturned != nil {
			f.Unreturned(w.add)
		}
	}
	return w
}

// returnBeforeOffsets returns the buffered records to a master that was only frozen or cut off, and so has made no takeover.
func (s *slave) returnBeforeOffsets(ctx context.Context) withheldOffsets {
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, stopActingTimeout)
	defer cancel()
	if s.awaitNotActing(ctx) {
		_ = s.features.returnTo(ctx, s.masterAddr()) // the feature's service retries, and logs the error
	}
	return s.features.withheld()
}

// dropWithheld removes the offsets that a slave's response names. The slave sends them after their records.
func dropWithheld(offsets *meta.Committed, response []byte) error {
	if len(response) == 0 {
		return nil
	}
	var w withheldOffsets
	err := fastjson.Unmarshal(response, &w)
	offsets.DeleteFunc(w.has)
	return err
}

// HasReplicatedSince reports whether this slave has the commit log that its master had at some time after t.
func (m *Manager) HasReplicatedSince(t time.Time) bool {
	at := m.slave.pending.replicatedAt.Load()
	return at != nil && at.After(t)
}
