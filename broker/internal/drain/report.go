// SPDX-License-Identifier: Apache-2.0

// report.go: counts what would be lost with this Broker. The counts come from stored offsets, so they also hold right
// after a restart or failover. They may be too high, but are never 0 while a message remains.

package drain

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/broker/internal/clients"
	"rocketd/broker/internal/delay"
	"rocketd/broker/internal/pop"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/metadata"
)

const (
	// maxReads limits the waiting messages that are read from one system queue to find their real topics.
	maxReads = 1000
	// maxEntries limits the entries of a report that have names. The others are summed up by kind.
	maxEntries = 10_000
)

// Sources are the components that a report reads.
type Sources struct {
	Store     *store.Store
	Timer     *delay.Timer // nil if timerWheelEnable=false
	Groups    *metadata.Groups
	Offsets   *metadata.Offsets
	Delays    *metadata.Delays
	Consumers *clients.Consumers
	Lite      LiteTopics

	BroadcastSuffix  string // ends the name under which the offsets of a broadcasting group are stored
	BroadcastOffsets func(group, topic string) (pulled map[int32]int64, broadcasting bool)
	Inflight         func(pop.Queue) int64
	OriginalTopic    func(topic, group string) string // maps a POP retry topic to the original topic

	HandledDeadLetters func(group string) int64 // how many are redriven or discarded

	ReserveHours func(topic string) int64
	ArchiveKnown func() bool // false while min offsets may omit archived messages

	IsSystemTopic   func(topic string) bool
	SendsInProgress func() int
	FailingMs       func() map[string]int64 // by NameServer: for how long registrations have failed
}

// LiteTopics describes the lite topics and their consumer groups.
type LiteTopics struct {
	Split       func(queue string) (parent, name string, ok bool)
	Parent      func(group string) string  // "" for other groups
	BoundGroups func() map[string][]string // by parent topic
	Lag         func(group string) int64
}

// count is the state of one report.
type count struct {
	*Service
	Sources
	groupsOf map[string][]string             // by topic: the groups that have offsets in it or subscribe to it
	entries  map[diagnostics.Remaining]int64 // the keys have no Count
	stored   map[string]int64                // see DrainReport.Stored
	pulled   map[string][]pulledQueue        // by broadcasting group
	unlisted bool                            // the archive may have messages before the min offsets
	complete bool                            // maxReads and maxEntries do not apply
}

// Report counts the remaining messages. On a sealed Broker it waits up to queryTimeout for broadcasting consumers.
func (s *Service) Report(ctx context.Context) *diagnostics.DrainReport {
	c := s.newCount()
	r := &diagnostics.DrainReport{BrokerName: s.BrokerName, State: s.State(), LogEnd: c.Store.Marks().Appended}
	for addr, ms := range c.FailingMs() {
		if ms > 0 {
			r.Unregistered = append(r.Unregistered, addr)
			s.restartQuietPeriod("")
		}
	}
	slices.Sort(r.Unregistered)
	quiet := s.quiet.Load()
	r.QuietMs, r.LastSendTopic = s.Clock.Since(quiet.since).Milliseconds(), quiet.lastTopic

	c.all()
	if r.State == diagnostics.Sealed {
		c.broadcasters(ctx)
	}
	r.Readers, r.Stored, r.Remaining = c.readers(), c.stored, c.remaining()
	return r
}

// AllRemaining is Report's Remaining without its limits. It reads every delayed and half message to find its topic.
func (s *Service) AllRemaining() []diagnostics.Remaining {
	c := s.newCount()
	c.complete = true
	c.all()
	return c.remaining()
}

func (s *Service) newCount() *count {
	return &count{Service: s, Sources: s.sources, entries: map[diagnostics.Remaining]int64{}, stored: map[string]int64{}, pulled: map[string][]pulledQueue{}}
}

func (c *count) all() {
	c.add(diagnostics.KindSend, "", "", int64(c.SendsInProgress()))
	c.unlisted = !c.ArchiveKnown()
	c.findGroups()
	c.timer()
	for _, topic := range c.Store.Topics() {
		for _, id := range c.Store.Queues(topic) {
			c.queue(topic, id)
		}
	}
	c.lightQueues()
}

// remaining returns the entries, the largest first.
func (c *count) remaining() (all []diagnostics.Remaining) {
	for entry, n := range c.entries {
		entry.Count = n
		all = append(all, entry)
	}
	slices.SortFunc(all, func(a, b diagnostics.Remaining) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group))
	})
	return all
}

// Readers reports only the consumer groups of each topic, for the drain of another replica group.
func (s *Service) Readers() *diagnostics.DrainReport {
	c := count{Service: s, Sources: s.sources}
	c.findGroups()
	return &diagnostics.DrainReport{BrokerName: s.BrokerName, Readers: c.readers()}
}

