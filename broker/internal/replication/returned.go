// SPDX-License-Identifier: Apache-2.0

// returned.go: orders the records that a former acting master returns with the consumer offsets that depend on them. A pop
// advances its offset at once, so a Broker with that offset but without the pop's checkpoint would not redeliver its messages.

package replication

import (
	"context"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/store/metadata"
)

// unreturned has the queue offsets of messages whose records the master lacks, by topic@group and queue ID. It is also the body of
// a slave's response to the announcement of a starting master.
type unreturned struct {
	Table map[string]map[int32][]offsetRange `json:"unreturned"`
}

type offsetRange struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

func (fs Features) unreturned() unreturned {
	u := unreturned{Table: map[string]map[int32][]offsetRange{}}
	for _, f := range fs {
		if f.Unreturned == nil {
			continue
		}
		f.Unreturned(func(o metadata.Offset, last int64) {
			key := o.Topic + "@" + o.Group
			if u.Table[key] == nil {
				u.Table[key] = map[int32][]offsetRange{}
			}
			u.Table[key][o.QueueID] = append(u.Table[key][o.QueueID], offsetRange{o.Offset, last})
		})
	}
	return u
}

// limit lowers a slave's consumer offset to the first unreturned message that the master's offset has not passed.
func (u unreturned) limit(o metadata.Offset, masterOffset int64) metadata.Offset {
	for _, r := range u.Table[o.Topic+"@"+o.Group][o.QueueID] {
		if r.Last >= masterOffset {
			o.Offset = min(o.Offset, max(r.First, masterOffset))
		}
	}
	return o
}

// limitSlaveCommits applies a slave's response to the announcement.
func (n *node) limitSlaveCommits(commits *metadata.Committed, response []byte) error {
	if len(response) == 0 {
		return nil
	}
	var u unreturned
	if err := fastjson.Unmarshal(response, &u); err != nil {
		return err
	}
	for key, queues := range u.Table {
		topic, group, _ := strings.Cut(key, "@")
		for id := range queues {
			if offset, ok := commits.Query(group, topic, id); ok {
				own, _ := n.Offsets.Query(group, topic, id)
				commits.Add(u.limit(metadata.Offset{Topic: topic, Group: group, QueueID: id, Offset: offset}, own))
			}
		}
	}
	return nil
}

// returnAndSync returns records, and requests another round for the offsets that they have limited. A master that was only frozen
// or cut off makes no takeover, and repeats pops until it has these offsets.
func (s *slave) returnAndSync(ctx context.Context) {
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, stopActingTimeout)
	defer cancel()
	if !s.awaitNotActing(ctx) {
		return
	}
	if err := s.features.returnTo(ctx, s.masterAddr()); err == nil || ctx.Err() != nil { // the feature's service logs other errors
		s.syncNow.Notify()
	}
}

// HasReplicatedSince reports whether this Broker is the master, or has the commit log that its master had at some time after t.
func (m *Manager) HasReplicatedSince(t time.Time) bool {
	if m.slave == nil {
		return true
	}
	at := m.slave.pending.replicatedAt.Load()
	return at != nil && at.After(t)
}
