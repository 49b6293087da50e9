// SPDX-License-Identifier: Apache-2.0

// catalogspans.go: the spans of one queue. The newest are in a slice, and the others in encoded pages (catalogpages.go).

package archive

import (
	"cmp"
	"iter"
	"slices"
	"sort"
)

const (
	pageSpans = 128
	// minTailSpans stay out of the pages, because replicas add the spans of the newest files in any order.
	minTailSpans = 16
)

// span is a range of a queue's offsets in one object.
type span struct {
	object          *object
	first           int64
	firstMs, lastMs int64
	count           uint32
	pos             uint32 // of its first record, from object.firstPhy
}

func (s *span) end() int64 { return s.first + int64(s.count) }
func (s *span) phy() int64 { return s.object.firstPhy + int64(s.pos) }

func (s *span) precedes(other *span) bool {
	return cmp.Or(cmp.Compare(s.phy(), other.phy()), cmp.Compare(s.first, other.first)) < 0
}

// restartsAfter reports whether the queue began again at a lower offset between previous and s.
func (s *span) restartsAfter(previous *span) bool {
	return (s.phy() > previous.phy() && s.first <= previous.first) || (s.phy() > previous.object.name.lastPhy && s.first < previous.end())
}

// queueSpans is sorted by commit log offset. Spans of one commit log file overlap if two replicas have archived it.
type queueSpans struct {
	store *pageStore
	pages []*page
	paged int // the number of spans in pages
	tail  []span
	// restartedAt hides the spans of a topic that has no tombstone, as after a deletion by Apache RocketMQ.
	restartedAt int64
}

func (q *queueSpans) len() int       { return q.paged + len(q.tail) }
func (q *queueSpans) list() spanList { return spanList{q, 0, q.len()} }

// from returns the position of the first span at or after a commit log offset.
func (q *queueSpans) from(phyOffset int64) int {
	return q.list().search(func(s *span) bool { return s.phy() >= phyOffset })
}

// since returns the spans at or after a commit log offset.
func (q *queueSpans) since(phyOffset int64) spanList { return spanList{q, q.from(phyOffset), q.len()} }

// between returns the spans that begin between two commit log offsets.
func (q *queueSpans) between(from, to int64) spanList {
	end := q.from(to)
	return spanList{q, min(q.from(from), end), end}
}

// pagesUpTo returns how many pages begin at or before a position.
func (q *queueSpans) pagesUpTo(i int) int {
	return sort.Search(len(q.pages), func(n int) bool { return q.pages[n].start > i })
}

// at returns a span, which must not be modified.
func (q *queueSpans) at(i int) *span {
	if i >= q.paged {
		return &q.tail[i-q.paged]
	}
	switch p := q.pages[q.pagesUpTo(i)-1]; i - p.start {
	case 0:
		return &p.first
	case p.count - 1:
		return &p.last
	default:
		return &q.store.cached(p)[i-p.start]
	}
}

func (q *queueSpans) insert(s span) {
	i := q.len()
	if i > 0 && !q.at(i-1).precedes(&s) {
		i = q.list().search(func(other *span) bool { return !other.precedes(&s) })
	}
	if i < q.paged {
		n := q.pagesUpTo(i) - 1
		q.replacePage(n, slices.Insert(q.store.read(q.pages[n], nil), i-q.pages[n].start, s))
	} else {
		q.insertInTail(i-q.paged, s)
	}
	for next := max(i, 1); next <= i+1 && next < q.len(); next++ {
		q.noteRestart(q.at(next-1), q.at(next))
	}
}

func (q *queueSpans) insertInTail(i int, s span) {
	if len(q.tail) == cap(q.tail) { // append would leave up to half of the memory unused
		q.tail = append(make([]span, 0, len(q.tail)+len(q.tail)/8+1), q.tail...)
	}
	q.tail = slices.Insert(q.tail, i, s)
	if len(q.tail) >= pageSpans+minTailSpans {
		p := q.store.write(q.tail[:pageSpans])
		p.start = q.paged
		q.pages, q.paged, q.tail = append(q.pages, p), q.paged+pageSpans, slices.Delete(q.tail, 0, pageSpans)
	}
}

