// SPDX-License-Identifier: Apache-2.0

// get.go: the read path. It reads consume queue entries, filters them by tag code, and returns their records as
// zero-copy slices of the mapped commit log. Java: DefaultMessageStore.getMessage.

package store

import (
	"errors"
	"strings"
	"sync"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// GetStatus is the outcome of a Get.
type GetStatus int

const (
	Found GetStatus = iota
	NoMatchedMessage
	MessageWasRemoving
	OffsetFoundNull
	OffsetOverflowBadly
	OffsetOverflowOne
	OffsetTooSmall
	NoMatchedLogicQueue
	NoMessageInQueue
)

var getStatusNames = [...]string{
	"FOUND", "NO_MATCHED_MESSAGE", "MESSAGE_WAS_REMOVING", "OFFSET_FOUND_NULL", "OFFSET_OVERFLOW_BADLY",
	"OFFSET_OVERFLOW_ONE", "OFFSET_TOO_SMALL", "NO_MATCHED_LOGIC_QUEUE", "NO_MESSAGE_IN_QUEUE",
}

// String returns Java's name of the status, which is the remark of a pull response.
func (s GetStatus) String() string { return getStatusNames[s] }

// GetRequest selects messages of one consume queue.
type GetRequest struct {
	Topic       string
	QueueID     int32
	Offset      int64
	MaxMsgs     int
	MaxBytes    int                       // size limit of the result; 0 means that only the store's limits apply
	MatchTags   func(tagsCode int64) bool // filter on the tags code; nil matches all; may be called twice for an entry
	MatchExt    func(ext *ExtUnit) bool   // filter on an entry's extension, if it has one; nil matches all
	MatchRecord func(rec []byte) bool     // filter on the encoded message; nil matches all; must not retain rec
	NoWait      bool                      // return a *Healing error instead of waiting for a repair
	NoScan      bool                      // return ErrSuspect instead of scanning the commit log for the extent of damage
	Bounded     bool                      // read as if the queue ended at End
	End         int64
}

// stopsAt reports whether the read may not reach an offset.
func (r *GetRequest) stopsAt(offset int64) bool { return r.Bounded && offset >= r.End }

const (
	maxGetBytes    = 128 << 20
	minGetBytes    = 100
	entriesPerRead = 64 // consume queue entries read at a time
)

// Batch is the result of a Get. Its buffers are slices of the mapped commit log and are valid until Release, which must
// be called exactly once, even for an empty batch.
type Batch struct {
	Status                           GetStatus
	NextOffset, MinOffset, MaxOffset int64
	Count                            int
	Bytes                            int
	LastPhyOffset                    int64 // commit log offset in the last consume queue entry that was scanned
	Lost                             int64 // scanned offsets in a gap between the objects of the archive
	Unreadable                       int64 // damaged or lost records that were skipped; they are consecutive, from the requested offset on

	// unqueued is that of the damage list before the queue was read. A later value would not explain a missing entry.
	unqueued *Healing

	buffers   [][]byte
	pins      []*segment
	end       int64 // commit log offset at which the last buffer ends
	firstBufs [4][]byte
	firstPin  [1]*segment
}

// Buffers returns the records in order. Records that are adjacent in the commit log share one slice.
func (b *Batch) Buffers() [][]byte { return b.buffers }

// AppendTo appends a copy of the records to buf. On an I/O error it returns buf unchanged.
func (b *Batch) AppendTo(buf []byte) ([]byte, error) {
	all := buf
	err := vfs.Guard(func() error {
		for _, part := range b.buffers {
			all = append(all, part...)
		}
		return nil
	})
	if err != nil {
		return buf, err
	}
	return all, nil
}

// Each calls fn for each record in order; fn must not retain it. It returns an error if a record is unreadable.
func (b *Batch) Each(fn func(rec []byte)) error {
	return vfs.Guard(func() error {
		for _, part := range b.buffers {
			for len(part) > 0 {
				size := message.RecordSize(part)
				fn(part[:size])
				part = part[size:]
			}
		}
		return nil
	})
}

// Release unpins the mapped files.
func (b *Batch) Release() {
	for _, s := range b.pins {
		s.unpin()
	}
	b.buffers, b.pins = nil, nil
}

// add appends a record, extending the last buffer if the record directly follows it in the commit log.
func (b *Batch) add(rec []byte, seg *segment, phyOffset int64) {
	if n := len(b.buffers); n > 0 && b.end == phyOffset && b.pins[len(b.pins)-1] == seg {
		last := b.buffers[n-1]
		start := phyOffset - seg.base - int64(len(last))
		b.buffers[n-1] = seg.data()[start : start+int64(len(last)+len(rec))]
	} else {
		b.buffers = append(b.buffers, rec)
	}
	b.end = phyOffset + int64(len(rec))
	b.Count++
	b.Bytes += len(rec)
}

// slice returns n mapped bytes of the commit log at phyOffset, and their segment, which stays pinned until Release.
func (b *Batch) slice(l *commitLog, phyOffset, n int64) ([]byte, *segment) {
	if n <= 0 || phyOffset < 0 || phyOffset+n > l.appended.Load() {
		return nil, nil
	}
	seg := b.pinned(l, phyOffset)
	if seg == nil || phyOffset+n > seg.base+seg.size {
		return nil, nil
	}
	pos := phyOffset - seg.base
	return seg.data()[pos : pos+n : pos+n], seg
}

// pinned returns the segment that contains phyOffset, pinned until Release, or nil if there is none.
func (b *Batch) pinned(l *commitLog, phyOffset int64) *segment {
	if k := len(b.pins); k > 0 {
		if seg := b.pins[k-1]; phyOffset >= seg.base && phyOffset < seg.base+seg.size {
			return seg
		}
	}
	seg := l.at(phyOffset)
	if seg != nil {
		b.pins = append(b.pins, seg)
	}
	return seg
}

// prefetchAhead is how many records ahead the CPU prefetch runs.
const prefetchAhead = 4

// prefetch loads the parts of a record that addRecord compares into the CPU cache: the header, and the topic, which
// precedes the properties. This halves the memory stall and saves 6 % of a pull of 32 messages of 1 KiB.
func (b *Batch) prefetch(u cqEntry) {
	const line, tail = 64, 256
	seg := b.pins[len(b.pins)-1]
	from := u.phyOffset - seg.base
	end := from + int64(u.size)
	if from < 0 || from >= seg.size || end > seg.size || end <= from+line {
		return
	}
	data := seg.data()
	vfs.Prefetch(&data[from])
	vfs.Prefetch(&data[from+line])
	for at := end - 1; at >= max(end-tail, from); at -= line {
		vfs.Prefetch(&data[at])
	}
}

// getScratch is a pooled buffer for the consume queue entries of one read.
type getScratch struct {
	entries [entriesPerRead]cqEntry
	raw     [entriesPerRead * cqEntryBytes]byte
}

var getScratches = sync.Pool{New: func() any { return new(getScratch) }}

// Get returns messages of a consume queue, starting at r.Offset. Expected outcomes are reported in Batch.Status; an
// error means that the store cannot be read.
func (s *Store) Get(r GetRequest) (*Batch, error) {
	for tries := 0; ; tries++ {
		b, err := s.get(&r)
		switch {
		case err == nil:
			return b, nil
		case (errors.Is(err, errHealed) || errors.Is(err, errTrimmed)) && tries < 10:
		case r.NoWait:
			return nil, err
		default:
			if err := s.awaitHealed(err); err != nil {
				return nil, err
			}
		}
	}
}

func (s *Store) get(r *GetRequest) (*Batch, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	b := &Batch{NextOffset: r.Offset, unqueued: s.damage.unqueued.Load()}
	b.buffers, b.pins = b.firstBufs[:0], b.firstPin[:0]
	q := s.queues.get(r.Topic, r.QueueID)
	if q == nil {
		if b.unqueued != nil && r.Offset > 0 {
			return nil, b.unqueued
		}
		b.Status, b.NextOffset = NoMatchedLogicQueue, s.corrected(r.Offset, 0)
		s.gets.miss.Add(1)
		return b, nil
	}
	in := s.reachOf(q)
	b.MinOffset, b.MaxOffset = in.first, s.visibleEnd(q)
	if b.unqueued != nil && (r.Offset < b.MinOffset || r.Offset > q.end.Load()) {
		return nil, b.unqueued // the offset may be valid once the repaired records are in their queues
	}
	switch {
	case r.Offset > b.MaxOffset && r.Offset <= q.end.Load(): // valid but unconfirmed; the consumer may come from a slave
		b.Status = OffsetOverflowOne
	case b.MaxOffset == 0:
		b.Status, b.NextOffset = NoMessageInQueue, s.corrected(r.Offset, 0)
	case r.Offset < b.MinOffset && in.first > in.local.First: // expired, on a slave's master too
		b.Status, b.NextOffset = OffsetTooSmall, b.MinOffset
	case r.Offset < b.MinOffset:
		b.Status, b.NextOffset = OffsetTooSmall, s.corrected(r.Offset, b.MinOffset)
	case r.Offset == b.MaxOffset:
		b.Status = OffsetOverflowOne
	case r.Offset > b.MaxOffset:
		b.Status, b.NextOffset = OffsetOverflowBadly, s.corrected(r.Offset, b.MaxOffset)
	case r.stopsAt(r.Offset):
		b.Status = OffsetOverflowOne
	case r.Offset < in.local.First:
		if err := vfs.Guard(func() error { return s.collectArchived(in, r, b) }); err != nil {
			return nil, err
		}
	default:
		err := vfs.Guard(func() error { return s.collect(q, r, b) })
		if s.deps.Archive.InUse() && s.log.minOffset() != in.local.LogStart {
			err = errTrimmed
		}
		if errors.Is(err, vfs.ErrFault) && b.Count > 0 {
			err = nil // return the records before the unreadable one
		}
		if err != nil {
			b.Release()
			return nil, err
		}
	}
	if b.Status == Found {
		s.gets.found.Add(1)
		s.gets.messages.Add(int64(b.Count))
	} else {
		s.gets.miss.Add(1)
	}
	return b, nil
}

// corrected returns the next offset for a consumer whose offset is out of range. A slave may lag behind, so it leaves
// the requested offset unchanged unless offsetCheckInSlave is set.
func (s *Store) corrected(requested, next int64) int64 {
	if s.config().BrokerRole == Slave && !s.config().OffsetCheckInSlave {
		return requested
	}
	return next
}

// collect scans consume queue entries and fills b. Like Java it scans a bounded number of entries, and stops before a
// record that would exceed a limit, but always returns the first match.
func (s *Store) collect(q *queue, r *GetRequest, b *Batch) error {
	b.Status = NoMatchedMessage
	maxBytes := maxGetBytes
	if r.MaxBytes > 0 {
		maxBytes = min(max(r.MaxBytes, minGetBytes), maxGetBytes)
	}
	scan := int64((max(s.config().MaxFilterMessageSize, r.MaxMsgs*cqEntryBytes) + cqEntryBytes - 1) / cqEntryBytes)
	stop := min(b.MaxOffset, r.Offset+scan)
	if r.stopsAt(stop) {
		stop = r.End
	}
	logEnd := s.readable()
	skipBelow := int64(-1) // entries below this commit log offset point to deleted segments

	scratch := getScratches.Get().(*getScratch)
	defer getScratches.Put(scratch)
	for offset := r.Offset; offset < stop; {
		n, filtered, err := q.readMatching(offset, scratch.entries[:min(entriesPerRead, stop-offset)], scratch.raw[:], entryFilter{r.MatchExt, r.MatchTags != nil})
		if err != nil {
			return err
		}
		if n == 0 {
			if b.Count == 0 && offset == r.Offset {
				b.Status = OffsetFoundNull
				perFile := q.files.size / cqEntryBytes
				b.NextOffset = s.corrected(r.Offset, (offset/perFile+1)*perFile)
			}
			return nil
		}
		pagedIn := 0 // the records of so many entries are in the page cache
		for i, u := range scratch.entries[:n] {
			if i+prefetchAhead < n && b.Count > 0 && b.Count+prefetchAhead < r.MaxMsgs {
				b.prefetch(scratch.entries[i+prefetchAhead])
			}
			correct := u.valid() && (u.isBlank() || u.phyOffset+int64(u.size) <= s.log.appended.Load())
			if correct && (u.phyOffset+int64(u.size) > logEnd && !u.isBlank() || s.batchFull(b, r, u, maxBytes, logEnd)) {
				return nil
			}
			if correct && i >= pagedIn && !s.log.hot(u.phyOffset) {
				pagedIn = i + s.log.cold.pageInBatch(r, scratch.entries[i:n], filtered>>i)
			}
			back := u.phyOffset < b.LastPhyOffset && !u.isBlank() // a queue's physical offsets must ascend
			found := entryHandled
			if !correct {
				found = entryCorrupt
			} else if s.defiesFilters(u, filtered>>i&1 != 0) {
				found = recordDamaged
			} else if back || (u.phyOffset >= skipBelow && filtered>>i&1 == 0) {
				skipBelow, found = s.addRecord(q, r, b, u, skipBelow, back)
			}
			if found != entryHandled || u.isBlank() {
				if stop, err := s.passDamage(q, r, b, u, found); stop {
					return err
				}
			}
			b.LastPhyOffset = u.phyOffset
			offset++
			b.NextOffset = offset
		}
	}
	return nil
}

// entryResult is what addRecord has found at a consume queue entry.
type entryResult int

const (
	entryHandled  entryResult = iota // the record was added, filtered out, or deleted by retention
	entryCorrupt                     // the entry does not point to its record
	recordDamaged                    // the entry is correct, but the record is damaged
)

// addRecord adds the record of entry u to b if it matches the filters and is intact. If the record's segment was deleted, it
// returns the end of that segment as the new skipBelow. If the entry points backwards in the commit log (back), its tag code is
// not trusted either.
func (s *Store) addRecord(q *queue, r *GetRequest, b *Batch, u cqEntry, skipBelow int64, back bool) (int64, entryResult) {
	lost := isExtAddress(u.tagsCode) // the tag code is lost or doubted; use the record's tags
	filtered := r.MatchTags != nil && !lost && !r.MatchTags(u.tagsCode)
	if filtered && !back {
		if b.Count == 0 {
			b.Status = NoMatchedMessage
		}
		return skipBelow, entryHandled
	}
	rec, seg := b.slice(s.log, u.phyOffset, int64(u.size))
	if seg == nil {
		if b.Count == 0 {
			b.Status = MessageWasRemoving
		}
		if u.isBlank() {
			return skipBelow, entryHandled
		}
		if back || !s.isCorrect(q, b.NextOffset, u) {
			return skipBelow, entryCorrupt
		}
		return u.phyOffset - u.phyOffset%s.log.fileSize + s.log.fileSize, entryHandled
	}
	if !recordOf(rec, r.Topic, r.QueueID, b.NextOffset, u.phyOffset) {
		return skipBelow, entryCorrupt
	}
	var v message.View
	if s.verifyHeaderIn(seg, u.phyOffset, rec, &v) != nil || v.Placeholder() { // before a filter relies on the properties
		return skipBelow, recordDamaged
	}
	if filtered || r.MatchRecord != nil && !r.MatchRecord(rec) || lost && r.MatchTags != nil && !r.MatchTags(tagsCodeOf(message.RecordProperties(rec))) {
		if b.Count == 0 {
			b.Status = NoMatchedMessage
		}
		return skipBelow, entryHandled
	}
	if v.VerifyBody() != nil {
		return skipBelow, recordDamaged
	}
	vfs.Touch(rec)
	b.add(rec, seg, u.phyOffset)
	b.Status = Found
	return -1, entryHandled
}

// recordOf reports whether rec is the record that belongs at the given queue offset. Entries of light message queues
// point to records of other queues, so their topic and queue are not compared.
func recordOf(rec []byte, topic string, queueID int32, queueOffset, phyOffset int64) bool {
	if len(rec) < message.MinRecordBytes || int(message.RecordSize(rec)) != len(rec) || message.RecordPhyOffset(rec) != phyOffset {
		return false
	}
	if magic := message.RecordMagic(rec); magic != message.MagicV1 && magic != message.MagicV2 {
		return false
	}
	if strings.HasPrefix(topic, message.LMQPrefix) {
		return true
	}
	return message.RecordQueueID(rec) == queueID && message.RecordQueueOffset(rec) == queueOffset && string(message.RecordTopic(rec)) == topic
}

// tagsCodeOf returns the tag code of a record with these properties.
func tagsCodeOf(properties []byte) int64 {
	tags, _ := message.Property(unsafeString(properties), message.PropTags)
	return message.TagsCode(tags)
}

var (
	errCorruptEntry = errors.New("the consume queue entry does not point to its record")
	errHealed       = errors.New("the consume queue entry has been repaired")
)

// onCorruptEntry starts a rebuild of a consume queue that has a corrupt entry at offset. It always returns an error:
// errHealed if the entry is correct by now and the read should be retried.
func (s *Store) onCorruptEntry(q *queue, offset int64) error {
	if err := s.heal(q, offset); err != nil {
		return err
	}
	return errHealed
}

func (s *Store) batchFull(b *Batch, r *GetRequest, u cqEntry, maxBytes int, logEnd int64) bool {
	if b.Count == 0 {
		return false
	}
	bytes, count := s.transferLimits(logEnd - u.phyOffset)
	total := b.Bytes + int(u.size)
	return b.Count >= r.MaxMsgs || b.Count >= count || total > bytes || total > maxBytes
}

// transferLimits returns the limits of a batch whose records lie behindBytes before the end of the commit log.
func (s *Store) transferLimits(behindBytes int64) (bytes, count int) {
	cfg := s.config()
	if behindBytes > s.inMemory() {
		return cfg.MaxTransferBytesOnMessageInDisk, cfg.MaxTransferCountOnMessageInDisk
	}
	return cfg.MaxTransferBytesOnMessageInMemory, cfg.MaxTransferCountOnMessageInMemory
}

// MatchRecord returns fn's result for the record at a physical offset taken from a consume queue entry or an Arrival,
// false if the record is deleted or cannot be read, and true if its header or properties are damaged. fn must not retain the record.
func (s *Store) MatchRecord(phyOffset int64, fn func(rec []byte) bool) (matches bool) {
	err := vfs.Guard(func() error {
		head, seg := s.log.slice(phyOffset, message.MinRecordBytes)
		if seg == nil {
			return nil
		}
		defer seg.unpin()
		rec, same := s.log.slice(phyOffset, int64(message.RecordSize(head)))
		if same == nil {
			return nil
		}
		defer same.unpin()
		matches = s.verifyHeaderIn(seg, phyOffset, rec, new(message.View)) != nil || fn(rec)
		return nil
	})
	return matches && err == nil
}

// Record returns a copy of the record at a physical offset, ErrNotFound if no record starts there, a *Healing or a *DamagedError. The
// offset must come from a consume queue, the index or a Receipt; use VerifiedRecord for offsets sent by clients.
func (s *Store) Record(phyOffset int64) ([]byte, error) { return s.verified(phyOffset, s.RawRecord) }

// RawRecord is like Record, but also returns a damaged record. It is for comparing commit logs, never for a delivery or a copy.
func (s *Store) RawRecord(phyOffset int64) ([]byte, error) { return s.readRecord(phyOffset, false) }

func (s *Store) readRecord(phyOffset int64, verify bool) ([]byte, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	var rec []byte
	err := vfs.Guard(func() (err error) {
		rec, err = s.record(phyOffset, verify)
		return err
	})
	if verify && errors.Is(err, ErrNotFound) {
		return s.archivedRecord(phyOffset)
	}
	return rec, err
}

func (s *Store) record(phyOffset int64, verify bool) ([]byte, error) {
	head, seg := s.log.slice(phyOffset, message.MinRecordBytes)
	if seg == nil {
		return nil, ErrNotFound
	}
	defer seg.unpin()
	size := message.RecordSize(head)
	if size < message.MinRecordBytes || message.RecordPhyOffset(head) != phyOffset {
		return nil, ErrNotFound
	}
	rec, same := s.log.slice(phyOffset, int64(size))
	if same == nil {
		return nil, ErrNotFound
	}
	defer same.unpin()
	var v message.View
	if err := v.Parse(rec, false); err != nil {
		return nil, ErrNotFound
	}
	// Verify a record above maxMessageSize: it is genuine if the limit was lowered, but a forged one must not cause a
	// huge copy. Only VerifiedRecord may scan the segment, because Record may run on a connection's read goroutine.
	oversized := int(size) > s.config().MaxMessageSize+maxExtraBytes
	if (verify || oversized) && !s.isQueued(&v) && (!verify || !s.isBoundary(phyOffset)) {
		return nil, ErrNotFound
	}
	return append([]byte(nil), rec...), nil
}

// Message returns the decoded result of Record. The offset must not come from a client.
func (s *Store) Message(phyOffset int64) (*message.Message, error) {
	return decoded(s.Record(phyOffset))
}

func decoded(rec []byte, err error) (*message.Message, error) {
	if err != nil {
		return nil, err
	}
	m := new(message.Message)
	if err := message.DecodeRecord(rec, m); err != nil {
		return nil, ErrNotFound
	}
	return m, nil
}
