// SPDX-License-Identifier: Apache-2.0

// select.go: reads the dead letters that one request selects.

package redrive

import (
	"cmp"
	"slices"
	"strings"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol/message"
	"rocketd/store"
)

// These bound the time of a request, however few dead letters match, and the size of its append.
const (
	maxScannedLetters = 4096
	maxScannedBytes   = 16 << 20
	maxSelectedBytes  = 4 << 20
)

// letter is a selected dead letter.
type letter struct {
	*message.Message
	origin string // the stored name of deadletter.OriginTopic
	state  deadletter.State
}

func (l *letter) position() position { return position{l.QueueOffset, l.PhyOffset} }

func (l *letter) id() string {
	return cmp.Or(l.UniqKey(), message.OffsetMsgID(l.StoreHost, l.PhyOffset))
}

func (l *letter) describe() deadletter.Letter {
	_, keys, tag := message.IndexedProperties(l.Properties)
	text := func(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
	return deadletter.Letter{
		Offset: l.QueueOffset, PhyOffset: l.PhyOffset, State: l.state, MessageID: text(l.id()), Topic: l.origin, Tag: text(tag), Keys: text(keys),
		DeadMs: l.StoreTimestampMs, Attempts: l.ReconsumeTimes,
	}
}

// scan is the selection of one request.
type scan struct {
	*deadletter.Request
	group string
	ids   map[string]bool // in upper case

	storedTopic func(group, named string) string

	letters    []letter
	next       int64 // the queue offset at which the next request continues
	done       bool
	unreadable int64

	scannedBytes, selectedBytes int
}

func newScan(group string, r *deadletter.Request, storedTopic func(group, named string) string) *scan {
	sc := &scan{Request: r, group: group, ids: map[string]bool{}, storedTopic: storedTopic}
	for _, id := range r.Selection.IDs {
		sc.ids[strings.ToUpper(id)] = true
	}
	return sc
}

// candidates returns the next offsets that the selection and their states allow, and sets next and done as if all were read.
func (sc *scan) candidates(v view) (spans []span) {
	sc.next = max(sc.From, v.first)
	n := 0
	add := func(offset int64) {
		if sc.next = offset + 1; slices.Contains(sc.Selection.States, v.state(offset)) {
			spans, n = extend(spans, offset), n+1
		}
	}
	if sc.Selection.Offsets == nil {
		for sc.next < v.end && n < maxScannedLetters {
			add(sc.next)
		}
	}
	for _, offset := range slices.Sorted(slices.Values(sc.Selection.Offsets)) {
		if offset >= sc.next && offset < v.end && n < maxScannedLetters {
			add(offset)
		}
	}
	sc.done = n < maxScannedLetters
	return spans
}

// read reads the candidates until a limit is reached.
func (sc *scan) read(st *store.Store, candidates []span) error {
	for _, s := range candidates {
		for at := s[0]; at < s[1]; {
			records, next, err := sc.get(st, at, s[1])
			if err != nil {
				return err
			}
			for ; len(records) > 0; records = records[message.RecordSize(records):] {
				m := new(message.Message)
				if err := message.DecodeRecord(records, m); err != nil {
					return err
				}
				if m.QueueOffset < s[1] && !sc.take(m) {
					return nil
				}
			}
			if next <= at { // the queue has been deleted
				sc.done = true
				return nil
			}
			at = next
		}
	}
	return nil
}

func (sc *scan) get(st *store.Store, from, end int64) (records []byte, next int64, err error) {
	batch, err := st.Get(store.GetRequest{
		Topic: message.DLQTopic(sc.group), QueueID: deadQueue, Offset: from, MaxMsgs: int(end - from), MaxBytes: maxSelectedBytes, Bounded: true, End: end,
	})
	if err != nil {
		return nil, 0, err
	}
	defer batch.Release()
	sc.unreadable += batch.Unreadable
	records, err = batch.AppendTo(nil)
	return records, batch.NextOffset, err
}

// take selects m if it matches, and reports whether the scan continues.
func (sc *scan) take(m *message.Message) bool {
	if m.PhyOffset >= sc.Selection.Before {
		sc.next, sc.done = m.QueueOffset, true
		return false
	}
	l := letter{Message: m, origin: sc.storedTopic(sc.group, deadletter.OriginTopic(m, sc.group))}
	if !message.SafeName(l.origin) { // a client can send anything to a dead-letter topic
		l.origin = ""
	}
	if sc.scannedBytes += int(m.StoreSize); sc.matches(&l) {
		sc.letters, sc.selectedBytes = append(sc.letters, l), sc.selectedBytes+int(m.StoreSize)
	}
	if len(sc.letters) >= sc.Limit || sc.scannedBytes >= maxScannedBytes || sc.selectedBytes >= maxSelectedBytes {
		sc.next, sc.done = m.QueueOffset+1, false
		return false
	}
	return true
}

func (sc *scan) matches(l *letter) bool {
	s := &sc.Selection
	_, keys, tag := message.IndexedProperties(l.Properties)
	switch {
	case l.StoreTimestampMs < s.BeginMs, s.EndMs > 0 && l.StoreTimestampMs > s.EndMs:
		return false
	case s.Topic != "" && s.Topic != l.origin && s.Topic != deadletter.OriginTopic(l.Message, sc.group), s.Tag != "" && s.Tag != tag:
		return false
	case s.Key != "" && s.Key != keys && !slices.Contains(strings.Split(keys, " "), s.Key):
		return false
	case s.IDs == nil:
		return true
	}
	original, _ := l.Property(message.PropOriginMessageID)
	ids := []string{l.UniqKey(), original, message.OffsetMsgID(l.StoreHost, l.PhyOffset)}
	return slices.ContainsFunc(ids, func(id string) bool { return id != "" && sc.ids[strings.ToUpper(id)] })
}
