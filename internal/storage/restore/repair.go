// SPDX-License-Identifier: Apache-2.0

// repair.go: restores lost consume queues from the archive's catalog, at startup and in `rocketd store repair`.

package restore

import (
	"fmt"
	"path"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/meta"
	"rocketd/internal/storage/archive"
	"rocketd/store"
	"rocketd/table"
)

// RepairQueues runs LostQueues. It must precede meta.RepairTables, which lowers consumer offsets to the ends of the queues.
func RepairQueues(dir store.RepairDir) error {
	dir.AfterRecovery(func(s *store.Store) error {
		topics := meta.NewTopics(&table.File{Path: path.Join(dir.Root, "config", kindTopics+".json"), FS: dir.FS, Clock: clockwork.NewRealClock()})
		if !archive.HasCatalog(dir.FS, dir.Root) {
			return nil
		}
		if err := topics.Load(); err != nil {
			return err
		}
		return LostQueues(s, dir.Root, topics, 0, func(q archive.QueueSummary) {
			file := path.Join(dir.Root, "consumequeue", q.Topic, fmt.Sprint(q.ID))
			dir.Say(store.Finding{File: file, Offset: -1, Text: fmt.Sprintf("continues at offset %d, after its archived messages", q.End)})
		})
	})
	return nil
}

// LostQueues restores the lost consume queues whose messages are all in the archive. They would otherwise start again at 0,
// which hides these messages. It leaves out queues whose records precede the commit log offset from. It reads the whole
// catalog, so the archive must not be running.
func LostQueues(s *store.Store, root string, topics *meta.Topics, from int64, report func(archive.QueueSummary)) error {
	queues, err := archive.CatalogQueues(s.Files(), root, topics.Removed(), s.Marks().Min)
	if err != nil {
		return err
	}
	ends := offsetTable{}
	for _, q := range queues {
		_, exists := topics.Get(q.Topic)
		first, end, _ := s.QueueRangeWithUnconfirmed(q.Topic, q.ID)
		if exists && q.LastPhy >= from && first == end && end < q.End { // after a crash during ExtendQueues, end can be above 0
			ends.set(q.Topic, q.ID, q.End)
			report(q)
		}
	}
	return s.ExtendQueues(ends)
}
