// SPDX-License-Identifier: Apache-2.0

// Package stats holds the Broker's message counters and rates (TPS). Counting is an atomic addition; a goroutine
// samples the counters. Java: StoreStatsService, BrokerStatsManager.
package stats

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/puzpuzpuz/xsync/v4"
)

const (
	sampleInterval = time.Second // sampling interval of the meters
	meterSamples   = 600         // samples kept: 10 min
)

// Meter is a counter that keeps recent samples, from which it computes rates.
type Meter struct {
	total atomic.Int64

	mu      sync.Mutex
	samples []sample // ring buffer of the most recent samples
	next    int
	filled  bool
}

type sample struct{ atMs, total int64 }

// newMeter returns a meter that keeps span samples in addition to the newest.
func newMeter(span int) *Meter { return &Meter{samples: make([]sample, span+1)} }

// Add increases the counter by n.
func (m *Meter) Add(n int64) { m.total.Add(n) }

// Total returns the counter's value.
func (m *Meter) Total() int64 { return m.total.Load() }

func (m *Meter) sampleAt(nowMs int64) {
	m.mu.Lock()
	m.samples[m.next] = sample{atMs: nowMs, total: m.total.Load()}
	if m.next++; m.next == len(m.samples) {
		m.next, m.filled = 0, true
	}
	m.mu.Unlock()
}

// Rate returns the increase per second over the last back samples, or over all samples if there are fewer.
func (m *Meter) Rate(back int) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	have := m.next
	if m.filled {
		have = len(m.samples)
	}
	back = min(back, have-1)
	if back < 1 {
		return 0
	}
	n := len(m.samples)
	newest, oldest := m.samples[(m.next-1+n)%n], m.samples[(m.next-1-back+2*n)%n]
	if newest.atMs <= oldest.atMs {
		return 0
	}
	return float64(newest.total-oldest.total) * 1000 / float64(newest.atMs-oldest.atMs)
}

// Stats holds the counters of one Broker.
type Stats struct {
	clock clockwork.Clock

	PutMessages, PutBytes, PutFailed *Meter
	GetFound, GetMiss                *Meter // pulls that did and did not find messages
	GetMessages, GetBytes            *Meter
	TimerEntered, TimerFired         *Meter // scheduled messages enqueued in and dequeued from the timer

	puts     counters // stored messages, by topic
	gets     counters
	sentBack counters
	dead     counters
	cks      counters // POP checkpoints
	acks     counters

	brokerPuts, brokerGets counter
	brokerCKs, brokerAcks  counter
	userPuts, userGets     counter // stored and delivered messages, without those of system topics

	mu        sync.Mutex
	day       int64 // the current day in local time, as days since 1970, to detect midnight
	yesterday [2]int64
	today     [2]int64 // put and get totals at the last midnight
}

// New returns zeroed counters. system reports whether a topic is a system topic.
func New(clock clockwork.Clock, system func(topic string) bool) *Stats {
	s := &Stats{clock: clock, day: localDay(clock.Now())}
	for _, m := range []**Meter{&s.PutMessages, &s.PutBytes, &s.PutFailed, &s.GetFound, &s.GetMiss, &s.GetMessages, &s.GetBytes, &s.TimerEntered, &s.TimerFired} {
		*m = newMeter(meterSamples)
		(*m).sampleAt(clock.Now().UnixMilli())
	}
	for _, t := range []*counters{&s.puts, &s.gets, &s.sentBack, &s.dead, &s.cks, &s.acks} {
		t.system, t.m = system, xsync.NewMap[item, *counter]()
	}
	return s
}

func (s *Stats) totals() []*Meter {
	return []*Meter{s.PutMessages, s.PutBytes, s.PutFailed, s.GetFound, s.GetMiss, s.GetMessages, s.GetBytes, s.TimerEntered, s.TimerFired}
}

// Put counts a message or a batch stored in a topic.
func (s *Stats) Put(topic string, kind Kind, messages, bytes int64) {
	s.PutMessages.Add(messages)
	s.PutBytes.Add(bytes)
	c := s.puts.of(item{topic: topic})
	c.add(messages, bytes, 1)
	if kind != Internal {
		c.sentAs(kind).add(messages, bytes)
	}
	s.brokerPuts.messages.Add(messages)
	if !c.system {
		s.userPuts.messages.Add(messages)
	}
}

// Get counts messages delivered to a group.
func (s *Stats) Get(topic, group string, messages, bytes int64) { s.get(topic, group, messages, bytes) }

// Pop counts messages delivered to a group by POP.
func (s *Stats) Pop(topic, group string, messages, bytes int64) {
	c := s.get(topic, group, messages, bytes)
	c.popped.Add(messages)
	c.poppedBytes.Add(bytes)
}

