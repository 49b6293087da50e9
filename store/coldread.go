// SPDX-License-Identifier: Apache-2.0

// coldread.go: connects the commit log to store/coldread, and tells it which old records are about to be read.

package store

import (
	"cmp"
	"iter"
	"slices"

	"rocketd/internal/base/vfs"
	"rocketd/store/coldread"
)

const (
	// coldCacheShare is the part of the memory that cold reads may fill. That leaves room for the heap, and for the 40 % of
	// accessMessageInMemoryMaxRatio.
	coldCacheShare    = 4
	minColdCacheBytes = 64 << 20
)

// coldLog implements coldread.Log.
type coldLog struct {
	s      *Store
	reader *coldread.Reader
}

func newColdLog(s *Store) *coldLog {
	c := &coldLog{s: s}
	c.reader = coldread.New(c, s.deps.Clock, max(s.memory/coldCacheShare, minColdCacheBytes))
	return c
}

// each calls fn for the part of r in each segment that has a page cache.
func (c *coldLog) each(r coldread.Range, fn func(seg *segment, cache vfs.PageCache, pos, n int64)) {
	l := c.s.log
	for from, end := r.From, min(r.End, l.appended.Load()); from < end; {
		seg := l.at(from)
		if seg == nil {
			return
		}
		n := min(end, seg.base+seg.size) - from
		if cache, ok := seg.m.(vfs.PageCache); ok {
			fn(seg, cache, from-seg.base, n)
		}
		seg.unpin()
		from += n
	}
}

func (c *coldLog) Cached(r coldread.Range) bool {
	all := true
	c.each(r, func(_ *segment, cache vfs.PageCache, pos, n int64) { all = all && cache.Cached(pos, n) })
	return all
}

func (c *coldLog) StartRead(r coldread.Range) {
	c.each(r, func(_ *segment, cache vfs.PageCache, pos, n int64) { cache.StartRead(pos, n) })
}

func (c *coldLog) Load(r coldread.Range) {
	c.each(r, func(seg *segment, cache vfs.PageCache, pos, n int64) {
		c.s.log.pageIn(seg, pos, n)
		if !cache.Cached(pos, n) { // before Linux 5.14, pageIn does not wait
			_, _ = seg.file.ReadAt(make([]byte, 1), pos+n-1) // the read of the record reports any error
		}
	})
}

// Evict spares recent messages, and those that are not fsynced: after a failed fsync, only the page cache may have them.
func (c *coldLog) Evict(r coldread.Range) {
	if l := c.s.log; !c.s.InMemory(r.End) && !l.hot(r.End) && r.End <= l.flushed.Load() {
		c.each(r, func(_ *segment, cache vfs.PageCache, pos, n int64) { cache.Evict(pos, n) })
	}
}

// appendIfCold appends the range of a record, unless that is recent or cannot be a record.
func (c *coldLog) appendIfCold(records []coldread.Range, phyOffset, size int64) []coldread.Range {
	if l := c.s.log; phyOffset < 0 || size <= 0 || l.hot(phyOffset) || phyOffset%l.fileSize+size > l.fileSize {
		return records
	}
	return append(records, coldread.Range{From: phyOffset, End: phyOffset + size})
}

func (c *coldLog) pageIn(records ...coldread.Range) {
	switch {
	case len(records) == 0:
	case c.s.config().DataReadAheadEnable:
		c.reader.PageIn(records, coldread.IfDense)
	default:
		c.reader.PageIn(records, coldread.Never)
	}
}

// pageInBatch pages in as many matching records as one response can hold, and returns how many entries that covers, at
// least one. filtered has a bit for each entry to skip.
func (c *coldLog) pageInBatch(r *GetRequest, entries []cqEntry, filtered uint64) (covered int) {
	var buf [entriesPerRead]coldread.Range
	records := buf[:0]
	bytes, count := c.s.transferLimits(c.s.readable() - entries[0].phyOffset)
	count = min(count, r.MaxMsgs)
	if r.MatchRecord != nil {
		count = len(entries) // any number of records may be needed to find the matches
	}
	for i, u := range entries {
		matches := r.MatchTags == nil || isExtAddress(u.tagsCode) || r.MatchTags(u.tagsCode)
		if matches && filtered>>i&1 == 0 && !u.isBlank() {
			bytes -= int(u.size)
			if len(records) > 0 && (bytes < 0 || len(records) >= count) {
				break
			}
			records = c.appendIfCold(records, u.phyOffset, int64(u.size))
		}
		covered++
	}
	c.pageIn(records...)
	return covered
}

// pageInForArchive pages in the leading records, up to the given size. The archive reads the other queues of the segment
// next, so readahead pays.
func (c *coldLog) pageInForArchive(entries []cqEntry, bytes int) {
	var buf [entriesPerRead]coldread.Range
	records := buf[:0]
	for _, u := range entries {
		if bytes > 0 && !u.isBlank() {
			records, bytes = c.appendIfCold(records, u.phyOffset, int64(u.size)), bytes-int(u.size)
		}
	}
	if len(records) > 0 {
		c.reader.PageIn(records, coldread.Always)
	}
}

// PageIn reads old records, given by physical offset and size, into the page cache in parallel. It only speeds up the calls of
// Message that follow.
func (s *Store) PageIn(records iter.Seq2[int64, int32]) {
	var cold []coldread.Range
	for phyOffset, size := range records {
		cold = s.log.cold.appendIfCold(cold, phyOffset, int64(size))
	}
	slices.SortFunc(cold, func(a, b coldread.Range) int { return cmp.Compare(a.From, b.From) })
	s.log.cold.pageIn(cold...)
}

// PageInQueue is PageIn for the messages at ascending offsets of a queue.
func (s *Store) PageInQueue(topic string, queueID int32, offsets []int64) {
	q := s.queues.get(topic, queueID)
	if q == nil || s.log.hot(s.log.minOffset()) {
		return
	}
	s.PageIn(func(yield func(int64, int32) bool) {
		for _, offset := range offsets {
			if u, ok := q.entry(offset); !ok || u.isBlank() || s.log.hot(u.phyOffset) || !yield(u.phyOffset, u.size) {
				return
			}
		}
	})
}
