// SPDX-License-Identifier: Apache-2.0

// deleted.go: gives the topics that Java has deleted a tombstone, so that a later rebuild of the consume queues omits
// them. Java keeps no record of a deletion.

package convert

import (
	"fmt"
	"slices"

	"rocketd/protocol/message"
)

const (
	maxSearchedBytes   = 4 << 30 // limits the time that the search adds to the first start
	dledgerHeaderBytes = 48
)

// findLostDeletions finds the topics whose queues are left after a kill. If a topic that is in use is missing from the
// table, it finds none: some versions of Java do not store the topics that a slave fetches.
func (r *queueReader) findLostDeletions() error {
	for q := range r.firstAfter {
		r.checkDeleted(q, -1)
	}
	if r.metadata == nil || !r.crashed {
		return nil
	}
	err := r.eachQueue(func(q queueID, end, lastPhy int64) error {
		if end > 0 && !r.onlyLight {
			r.checkDeleted(q, lastPhy)
		}
		return nil
	})
	if m := r.metadata; len(r.unlisted) > 0 {
		for topic := range m.topics.Removed {
			r.unlisted[topic] = true
		}
		clear(m.topics.Removed)
		m.allTopics = false
	}
	return err
}

// checkDeleted reports whether a queue is left from a topic whose deletion the database has lost in a kill. It records
// that deletion, so that the Broker also drops the queues that recovery rebuilds.
func (r *queueReader) checkDeleted(q queueID, lastPhy int64) bool {
	topic, lite := message.LiteParent(q.topic)
	if !lite {
		topic = q.topic
	}
	m := r.metadata
	if m == nil || m.topics.Table[topic] != nil || isInternal(topic) || q.isLight() && !lite {
		return false
	}
	// Java may have run as a slave that had yet to fetch the topic. A deletion removes the consumer offsets, and changes
	// the table's version after the last message of every queue.
	lastMs := r.newestMs[topic]
	if v := new(message.View); lastMs == 0 && r.log.Record(lastPhy, v) == nil {
		lastMs = v.StoreTimestampMs
	}
	if r.crashed && r.FixedMaster && m.allTopics && !r.unlisted[topic] && !r.hasOffsets[topic] && lastMs < m.topics.Version.TimestampMs {
		m.topics.Removed[topic] = r.logEnd
		return true
	}
	r.unlisted[topic] = true
	return false
}

// logFileBytes returns the size of the existing commit log files, which overrides the configured one.
func (r *queueReader) logFileBytes() int64 {
	for _, dir := range r.Store.LogPaths() {
		if info, err := r.FS.Stat(fmt.Sprintf("%s/%020d", dir, r.log.LastFile())); err == nil && info.Size > 0 {
			return info.Size
		}
	}
	return r.Store.CommitLogFileSize
}

// fileUsage describes the records of a commit log file that have a consume queue entry.
type fileUsage struct {
	records, bytes int64
	end            int64 // of the last one, within the file
}

func (r *queueReader) noteEntry(e entry) {
	at := e.phyOffset - r.log.Min()
	u := &r.usage[at/r.fileBytes]
	u.records, u.bytes, u.end = u.records+1, u.bytes+int64(e.size), max(u.end, at%r.fileBytes+int64(e.size))
}

// findDeletedTopics reads the newest commit log files that have records without an entry.
func (r *queueReader) findDeletedTopics() error {
	if r.metadata == nil || r.onlyLight || r.DryRunBytes > 0 {
		return nil
	}
	var header, searched int64
	if r.Store.DLedger {
		header = dledgerHeaderBytes
	}
	v, records := new(message.View), 0
	for i, u := range slices.Backward(r.usage) {
		at := r.log.Min() + int64(i)*r.fileBytes
		end := min(at+r.fileBytes, r.covered)
		if u.bytes+u.records*header == u.end {
			at += u.end
		}
		for at += header; at < end && r.log.Record(at, v) == nil; at += int64(v.Size) + header {
			if searched += int64(v.Size); searched > maxSearchedBytes {
				r.warn("the commit log below offset %d was not searched for deleted topics; until it expires, `rocketd store repair` can bring back their messages", end)
				return nil
			}
			if topic := string(v.Topic); r.isDeleted(topic) {
				removed := r.metadata.topics.Removed
				removed[topic] = max(removed[topic], at+int64(v.Size))
			}
			records++
			if err := r.progress("commit log records", records); err != nil {
				return err
			}
		}
	}
	return nil
}

// isDeleted reports whether a topic has neither a configuration nor queues. Missing entries alone do not prove a
// deletion: the database also lacks those from before Java was switched to RocksDB.
func (r *queueReader) isDeleted(topic string) bool {
	m := r.metadata
	return m.topics.Table[topic] == nil && !r.unlisted[topic] && (m.allTopics || !r.hasOffsets[topic]) &&
		!isInternal(topic) && !(queueID{topic: topic}).isLight()
}
