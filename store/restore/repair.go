// SPDX-License-Identifier: Apache-2.0

// repair.go: restores the lost consume queues whose messages are all in the archive, at startup and in `rocketd store repair`.
// They would otherwise start again at 0, which hides these messages.

package restore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/jsontable"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/archive"
	"rocketd/store/metadata"
)

// RepairQueues returns the step of a repair that restores lost queues. It must precede metadata.RepairTables, which lowers consumer
// offsets to the ends of the queues.
func RepairQueues(ctx context.Context, source archive.Source, withDeleted bool) func(store.RepairDir) error {
	return func(dir store.RepairDir) error {
		dir.AfterRecovery(func(s *store.Store) error {
			clock := clockwork.NewRealClock()
			topics := metadata.NewTopics(&jsontable.File{Path: path.Join(dir.Root, "config", kindTopics+".json"), FS: dir.FS, Clock: clock})
			_ = topics.Load() // an unreadable file counts as lost, and the check after the repair reports it
			all, _ := topics.All()
			queues := Queues{Store: s, Root: dir.Root, Clock: clock, Topics: topics, TopicsLost: len(all) == 0, Source: source, WithDeleted: withDeleted}
			restored, err := queues.Restore(ctx)
			if err != nil {
				return err
			}
			for _, q := range restored {
				file := path.Join(dir.Root, "consumequeue", q.Topic, fmt.Sprint(q.ID))
				dir.Say(store.Finding{File: file, Offset: -1, Text: fmt.Sprintf("continues at offset %d, after its archived messages", q.End)})
			}
			return nil
		})
		return nil
	}
}

// Queues are the consume queues of an open store whose archive is not running.
type Queues struct {
	Store       *store.Store
	Root        string
	Clock       clockwork.Clock
	Topics      *metadata.Topics
	TopicsLost  bool // Topics may lack topics that were never deleted
	Source      archive.Source
	WithDeleted bool // also restore the queues that were deleted without a tombstone
}

// Lost returns the queues whose archived messages before a commit log offset are not served.
func (r Queues) Lost(ctx context.Context, before int64) ([]archive.LostQueue, error) {
	if before == 0 {
		return nil, nil
	}
	return archive.FindLostQueues(ctx, archive.QueueSearch{
		FS: r.Store.Files(), Root: r.Root, Before: before, LogEnd: r.Store.Marks().Appended, Tombstones: r.Topics.Removed(), Source: r.Source,
		NowMs: r.Clock.Now().UnixMilli(), LogHead: r.logHead,
		QueueEnd: func(topic string, id int32) int64 {
			_, end, _ := r.Store.QueueRangeWithUnconfirmed(topic, id)
			return end
		},
	})
}

func (r Queues) logHead(phyOffset int64) ([]byte, error) {
	record, err := r.Store.RawRecord(phyOffset)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return record[:message.PeekBytes], nil
}

// candidates returns the lost queues, without those that Java has just deleted.
func (r Queues) candidates(ctx context.Context) ([]archive.LostQueue, error) {
	before := r.Store.Marks().Min
	if r.Store.QueueState() != archive.QueuesFromJava || r.WithDeleted {
		return r.Lost(ctx, before)
	}
	truncated, err := r.Store.TruncatedQueues()
	if err != nil || len(truncated) == 0 {
		return nil, err
	}
	lost, err := r.Lost(ctx, before)
	return slices.DeleteFunc(lost, func(q archive.LostQueue) bool { return !slices.Contains(truncated[q.Topic], q.ID) }), err
}

// Restore makes the lost queues that are empty continue after their archived messages.
func (r Queues) Restore(ctx context.Context) (restored []archive.LostQueue, err error) {
	lost, err := r.candidates(ctx)
	if err != nil {
		return nil, err
	}
	ends := offsetTable{}
	for _, q := range lost {
		_, exists := r.Topics.Get(q.Topic)
		first, end, _ := r.Store.QueueRangeWithUnconfirmed(q.Topic, q.ID)
		if first == end && (exists || r.TopicsLost) && (!q.Deleted || r.WithDeleted) {
			ends.set(q.Topic, q.ID, q.End)
			restored = append(restored, q)
		}
	}
	return restored, r.Store.ExtendQueues(ends)
}
