// SPDX-License-Identifier: Apache-2.0

// keysearch.go: the search by message ID or key, through the Brokers' indexes.

package console

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	maxByKey    = 64   // the most messages that a Broker returns for one query
	indexStepMs = 1000 // the index rounds store times down by up to this much
)

// keySearch is one search. The index is per topic, so without a topic it queries each one.
type keySearch struct {
	*request
	criteria criteria
	export   *export // if not nil, it gets all results, and the limits of a page do not apply

	searched, topics int      // how many of the topics have been queried
	unindexed        []string // the Brokers with messageIndexEnable=false

	mu     sync.Mutex
	hits   map[string]hit  // by the URL of their page, to drop duplicates; an export keeps only the keys
	ids    map[string]bool // of the hits
	capped bool            // a Broker has more messages with the key than it has returned
}

// hit is a message without its body, and its row of messageTable.
type hit struct {
	m   *adminclient.Message
	row row
}

func (rq *request) searchByKey(c criteria, e *export) *keySearch {
	s := &keySearch{request: rq, criteria: c, export: e, hits: map[string]hit{}, ids: map[string]bool{}}
	if m, err := rq.messageByID("", "", c.key); err == nil {
		s.add(m)
		return s
	} else if errors.Is(err, adminclient.ErrUnreadable) {
		rq.failed("Broker", err)
		return s
	}
	topics, inTime := s.topicsToSearch(), rq.searchBudget()
	s.searched, s.topics = int(min(rq.number("skip"), int64(len(topics)))), len(topics)
	for ; s.searched < len(topics) && (e != nil || (len(s.hits) < pageRows && inTime())); s.searched++ {
		t := topics[s.searched]
		for _, p := range t.Parts {
			if name := p.Broker.Name; p.Broker.Config["messageIndexEnable"] == "false" && !slices.Contains(s.unindexed, name) {
				s.unindexed = append(s.unindexed, name)
			}
		}
		adminclient.Each(t.Parts, func(_ int, p doctor.Part) {
			key, _, _ := strings.Cut(c.key, message.KeySeparator) // each key is indexed separately
			s.query(t, p.Broker, adminclient.IndexedKeys, key)
			// The IDs of the Go client have lowercase digits, and all others uppercase ones.
			if s.query(t, p.Broker, adminclient.IndexedIDs, key); isLowercaseID(key) {
				s.query(t, p.Broker, adminclient.IndexedIDs, strings.ToUpper(key))
			}
		})
	}
	return s
}

func isLowercaseID(key string) bool {
	const minIDLength = 32
	return len(key) >= minIDLength && strings.ToUpper(key) != key
}

// topicsToSearch returns the topics to query. The system topics that hold delayed, scheduled and half messages come last.
func (s *keySearch) topicsToSearch() []*doctor.Topic {
	topics := []*doctor.Topic{s.criteria.topic}
	if s.criteria.topic == nil {
		topics = slices.DeleteFunc(slices.Clone(s.cluster.Topics), func(t *doctor.Topic) bool { return t.System || !s.maySearch(t.Name) })
	}
	for _, name := range []string{message.ScheduleTopic, message.TimerTopic, message.HalfTopic} {
		if t := s.cluster.Topic(name); t != nil && t != s.criteria.topic && s.maySearch(name) {
			topics = append(topics, t)
		}
	}
	return topics
}

// query searches one Broker's index. A response has only the newest messages, so it continues from the oldest of them.
func (s *keySearch) query(t *doctor.Topic, b *doctor.Broker, kind, key string) {
	c := s.criteria
	q := adminclient.Query{Topic: t.Name, Key: key, Kind: kind, Most: maxByKey, FromMs: max(c.fromMs-indexStepMs, 0), ToMs: cmp.Or(c.toMs, math.MaxInt64)}
	for inTime := s.searchBudget(); ; {
		found, err := s.QueryAt(b.Holder, q)
		s.failed(b.Name, err)
		oldestMs := q.ToMs
		for _, m := range found {
			if s.failed(b.Name, s.Ctx.Err()) {
				return
			}
			if oldestMs = min(oldestMs, m.StoreTimestampMs); (!t.System || t == c.topic || s.listsHeld(m)) && s.matches(c, m) {
				s.add(m)
			}
		}
		if len(found) < maxByKey {
			return
		}
		s.mu.Lock()
		full := (s.export == nil && (len(s.hits) >= pageRows || !inTime())) || (s.export != nil && s.export.full())
		stalled := oldestMs == q.ToMs
		s.capped = s.capped || stalled || (full && s.export == nil)
		s.mu.Unlock()
		if q.ToMs = oldestMs; full || stalled {
			return
		}
	}
}

