// SPDX-License-Identifier: Apache-2.0

// scan.go: reads several queues as one list ordered by store time, a page at a time. Searches, the live tail and the
// dead-letter list use it. Reading commits no offset.

package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// Directions of a scan.
const (
	oldestFirst = 1
	newestFirst = -1
)

// queueRange is the part of a queue that the scan has yet to read: the offsets [from, end).
type queueRange struct {
	addr      string
	mq        protocol.MessageQueue
	from, end int64
	buffer    []scanned // messages that were read but not yet listed, in scan order
}

// scanPosition is a message's sort key in a scan: store time, index of its queueRange, and queue offset.
type scanPosition struct{ ms, queue, offset int64 }

func (p scanPosition) compare(other scanPosition) int {
	return cmp.Or(cmp.Compare(p.ms, other.ms), cmp.Compare(p.queue, other.queue), cmp.Compare(p.offset, other.offset))
}

// scanned is a message that a scan has read: its position and its table row, which is nil if it does not match.
type scanned struct {
	scanPosition
	row *row
}

type scanner struct {
	*request
	criteria  criteria
	ranges    []*queueRange
	direction int
	maxRows   int
	render    func(m *adminclient.Message) row // builds a message's table row; called concurrently

	last *scanPosition // the pagination cursor: the last message that the previous page scanned
}

// topicRanges returns all queues of a topic, in an order that is the same for each page.
func topicRanges(t *doctor.Topic) (ranges []*queueRange) {
	for _, p := range t.Parts {
		for id := range min(p.Queues, maxTopicQueues) {
			ranges = append(ranges, &queueRange{addr: p.Broker.Addr, mq: protocol.MessageQueue{Topic: t.Name, BrokerName: p.Broker.Name, QueueID: id}, end: -1})
		}
	}
	return ranges
}

// narrow limits a range to messages stored from fromMs to toMs (0: no limit). It queries the range's end if that is -1.
func (s *scanner) narrow(r *queueRange, fromMs, toMs int64) {
	if r.end >= 0 && (r.from >= r.end || fromMs == 0 && toMs == 0) {
		return
	}
	afterMs := toMs
	if toMs > 0 {
		afterMs++
	}
	from, end, err := s.Span(r.addr, r.mq, fromMs, afterMs)
	if s.failed(r.mq.BrokerName, err) {
		r.end = r.from
		return
	}
	if toMs > 0 {
		end++ // a 4.x Broker returns the nearest message, which can be before the time
	}
	if r.end >= 0 {
		end = min(end, r.end)
	}
	r.from = max(r.from, from)
	r.end = max(r.from, end)
}

// start limits the ranges to the search's time span and skips earlier pages. It returns the message count of all pages.
func (s *scanner) start() (total int64) {
	adminclient.Each(s.ranges, func(_ int, r *queueRange) { s.narrow(r, s.criteria.fromMs, s.criteria.toMs) })
	for _, r := range s.ranges {
		total += r.end - r.from
	}
	var last scanPosition
	if _, err := fmt.Sscanf(s.form.Get("after"), "%d.%d.%d", &last.ms, &last.queue, &last.offset); err == nil {
		s.last = &last
		adminclient.Each(s.ranges, func(i int, r *queueRange) {
			switch own := int64(i) == last.queue; {
			case own && s.direction == oldestFirst:
				r.from = min(max(r.from, last.offset+1), r.end)
			case own:
				r.end = max(min(r.end, last.offset), r.from)
			case s.direction == oldestFirst:
				s.narrow(r, last.ms, 0)
			default:
				s.narrow(r, 0, last.ms)
			}
		})
	}
	return total
}

// fill reads up to count messages at a time until the range's buffer has one or the range is exhausted.
func (s *scanner) fill(queue int, count int64) {
	r := s.ranges[queue]
	for len(r.buffer) == 0 && r.from < r.end {
		from, end := r.from, min(r.from+count, r.end)
		if s.direction == newestFirst {
			from, end = max(r.end-count, r.from), r.end
			r.end = from
		} else {
			r.from = end
		}
		err := s.ReadAll(r.addr, r.mq, from, end, func(m *adminclient.Message) bool {
			entry := scanned{scanPosition: scanPosition{m.StoreTimestampMs, int64(queue), m.QueueOffset}}
			if s.last != nil && s.last.queue != entry.queue && s.direction*entry.compare(*s.last) <= 0 {
				return true // skip: already listed on an earlier page
			}
			if s.matches(s.criteria, m) {
				entry.row = new(s.render(m))
			}
			r.buffer = append(r.buffer, entry)
			return true
		})
		if s.failed(r.mq.BrokerName, err) && !errors.Is(err, adminclient.ErrUnreadable) {
			r.end = r.from
		}
		count = adminclient.PullBatch
	}
	if s.direction == newestFirst {
		slices.Reverse(r.buffer)
	}
}

// nextQueue returns the index of the range whose first buffered message comes next, or -1 at the end of the scan.
func (s *scanner) nextQueue() int {
	next := -1
	for i, r := range s.ranges {
		if len(r.buffer) > 0 && (next < 0 || s.direction*r.buffer[0].compare(s.ranges[next].buffer[0].scanPosition) < 0) {
			next = i
		}
	}
	return next
}

// run scans until the page is full or time runs out. It returns the matching rows and the pagination links.
func (s *scanner) run() (rows []row, links []cell) {
	total, inTime := s.start(), s.searchBudget()
	adminclient.Each(s.ranges, func(i int, _ *queueRange) { s.fill(i, min(int64(s.maxRows/len(s.ranges)+1), adminclient.PullBatch)) })
	var last scanPosition
	before, count, next := s.number("scanned"), int64(0), s.nextQueue()
	for ; next >= 0 && len(rows) < s.maxRows && (count == 0 || inTime()); next = s.nextQueue() {
		r := s.ranges[next]
		if r.buffer[0].row != nil {
			rows = append(rows, *r.buffer[0].row)
		}
		last, count = r.buffer[0].scanPosition, count+1
		if r.buffer = r.buffer[1:]; len(r.buffer) == 0 {
			s.fill(next, adminclient.PullBatch)
		}
	}
	if count > 0 && (next >= 0 || before > 0) {
		if next < 0 {
			total = before + count // the scan is complete, so replace the estimated total
		}
		links = []cell{text(i18n.T("Scanned {1} to {2} of {3}", before+1, before+count, max(total, before+count)))}
	}
	if next >= 0 {
		cursor := fmt.Sprintf("%d.%d.%d", last.ms, last.queue, last.offset)
		links = append(links, cell{Text: i18n.T("Continue"), Link: s.with("after", cursor, "scanned", decimal(before+count))})
	}
	return rows, links
}
