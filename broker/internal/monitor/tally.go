// SPDX-License-Identifier: Apache-2.0

// tally.go: how many messages in the counted parts of one queue match one group's filter.

package monitor

import (
	"cmp"
	"slices"
)

// span has the exact number of matching messages in the queue offsets [from, to).
type span struct{ from, to, matches int64 }

// tally keeps the counts of a group's backlog in a queue between scrapes. A span is at most as long as its distance from the group's
// offset, unless all or none of its messages match. So a backlog needs a logarithmic number of spans, and when the group's offset
// enters a span, counting that again costs about as many entries as the group has consumed.
type tally struct {
	queueID  int32
	spans    []span // sorted and disjoint; none crosses from or split
	servedAt int64  // the number of the last scrape that has counted a part

	from, split, end int64 // the range of this scrape, and the offset that divides it into in-flight and ready messages
	local            int64 // the messages before this offset are archived, and cannot be counted
}

// setRange drops the counts that are outside the range, or cannot be divided at its bounds.
func (t *tally) setRange(from, split, end int64) {
	t.from, t.split, t.end = from, split, end
	t.divide(from)
	t.divide(split)
	t.spans = slices.DeleteFunc(t.spans, func(s span) bool { return s.from < from || s.to > end })
	t.compact()
}

func (t *tally) divide(at int64) {
	i := slices.IndexFunc(t.spans, func(s span) bool { return s.from < at && at < s.to })
	if i < 0 {
		return
	}
	switch s := t.spans[i]; s.matches {
	case 0:
		t.spans = slices.Replace(t.spans, i, i+1, span{s.from, at, 0}, span{at, s.to, 0})
	case s.to - s.from:
		t.spans = slices.Replace(t.spans, i, i+1, span{s.from, at, at - s.from}, span{at, s.to, s.to - at})
	default:
		t.spans = slices.Delete(t.spans, i, i+1)
	}
}

// gap returns the first range that is still to be counted. It is empty if there is none.
func (t *tally) gap() (from, to int64) {
	from, to = max(t.from, t.local), t.end
	for _, s := range t.spans {
		if s.from > from {
			to = s.from
			break
		}
		from = max(from, s.to)
	}
	if from < t.split {
		to = min(to, t.split)
	}
	return from, max(from, to)
}

// add records the count of a part of a gap.
func (t *tally) add(s span) {
	i, _ := slices.BinarySearchFunc(t.spans, s, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	t.spans = slices.Insert(t.spans, i, s)
	t.compact()
}

func (t *tally) compact() {
	kept := t.spans[:0]
	for _, s := range t.spans {
		if n := len(kept); n > 0 && kept[n-1].to == s.from && s.from != t.split {
			both := span{kept[n-1].from, s.to, kept[n-1].matches + s.matches}
			if size := both.to - both.from; both.matches == 0 || both.matches == size || size <= max(both.from-t.from, blockEntries) {
				kept[n-1] = both
				continue
			}
		}
		kept = append(kept, s)
	}
	t.spans = kept
}

// counted returns how many entries from an offset on are counted, and how many of them match. The offset is a bound of the range.
func (t *tally) counted(from int64) (entries, matches int64) {
	for _, s := range t.spans {
		if s.from >= from {
			entries, matches = entries+s.to-s.from, matches+s.matches
		}
	}
	return entries, matches
}
