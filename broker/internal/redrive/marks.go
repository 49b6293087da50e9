// SPDX-License-Identifier: Apache-2.0

// marks.go: the states of one dead-letter queue, by queue offset.

package redrive

import (
	"bytes"
	"maps"
	"slices"

	"rocketd/internal/model/deadletter"
)

// A mark is an index into deadletter.States. It never decreases, so records can be applied repeatedly and in any order.
const (
	markNew byte = iota
	markDiscarded
	markRedriven
)

const chunkLetters = 1024

// span is the queue offsets from its first element up to, but without, its second.
type span [2]int64

// extend adds an offset that follows all offsets in spans.
func extend(spans []span, offset int64) []span {
	if last := len(spans) - 1; last >= 0 && spans[last][1] == offset {
		spans[last][1]++
		return spans
	}
	return append(spans, span{offset, offset + 1})
}

// marks takes a byte for each dead letter in a chunk that has a mark.
type marks struct {
	chunks map[int64]*[chunkLetters]byte // by offset / chunkLetters
	newest position                      // the highest dead letter that a record has named
}

func (m *marks) raise(s span, mark byte) {
	for offset := s[0]; offset < s[1]; offset++ {
		chunk := m.chunks[offset/chunkLetters]
		if chunk == nil {
			chunk = new([chunkLetters]byte)
			m.chunks[offset/chunkLetters] = chunk
		}
		chunk[offset%chunkLetters] = max(chunk[offset%chunkLetters], mark)
	}
}

// count returns how many offsets in s have a mark other than markNew.
func (m *marks) count(s span, mark byte) (n int64) {
	for i, chunk := range m.chunks {
		if from, end := max(s[0]-i*chunkLetters, 0), min(s[1]-i*chunkLetters, chunkLetters); from < end {
			n += int64(bytes.Count(chunk[from:end], []byte{mark}))
		}
	}
	return n
}

// spans returns the offsets from first on that have a mark other than markNew.
func (m *marks) spans(first int64, mark byte) (spans []span) {
	for _, i := range slices.Sorted(maps.Keys(m.chunks)) {
		for j, has := range m.chunks[i] {
			if offset := i*chunkLetters + int64(j); has == mark && offset >= first {
				spans = extend(spans, offset)
			}
		}
	}
	return spans
}

// view is the states of the dead letters that a queue has now.
type view struct {
	marks      *marks
	first, end int64
	seen       int64 // the offset of deadletter.SeenGroup, between first and end
}

func (v view) mark(offset int64) (mark byte) {
	if chunk := v.marks.chunks[offset/chunkLetters]; chunk != nil {
		mark = chunk[offset%chunkLetters]
	}
	if offset < v.seen {
		return max(mark, markDiscarded)
	}
	return mark
}

func (v view) state(offset int64) deadletter.State { return deadletter.States[v.mark(offset)] }

func (v view) describe() deadletter.Queue {
	q := deadletter.Queue{First: v.first, FirstNew: v.firstNew(), End: v.end}
	q.Counts.Redriven = v.marks.count(span{v.first, v.end}, markRedriven)
	q.Counts.Discarded = v.seen - v.first - v.marks.count(span{v.first, v.seen}, markRedriven) + v.marks.count(span{v.seen, v.end}, markDiscarded)
	q.Counts.New = v.end - v.first - q.Counts.Redriven - q.Counts.Discarded
	return q
}

func (v view) firstNew() int64 {
	offset := v.seen
	for ; offset < v.end; offset += chunkLetters - offset%chunkLetters {
		chunk := v.marks.chunks[offset/chunkLetters]
		if chunk == nil {
			break
		}
		if i := bytes.IndexByte(chunk[offset%chunkLetters:], markNew); i >= 0 {
			offset += int64(i)
			break
		}
	}
	return min(offset, v.end)
}