func (s *Stats) get(topic, group string, messages, bytes int64) *counter {
	s.GetFound.Add(1)
	s.GetMessages.Add(messages)
	s.GetBytes.Add(bytes)
	c := s.gets.of(item{topic: topic, group: group})
	c.add(messages, bytes, 1)
	s.brokerGets.messages.Add(messages)
	if !c.system {
		s.userGets.messages.Add(messages)
	}
	return c
}

// Moved counts a message that a system group consumed in order to store it in another topic.
func (s *Stats) Moved(topic, group string, bytes int64) {
	s.gets.of(item{topic: topic, group: group}).add(1, bytes, 1)
}

// UserTotals returns the numbers of messages stored and delivered, without system topics.
func (s *Stats) UserTotals() (puts, gets int64) {
	return s.userPuts.messages.Load(), s.userGets.messages.Load()
}

// Delivered returns the number of messages that a group has received from a topic since startup.
func (s *Stats) Delivered(topic, group string) int64 {
	if c := s.gets.find(item{topic: topic, group: group}); c != nil {
		return c.messages.Load()
	}
	return 0
}

// Pops reports whether a group has popped messages from a topic since startup.
func (s *Stats) Pops(topic, group string) bool {
	c := s.gets.find(item{topic: topic, group: group})
	return c != nil && c.popped.Load() > 0
}

// CK counts a POP checkpoint, which is written per popped queue and per change of the invisible time.
func (s *Stats) CK(topic, group string) {
	s.cks.of(item{topic: topic, group: group}).add(1, 0, 1)
	s.brokerCKs.messages.Add(1)
}

// Acked counts acknowledged POP messages.
func (s *Stats) Acked(topic, group string, messages int) {
	s.acks.of(item{topic: topic, group: group}).add(int64(messages), 0, 1)
	s.brokerAcks.messages.Add(int64(messages))
}

// Miss counts a pull that found nothing.
func (s *Stats) Miss() { s.GetMiss.Add(1) }

// SentBack counts a message that a consumer sent back for a retry.
func (s *Stats) SentBack(topic, group string) {
	s.sentBack.of(item{topic: topic, group: group}).add(1, 0, 1)
}

// Dead counts a message moved to a group's dead letter queue.
func (s *Stats) Dead(topic, group string) {
	s.dead.of(item{topic: topic, group: group}).messages.Add(1)
}

// PutRate returns the messages per second stored in a topic over the last minute.
func (s *Stats) PutRate(topic string) float64 { return s.puts.rate(item{topic: topic}) }

// GetRate returns the messages per second delivered to a group over the last minute.
func (s *Stats) GetRate(topic, group string) float64 {
	return s.gets.rate(item{topic: topic, group: group})
}

// Forget drops the counters of a deleted topic.
func (s *Stats) Forget(topic string) {
	s.puts.forget(topic)
	s.gets.forget(topic)
	s.sentBack.forget(topic)
	s.dead.forget(topic)
	s.cks.forget(topic)
	s.acks.forget(topic)
}

// ForgetGroup drops the counters of a deleted consumer group.
func (s *Stats) ForgetGroup(group string) {
	for _, t := range [...]*counters{&s.gets, &s.sentBack, &s.dead, &s.cks, &s.acks} {
		for _, topic := range t.keys.Topics(group) {
			t.keys.Remove(topic, group)
			t.m.Delete(item{topic: topic, group: group})
		}
	}
}

// Mornings returns the UserTotals at the last two midnights.
func (s *Stats) Mornings() (putYesterday, putToday, getYesterday, getToday int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.yesterday[0], s.today[0], s.yesterday[1], s.today[1]
}

// Run samples the counters until ctx ends.
func (s *Stats) Run(ctx context.Context) error {
	ticker := s.clock.NewTicker(sampleInterval)
	defer ticker.Stop()
	var sampled [len(spans)]time.Time
	for span := range sampled {
		sampled[span] = s.clock.Now()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.Chan():
		}
		now := s.clock.Now()
		for _, m := range s.totals() {
			m.sampleAt(now.UnixMilli())
		}
		for span := range sampled {
			if now.Sub(sampled[span]) >= spans[span].every {
				sampled[span] = now
				s.sampleAt(Span(span), now.UnixMilli())
			}
		}
		s.rollOverDay(now)
	}
}

func (s *Stats) sampleAt(span Span, nowMs int64) {
	for _, t := range []*counters{&s.puts, &s.gets, &s.sentBack, &s.cks, &s.acks} {
		t.sampleAt(span, nowMs)
	}
	for _, c := range []*counter{&s.brokerPuts, &s.brokerGets, &s.brokerCKs, &s.brokerAcks, &s.userPuts, &s.userGets} {
		c.sampleAt(span, nowMs)
	}
}

func (s *Stats) rollOverDay(now time.Time) {
	day := localDay(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	if day == s.day {
		return
	}
	s.day, s.yesterday = day, s.today
	s.today[0], s.today[1] = s.UserTotals()
}

func localDay(t time.Time) int64 {
	_, offset := t.Zone()
	return (t.Unix() + int64(offset)) / (24 * 60 * 60)
}
