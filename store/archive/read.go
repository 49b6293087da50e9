// SPDX-License-Identifier: Apache-2.0

// read.go: serves archived messages by queue offset, by time and by commit log offset. A result says that messages do not exist
// only if the catalog is complete. Otherwise it is ErrUnavailable, because a consumer would skip them for good.

package archive

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"sort"

	"rocketd/internal/base/run"
	"rocketd/protocol/message"
)

// blocksAhead is how many blocks are fetched ahead of a consumer, which hides the latency of S3.
const blocksAhead = 4

// Chunk is the rest of a block or of its piece, or a gap.
type Chunk struct {
	Records []byte // consecutive records, which stay valid; empty for a gap
	End     int64  // the queue offset after them
	// InObject is set if an object covers the requested offset. If Records lacks it, its record was damaged in the commit log.
	InObject bool

	block *part    // nil unless it is in memory
	ends  *partKey // the block whose end the chunk reaches, if any
}

// has is catalog.has, except that a replica without its master's objects knows neither them nor their topics. Nor do the current
// settings show the topics of objects that were written under other Times.
func (a *Archive) has(q Queue) (spans, complete, trusted bool) {
	spans, complete, trusted = a.catalog.has(q)
	id := a.identity.get()
	hasObjects := !id.awaitsObjects()
	return spans, complete && hasObjects, trusted && hasObjects && !id.AllTopics
}

// inspect calls read with a queue's spans, and returns an error if the queue may have others.
func (a *Archive) inspect(q Queue, read func(spans spanList)) (incomplete error) {
	if q.First == 0 {
		return nil
	}
	hasSpans, complete, trusted := a.has(q)
	if !hasSpans && complete {
		return nil
	}
	p := a.deps.Policy(q.Topic)
	if hasSpans {
		a.catalog.view(q, p.DeletedAt, read)
		if err := a.catalog.pages.err(); err != nil {
			return unavailable("%w", err)
		}
	}
	if complete || p.Excluded || trusted && !hasSpans && !p.archives() {
		return nil
	}
	return a.whyIncomplete()
}

func (a *Archive) whyIncomplete() error {
	if _, err := a.health.failure(); err != nil {
		return unavailable("%w", err)
	} else if a.AwaitsObjects() {
		return unavailable("%w", errAwaitsObjects)
	} else if a.catalog.isListed() {
		return unavailable("an object is missing or unreadable; see the Broker's log")
	} else if a.catalog.hasForeign() {
		return unavailable("nothing proves yet that its objects are this store's; check archiveUrl, and upgrade the master")
	}
	return unavailable("its objects are being listed")
}

// First returns a queue's lowest offset, without the objects whose messages were all stored before sinceMs. It returns 0 while
// that is unknown. It does no I/O.
func (a *Archive) First(q Queue, sinceMs int64) int64 {
	first := q.First
	if a.inspect(q, func(spans spanList) {
		if i := firstReaching(spans, sinceMs); i < spans.len() {
			first = spans.at(i).first
		}
	}) != nil {
		return 0
	}
	return first
}

// firstReaching returns the first span with a message that was stored at or after a time.
func firstReaching(spans spanList, sinceMs int64) int {
	i := spans.search(func(s *span) bool { return s.lastMs >= sinceMs })
	for j, earlier := range spans.overlapping(i - 1) {
		if earlier.lastMs >= sinceMs {
			return firstReaching(spans.prefix(j+1), sinceMs)
		}
	}
	return i
}

// Retained returns the lowest offset of a queue that the commit log or the archive has, even if it has expired.
func (a *Archive) Retained(topic string, id int32) int64 { return a.First(a.log.Queue(topic, id), 0) }

// LocalFirst returns the lowest offset of a queue that the commit log has.
func (a *Archive) LocalFirst(topic string, id int32) int64 { return a.log.Queue(topic, id).First }

// Known reports whether First returns the real offsets.
func (a *Archive) Known() bool {
	if !a.InUse() {
		return true
	}
	_, complete, _ := a.has(Queue{LogStart: a.log.Bounds().Start})
	return complete
}

// Start returns a commit log offset that no archived record precedes. The tombstones after it are still needed.
func (a *Archive) Start() int64 {
	c := &a.catalog
	c.mu.RLock()
	defer c.mu.RUnlock()
	switch {
	case !c.listed || c.unreadable > 0:
		return 0
	case len(c.ordered) == 0:
		return math.MaxInt64
	}
	return max(c.ordered[0].name.lastPhy-maxFileBytes, 0)
}

// StoreTime returns the store time at an offset without I/O. It is exact for the first and last message of a queue in each object,
// and interpolated between them.
func (a *Archive) StoreTime(q Queue, offset int64) (storeMs int64, ok bool) {
	_ = a.inspect(q, func(spans spanList) {
		if s, _ := spanAt(spans, offset); s.object != nil {
			storeMs, ok = s.firstMs+int64(float64(offset-s.first)/float64(max(s.count-1, 1))*float64(s.lastMs-s.firstMs)), true
		}
	})
	return storeMs, ok
}