// listsHeld reports whether to list a delayed, scheduled or half message: only if no other record of it was found.
func (s *keySearch) listsHeld(m *adminclient.Message) bool {
	_, recalls := m.Property(message.PropTimerDelUniqKey)
	if recalls || (s.criteria.topic != nil && s.criteria.topic.Name != realTopic(m)) || !s.maySearch(realTopic(m)) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.ids[m.ID()]
}

func (s *keySearch) add(m *adminclient.Message) {
	var h hit
	if s.export == nil {
		h = hit{m, s.messageRow(m)}
		m.Body = nil
	}
	link := messageLink(m).Link
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.hits[link]; known {
		return
	}
	if s.hits[link], s.ids[strings.Clone(m.ID())] = h, true; s.export != nil {
		s.export.add(m)
	}
}

func (s *keySearch) isComplete() bool {
	return s.searched == s.topics && !s.capped && s.unindexed == nil
}

func (s *keySearch) newestFirst() []hit {
	return slices.SortedFunc(maps.Values(s.hits), func(a, b hit) int {
		return cmp.Or(cmp.Compare(b.m.StoreTimestampMs, a.m.StoreTimestampMs), cmp.Compare(b.m.PhyOffset, a.m.PhyOffset))
	})
}

// messages returns the results, newest first.
func (s *keySearch) messages() (all []*adminclient.Message) {
	for _, h := range s.newestFirst() {
		all = append(all, h.m)
	}
	return all
}

// table lists the results, newest first. It has a column for the state if any of them is not in its topic.
func (s *keySearch) table() section {
	hits, table := s.newestFirst(), messageTable()
	if slices.ContainsFunc(hits, func(h hit) bool { return isHeld(h.m) }) {
		table = pendingTable(i18n.T("Messages"))
		tracer, inTime := s.tracer(), s.searchBudget()
		adminclient.Each(hits, func(i int, h hit) {
			state := text(i18n.T("in the topic"))
			if isHeld(h.m) && !inTime() {
				state = unknown
			} else if isHeld(h.m) {
				if o, pending := tracer.PendingState(h.m); pending {
					state = cell{Text: o.Line(), Level: o.Level, More: s.pendingActions(o.Held)}
				}
			}
			hits[i].row.Cells = append(h.row.Cells, state)
		})
	}
	for _, h := range hits {
		table.Rows = append(table.Rows, h.row)
	}
	s.describeLimits(&table)
	return table
}

// addExcerpts adds the start of each body to rows that begin with a result's link.
func (s *keySearch) addExcerpts(rows []row) {
	for _, r := range rows {
		if h, found := s.hits[r.Cells[0].Link]; found {
			r.Cells[0].Note = h.row.Cells[0].Note
		}
	}
}

// describeLimits says why a table of the results may lack messages.
func (s *keySearch) describeLimits(table *section) {
	if s.capped {
		table.Lead = i18n.T("The key has more messages than these: one query returns at most {1}. Narrow the time range to see others.", maxByKey)
	}
	if s.unindexed != nil {
		table.Lead = i18n.T("{1} has messageIndexEnable=false, so it finds a message only by its offset message ID.", strings.Join(s.unindexed, ", "))
	}
	if s.searched < s.topics {
		table.Empty = noMatchYet
		table.Links = []cell{
			text(i18n.T("Searched {1} of {2} topics.", s.searched, s.topics)), {Text: i18n.T("Continue"), Link: s.with("skip", decimal(s.searched))},
		}
	}
}