// readers returns DrainReport.Readers. It omits light queues, of which there can be millions.
func (c *count) readers() map[string][]string {
	readers := map[string][]string{}
	for topic, groups := range c.groupsOf {
		if !strings.HasPrefix(topic, message.LMQPrefix) && !message.IsRetryTopic(topic) {
			readers[topic] = groups
		}
	}
	for parent, groups := range c.Lite.BoundGroups() {
		readers[parent] = slices.Concat(readers[parent], groups)
	}
	return readers
}

func (c *count) add(kind, topic, group string, n int64) {
	if n <= 0 {
		return
	}
	key := diagnostics.Remaining{Kind: kind, Topic: topic, Group: group}
	if c.entries[key] == 0 && len(c.entries) >= maxEntries && !c.complete {
		key = diagnostics.Remaining{Kind: kind}
	}
	c.entries[key] += n
}

// findGroups fills groupsOf. It omits deleted groups, which may have left their offsets, but not a group that reads a topic on
// other Brokers and has never connected to this one.
func (c *count) findGroups() {
	c.groupsOf = map[string][]string{}
	add := func(group string, topics ...string) {
		if _, exists := c.Groups.Get(group); !exists {
			return
		}
		for _, topic := range topics {
			c.groupsOf[topic] = append(c.groupsOf[topic], group)
		}
	}
	for group, topics := range c.Offsets.TopicsByGroup() {
		add(group, topics...)
	}
	for _, p := range c.Offsets.Progress() { // it includes groups that only have start offsets
		add(p.Group, p.Topic)
		for id := range p.Committed {
			if _, awaited := c.Offsets.Beginning(p.Group, p.Topic, id); awaited {
				c.groupsOf[p.Topic] = append(c.groupsOf[p.Topic], p.Group)
				break
			}
		}
	}
	for _, topic := range c.Store.Topics() {
		for _, name := range c.Offsets.GroupsOf(topic) {
			add(strings.TrimSuffix(name, c.BroadcastSuffix), topic)
		}
	}
	for _, name := range c.Consumers.Names() {
		if group, ok := c.Consumers.Group(name); ok {
			add(name, slices.Collect(maps.Keys(group.Subscriptions()))...)
		}
	}
	for topic, groups := range c.groupsOf {
		slices.Sort(groups)
		c.groupsOf[topic] = slices.Compact(groups)
	}
}

// timer counts scheduled messages and POP records. It relies on the wheel being empty, not on the wheel's total, in which
// a repeated recall can offset another message.
func (c *count) timer() {
	first, end, _ := c.Store.QueueRangeWithUnconfirmed(message.TimerTopic, 0)
	if c.Timer == nil {
		c.add(diagnostics.KindScheduled, message.TimerTopic, "", end-first)
		return
	}
	state := c.Timer.State()
	unknown, known := state.Unentered, int64(0)
	if c.complete {
		c.waiting(diagnostics.KindScheduled, message.TimerTopic, 0, max(end-unknown, first), end)
		unknown = 0
	}
	if state.DueMs != 0 {
		for _, t := range c.Timer.Topics() {
			if t.Topic == "" {
				continue
			}
			kind := diagnostics.KindScheduled
			if known += t.Waiting; t.Topic == c.ReviveTopic {
				kind = diagnostics.KindPop
			}
			c.add(kind, t.Topic, "", t.Waiting)
		}
		if known == 0 || c.Timer.HasWaitingBefore(c.logStart) { // the timer's files do not record topics
			unknown += max(state.Waiting-known, 1)
		}
	}
	c.add(diagnostics.KindScheduled, message.TimerTopic, "", unknown)
}

func (c *count) queue(topic string, id int32) {
	first, _, _ := c.Store.QueueRange(topic, id) // with the archive, and without expired messages
	if c.unlisted && !c.IsSystemTopic(topic) {
		first = 0
	}
	_, end, _ := c.Store.QueueRangeWithUnconfirmed(topic, id)
	switch {
	case topic == message.TimerTopic, topic == message.OpHalfTopic:
	case topic == message.ScheduleTopic:
		next, _ := c.Delays.Get(id + 1)
		c.waiting(diagnostics.KindDelayed, topic, id, max(next, first), end)
	case topic == message.HalfTopic: // a decided message counts until the transaction check has passed it
		next, _ := c.Offsets.Query(message.TransConsumerGroup, topic, id)
		c.waiting(diagnostics.KindHalf, topic, id, max(next, first), end)
	case topic == message.TransCheckMaxTimeTopic:
		c.add(diagnostics.KindDeadLetter, topic, "", end-first)
	case message.IsDLQTopic(topic):
		group := strings.TrimPrefix(topic, message.DLQPrefix)
		if id == 0 {
			first += c.HandledDeadLetters(group)
		}
		c.add(diagnostics.KindDeadLetter, topic, group, end-first)
	case topic == c.ReviveTopic:
		if last, ok := c.Offsets.Query(message.ReviveGroup, topic, id); ok {
			first = max(first, last+1)
		}
		c.add(diagnostics.KindPop, topic, "", end-first)
	default:
		c.reserved(topic, id, first, end)
		if end > first && !message.IsRetryTopic(topic) {
			c.stored[topic] += end - first
		}
		// No group is expected to read traces or replies, and lightQueues counts the messages of lite topics.
		if len(c.groupsOf[topic]) > 0 || (!c.IsSystemTopic(topic) && !c.isLiteParent(topic)) {
			c.unconsumed(topic, topic, id, first, end)
		}
	}
}