// find returns the object that has an offset. If there is none, next is where the gap ends.
func (a *Archive) find(q Queue, offset int64) (o *object, next int64, err error) {
	var s span
	next = q.First
	if err := a.inspect(q, func(spans spanList) { s, next = spanAt(spans, offset) }); s.object == nil && err != nil {
		return nil, 0, err
	}
	return s.object, min(next, q.First), nil
}

// Read returns the messages from an offset below q.First on, for a consumer that will continue with the following ones.
func (a *Archive) Read(q Queue, offset int64) (Chunk, error) {
	chunk, err := a.read(q, offset)
	if chunk.block != nil && a.cache.firstRead(chunk.block) && chunk.End < q.First {
		run.Spawn("archive.readahead", func() { a.readAhead(q, chunk.End) })
	}
	return chunk, err
}

// Drain fails the reads that wait for an object, until resume is called, so that a slow archive does not delay a change of the
// Broker's role.
func (a *Archive) Drain() (resume func()) { return a.cache.drain() }

// Finished says that a consumer has read all of a chunk.
func (a *Archive) Finished(c Chunk) {
	if c.ends != nil {
		a.cache.finish(*c.ends)
	}
}

func (a *Archive) read(q Queue, offset int64) (Chunk, error) {
	o, next, err := a.find(q, offset)
	if o == nil {
		return Chunk{End: next}, err
	}
	x, i, err := a.locate(o, q, offset)
	if err != nil {
		return Chunk{}, err
	}
	r, chunk, err := a.recordsOf(o, x, i, func(p piece) bool { return p.end > offset })
	if err != nil {
		return Chunk{}, err
	}
	chunk.InObject = true
	if at := sort.Search(len(r.starts), func(i int) bool { return message.RecordQueueOffset(r.at(i)) >= offset }); at < len(r.starts) {
		chunk.Records = r.data[r.starts[at]:]
	}
	return chunk, nil
}

// recordsOf returns a block, or only its wanted piece if it is in the disk cache. The Chunk has no records yet.
func (a *Archive) recordsOf(o *object, x *index, i int, wanted func(piece) bool) (*records, Chunk, error) {
	key := partKey{o, i}
	r, isLast := a.cache.disk.read(key, wanted)
	if r != nil && isLast {
		return r, Chunk{End: x.blocks[i].end, ends: &key}, nil
	} else if r != nil {
		return r, Chunk{End: message.RecordQueueOffset(r.at(len(r.starts)-1)) + 1}, nil
	}
	p, err := a.get(key, a.blockFetch(o, x, i))
	if err != nil {
		return nil, Chunk{}, err
	}
	return p.value.(*records), Chunk{End: x.blocks[i].end, block: p, ends: &key}, nil
}

func (a *Archive) readAhead(q Queue, offset int64) {
	for range blocksAhead {
		o, _, _ := a.find(q, offset)
		if o == nil || !a.cache.hasRoomAhead() {
			return
		}
		x, i, err := a.locate(o, q, offset)
		if err != nil {
			return
		}
		a.cache.start(partKey{o, i}, a.blockFetch(o, x, i))
		offset = x.blocks[i].end
	}
}

// locate returns the block of an object that has an offset. Blocks are sorted by queue and offset.
func (a *Archive) locate(o *object, q Queue, offset int64) (*index, int, error) {
	x, err := a.indexOf(o)
	if err != nil {
		return nil, 0, err
	}
	i := sort.Search(len(x.blocks), func(i int) bool {
		b := &x.blocks[i]
		return b.topic > q.Topic || b.topic == q.Topic && (b.id > q.ID || b.id == q.ID && b.end > offset)
	})
	if i == len(x.blocks) || x.blocks[i].queueKey != (queueKey{q.Topic, q.ID}) || x.blocks[i].first > offset {
		return nil, 0, unavailable("%s does not match %s; stop the Broker and delete that file", o.name, catalogFile)
	}
	return x, i, nil
}

// RecordAt returns the record at a queue offset, or nil if the archive has none. The result must not be modified.
func (a *Archive) RecordAt(topic string, id int32, offset int64) ([]byte, error) {
	q := a.log.Queue(topic, id)
	if offset >= q.First {
		return nil, nil
	}
	chunk, err := a.read(q, offset)
	if len(chunk.Records) == 0 || message.RecordQueueOffset(chunk.Records) != offset {
		return nil, err
	}
	return chunk.Records[:message.RecordSize(chunk.Records)], nil
}

// OffsetByTime returns the offset after the last message that was stored before sinceMs, or -1 if the archive has no such message.
func (a *Archive) OffsetByTime(q Queue, sinceMs int64) (int64, error) {
	var s span
	before := int64(-1)
	if err := a.inspect(q, func(spans spanList) {
		i := firstReaching(spans, sinceMs)
		for _, earlier := range spans.overlapping(i - 1) {
			before = max(before, earlier.end())
		}
		if i < spans.len() {
			s = *spans.at(i)
		}
	}); err != nil {
		return 0, err
	}
	if s.object == nil || s.firstMs >= sinceMs {
		return before, nil
	}
	x, i, err := a.locate(s.object, q, s.first)
	if err != nil {
		return 0, err
	}
	for x.blocks[i].lastMs < sinceMs && x.blocks[i].end < s.end() {
		i++
	}
	p, err := a.get(partKey{s.object, i}, a.blockFetch(s.object, x, i))
	if err != nil {
		return 0, err
	}
	r := p.value.(*records)
	before = x.blocks[i].first
	for at := 0; at < len(r.starts) && message.RecordStoreTimestamp(r.at(at)) < sinceMs; at++ { // store times can step back
		before = message.RecordQueueOffset(r.at(at)) + 1
	}
	return before, nil
}