// replacePage replaces a page by none, one or two.
func (q *queueSpans) replacePage(n int, spans []span) {
	q.store.release(q.pages[n])
	q.paged = q.pages[n].start
	var pages []*page
	if len(spans) >= 2*pageSpans {
		pages, spans = append(pages, q.store.write(spans[:pageSpans])), spans[pageSpans:]
	}
	if len(spans) > 0 {
		pages = append(pages, q.store.write(spans))
	}
	q.pages = slices.Replace(q.pages, n, n+1, pages...)
	for _, p := range q.pages[n:] {
		p.start = q.paged
		q.paged += p.count
	}
}

func (q *queueSpans) noteRestart(previous, s *span) {
	if s.restartsAfter(previous) {
		q.restartedAt = max(q.restartedAt, s.phy())
	}
}

// dropRemoved drops the spans of the removed objects, which are sorted. It reads only the pages near them.
func (q *queueSpans) dropRemoved(removed []*object) {
	before := q.len()
	isRemoved := func(s span) bool { return s.object.removed }
	q.tail = slices.DeleteFunc(q.tail, isRemoved)
	for n, p := range slices.Backward(q.pages) {

		if i := position(removed, p.first.phy()); i == len(removed) || removed[i].name.lastPhy-p.last.phy() > maxFileBytes {
			continue
		}
		if kept := slices.DeleteFunc(q.store.read(p, nil), isRemoved); len(kept) < p.count {
			q.replacePage(n, kept)
		}
	}
	if q.len() == before || q.restartedAt == 0 {
		return
	}
	q.restartedAt = 0
	var previous span
	for s := range q.list().all() {
		if previous.object != nil {
			q.noteRestart(&previous, s)
		}
		previous = *s
	}
}

// spanList is a range of a queue's spans. It is valid while catalog.mu is held. The zero value is empty.
type spanList struct {
	queue    *queueSpans
	from, to int
}

func (l spanList) len() int              { return l.to - l.from }
func (l spanList) at(i int) *span        { return l.queue.at(l.from + i) }
func (l spanList) prefix(n int) spanList { return spanList{l.queue, l.from, l.from + n} }

// search is sort.Search, and reads at most two pages.
func (l spanList) search(reached func(*span) bool) int {
	if l.len() == 0 || reached(l.at(0)) {
		return 0
	}
	q, from, to := l.queue, l.from, l.to
	if from < q.paged && q.paged < to {
		if reached(&q.tail[0]) {
			to = q.paged
		} else {
			from = q.paged
		}
	}
	pages := q.pages[q.pagesUpTo(from):q.pagesUpTo(to-1)]
	n := sort.Search(len(pages), func(n int) bool { return reached(&pages[n].first) })
	if n > 0 {
		from = pages[n-1].start
	}
	if n < len(pages) {
		to = pages[n].start
	}
	return from - l.from + sort.Search(to-from, func(i int) bool { return reached(q.at(from + i)) })
}

// overlapping yields the span at a position, if there is one, and then the earlier spans that may overlap it and end later.
func (l spanList) overlapping(last int) iter.Seq2[int, *span] {
	return func(yield func(int, *span) bool) {
		for i := last; i >= 0 && l.at(last).phy()-l.at(i).phy() < maxFileBytes; i-- {
			if !yield(i, l.at(i)) {
				return
			}
		}
	}
}

// all yields the spans, each of which is valid until the next. It bypasses the cache of pages.
func (l spanList) all() iter.Seq[*span] {
	return func(yield func(*span) bool) {
		var buf []span
		for q, i := l.queue, l.from; i < l.to; {
			spans, start := q.tail, q.paged
			if i < q.paged {
				p := q.pages[q.pagesUpTo(i)-1]
				buf = q.store.read(p, buf)
				spans, start = buf, p.start
			}
			for ; i < min(l.to, start+len(spans)); i++ {
				if !yield(&spans[i-start]) {
					return
				}
			}
		}
	}
}