// reserved counts all messages of a queue while its newest one is within the topic's reserve.time. The exact number would
// need a search in the archive.
func (c *count) reserved(topic string, id int32, first, end int64) {
	hours := c.ReserveHours(topic)
	if hours == 0 {
		return
	}
	local, _, _ := c.Store.QueueRangeWithUnconfirmed(topic, id)
	if local < end { // the archive deletes its expired messages itself
		if newestMs, ok := c.Store.StoreTime(topic, id, end-1); ok && c.Clock.Since(time.UnixMilli(newestMs)).Hours() > float64(hours) {
			return
		}
	}
	c.add(diagnostics.KindReserved, topic, "", end-first)
}

func (c *count) isLiteParent(name string) bool {
	topic, ok := c.Topics.Get(name)
	return ok && c.Store.HasLightQueues() && topic.Attributes["message.type"] == "LITE"
}

// waiting counts the messages of a system queue under their real topics.
func (c *count) waiting(kind, topic string, id int32, from, end int64) {
	for last := from + maxReads; from < end && (from < last || c.complete); from++ {
		target := topic
		if phyOffset, _, _, ok := c.Store.TagsCodeAt(topic, id, from); ok {
			if m, err := c.Store.Message(phyOffset); err == nil {
				target, _ = m.Property(message.PropRealTopic)
			}
		}
		if group, retry := strings.CutPrefix(target, message.RetryPrefix); retry {
			c.add(diagnostics.KindRetry, target, group, 1)
		} else {
			c.add(kind, target, "", 1)
		}
	}
	c.add(kind, topic, "", end-from)
}

// unconsumed counts, under the name shown, what each group has not consumed from a queue. Without a group, that is
// everything.
func (c *count) unconsumed(shown, topic string, id int32, first, end int64) {
	kind, owner := diagnostics.KindUnconsumed, ""
	if group, retry := strings.CutPrefix(topic, message.RetryPrefix); retry {
		kind, owner = diagnostics.KindRetry, group
	}
	if len(c.groupsOf[topic]) == 0 {
		c.add(kind, shown, owner, end-first)
	}
	for _, group := range c.groupsOf[topic] {
		if c.Lite.Parent(group) == shown {
			continue // lightQueues adds the lag of lite groups
		}
		original := c.OriginalTopic(shown, group)
		offset, broadcasting := c.offset(group, topic, id)
		c.add(kind, original, group, end-max(offset, first))
		if broadcasting && first < end && offset >= end && c.isReadable(topic, id) {
			queue := protocol.MessageQueue{BrokerName: c.BrokerName, Topic: topic, QueueID: id}
			c.pulled[group] = append(c.pulled[group], pulledQueue{queue, original, first, end})
		}
		c.add(diagnostics.KindPop, original, group, c.Inflight(pop.Queue{Topic: topic, Group: group, QueueID: id}))
	}
}

// offset returns the offset of a group's slowest consumer, or 0 if it has none. A group without connected consumers may
// have used either message model.
func (c *count) offset(group, topic string, id int32) (lowest int64, broadcasting bool) {
	var offsets []int64
	add := func(offset int64, ok bool) bool {
		if ok {
			offsets = append(offsets, offset)
		}
		return ok
	}
	pulled, broadcasting := c.BroadcastOffsets(group, topic)
	if broadcasting {
		add(pulled[id], true)
	} else if !add(c.Offsets.Query(group, topic, id)) {
		add(c.Offsets.Beginning(group, topic, id))
	}
	if _, connected := c.Consumers.Group(group); broadcasting || !connected {
		add(c.Offsets.Query(group+c.BroadcastSuffix, topic, id))
	}
	if len(offsets) == 0 {
		return 0, broadcasting
	}
	return slices.Min(offsets), broadcasting
}

// lightQueues counts lite topics under their parent topic, and the other light queues under their common prefix.
func (c *count) lightQueues() {
	if !c.Store.HasLightQueues() {
		return
	}
	for q := range c.Store.EachLightQueue("") {
		parent, _, _ := c.Lite.Split(q.Name)
		c.unconsumed(cmp.Or(parent, message.LMQPrefix), q.Name, 0, q.Min, q.Max)
	}
	for parent, groups := range c.Lite.BoundGroups() {
		for _, group := range groups {
			c.add(diagnostics.KindUnconsumed, parent, group, c.Lite.Lag(group))
		}
	}
}