// Record returns the record at an offset before the commit log, or nil if the archive has none. The result must not be modified.
func (a *Archive) Record(phyOffset int64) (rec []byte, failed error) {
	for _, o := range a.catalog.around(phyOffset) {
		rec, err := a.recordIn(o, phyOffset)
		if rec == nil {
			failed = errors.Join(failed, err)
			continue
		}
		topic, id := string(message.RecordTopic(rec)), message.RecordQueueID(rec)
		var current bool // false if the topic was deleted
		_ = a.inspect(a.log.Queue(topic, id), func(spans spanList) { current = spans.len() > 0 && spans.at(0).phy() <= phyOffset })
		if err := a.catalog.pages.err(); err != nil {
			return nil, unavailable("%w", err)
		} else if !current {
			return nil, nil
		}
		return rec, nil
	}
	if failed == nil && !a.Known() {
		failed = a.whyIncomplete()
	}
	return nil, failed
}

func (a *Archive) recordIn(o *object, phyOffset int64) ([]byte, error) {
	x, err := a.indexOf(o)
	if err != nil {
		return nil, err
	}
	filters, err := a.get(partKey{o, partFilters}, func(ctx context.Context) (any, int64, error) {
		filters, err := readFilters(ctx, a.objects, o.name, x)
		return filters, int64(len(filters)), a.fetched(partKey{o, partFilters}, err)
	})
	if err != nil {
		return nil, err
	}
	for i := range x.blocks {
		if b := &x.blocks[i]; phyOffset < b.firstPhy || phyOffset > b.lastPhy || !b.filterIn(filters.value.([]byte)).mayHave(phyOffset) {
			continue
		}
		r, _, err := a.recordsOf(o, x, i, func(p piece) bool { return p.lastPhy >= phyOffset })
		if err != nil {
			return nil, err
		}
		at := sort.Search(len(r.starts), func(i int) bool { return message.RecordPhyOffset(r.at(i)) >= phyOffset })
		if at < len(r.starts) && message.RecordPhyOffset(r.at(at)) == phyOffset {
			return r.at(at), nil
		}
	}
	return nil, nil
}

func (a *Archive) indexOf(o *object) (*index, error) {
	const bytesPerBlock = 128
	p, err := a.get(partKey{o, partIndex}, func(ctx context.Context) (any, int64, error) {
		x, err := readIndex(ctx, a.objects, o.name, o.size)
		if err = a.fetched(partKey{o, partIndex}, err); err != nil {
			return nil, 0, err
		}
		return x, int64(cap(x.blocks)) * bytesPerBlock, nil
	})
	if err != nil {
		return nil, err
	}
	return p.value.(*index), nil
}

func (a *Archive) blockFetch(o *object, x *index, i int) fetchFunc {
	return func(ctx context.Context) (any, int64, error) {
		b := &x.blocks[i]
		r, err := readBlock(ctx, a.objects, a.cache.decoder(), o.name, b)
		return r, b.rawSize + 4*b.records, a.fetched(partKey{o, i}, err)
	}
}

func (a *Archive) get(key partKey, fetch fetchFunc) (*part, error) {
	p, err := a.cache.get(key, fetch)
	if err != nil {
		a.health.readErrors.Add(1)
		a.health.lastReadError.Store(&readError{a.deps.Clock.Now(), err})
		return nil, unavailable("%s: %w", key.object.name, err)
	}
	return p, nil
}

// isObjectFault reports whether an error concerns one object, and not the whole archive.
func isObjectFault(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errDamaged) || errors.Is(err, ErrCold)
}

// fetched records what a fetch has shown about its object, and returns err.
func (a *Archive) fetched(key partKey, err error) error {
	a.health.reads.Add(1)
	o, wasHealthy := key.object, false
	a.catalog.update(func() {
		switch wasHealthy = o.healthy(); {
		case err == nil:
			o.missing, o.damaged = false, o.damaged && o.damagedPart != key.part
		case errors.Is(err, errDamaged), errors.Is(err, ErrCold):
			o.damaged, o.damagedPart = true, key.part
		case errors.Is(err, fs.ErrNotExist):
			o.missing = true
		}
	})
	if err == nil {
		a.health.lastReadError.Store(nil)
	} else if wasHealthy && isObjectFault(err) {
		a.deps.Log.Error().Err(err).Stringer("object", o.name).Str("archive", a.cfg.Location).
			Msg("an archive object is missing or damaged; its consumers wait until it is restored or their offsets are reset")
	}
	return err
}
