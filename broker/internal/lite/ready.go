// SPDX-License-Identifier: Apache-2.0

// ready.go: groups, clients and lite topics in memory, and the ready lists that connect them. The caller of each function
// holds Service.mu.

package lite

import (
	"slices"
	"strings"

	"rocketd/broker/internal/longpoll"
	"rocketd/remoting"
)

// group is a lite consumer group that has clients or deliveries.
type group struct {
	mode
	name    string
	clients map[string]*client
	// topics has, by light queue, the lite topics that are subscribed or in delivery. A wildcard group has only those with
	// a backlog.
	topics map[string]*topic
	shared *inbox // of all clients of a wildcard group, otherwise nil
}

// client is one consumer of a group.
type client struct {
	id    string
	user  string        // the ACL user who first used the id
	peer  remoting.Peer // of its last subscription request; may be nil
	inbox *inbox

	subscribed map[string]*link    // by light queue
	lost       map[string]bool     // exclusive lite topics that another client has taken over
	attempts   map[string][]*topic // its deliveries by attempt id

	seenMs, deliveredMs int64 // its last request, and its last pop with messages
}

// topic is the state of one group in one lite topic.
type topic struct {
	group    *group
	queue    string
	links    []*link
	reader   *read     // the pop that is reading its messages, or nil
	delivery *delivery // nil if all delivered messages are acknowledged

	blockedUntilMs int64
	heapIndex      int // in Service.blocked, or -1
}

// link connects a lite topic to an inbox. It is in the inbox's ready list while the lite topic can be popped.
type link struct {
	topic      *topic
	inbox      *inbox
	client     *client        // nil in a wildcard group
	index      int            // in topic.links
	prev, next *link          // nil unless it is ready
	lastSeek   *appliedOption // nil unless the client has subscribed with an offset option
}

// inbox is a ready list, and the key under which pops wait for it.
type inbox struct {
	key    longpoll.Key
	head   link // the sentinel of a circular list
	waking bool // it is in Service.wakes
}

// waiterGroup is the longpoll group of all pops that wait for an inbox, so that a wake-up reaches only one of them.
const waiterGroup = "lite"

// inboxKey cannot collide with a queue or another inbox, because no topic or group name contains '@'.
func inboxKey(group, clientID string) longpoll.Key {
	return longpoll.Key{Topic: "@" + group + "@" + clientID}
}

func newInbox(group, clientID string) *inbox {
	in := &inbox{key: inboxKey(group, clientID)}
	in.head.prev, in.head.next = &in.head, &in.head
	return in
}

// first returns the lite topic that has been ready for the longest time, or nil.
func (in *inbox) first() *topic { return in.head.next.topic }

func (l *link) enqueue() {
	head := &l.inbox.head
	l.prev, l.next = head.prev, head
	head.prev.next, head.prev = l, l
}

func (l *link) dequeue() {
	if l.next != nil {
		l.prev.next, l.next.prev = l.next, l.prev
		l.prev, l.next = nil, nil
	}
}

func (t *topic) link(in *inbox, c *client) *link {
	l := &link{topic: t, inbox: in, client: c, index: len(t.links)}
	t.links = append(t.links, l)
	return l
}

func (l *link) unlink() {
	l.dequeue()
	links := l.topic.links
	last := len(links) - 1
	links[l.index], links[last].index = links[last], l.index
	links[last] = nil
	l.topic.links = links[:last]
}

// topic returns the group's state in a lite topic, and creates it if necessary. The caller must refresh it.
func (g *group) topic(queue string) *topic {
	t := g.topics[queue]
	if t == nil {
		t = &topic{group: g, queue: strings.Clone(queue), heapIndex: -1}
		g.topics[t.queue] = t
		if g.wildcard {
			t.link(g.shared, nil)
		}
	}
	return t
}

// refresh restores the package's invariant for one lite topic, and frees its state if it is no longer needed.
func (s *Service) refresh(t *topic) {
	g := t.group
	busy := t.reader != nil || t.heapIndex >= 0
	subscribed := len(t.links) > 0 && len(g.clients) > 0
	ready := false
	if subscribed && !busy {
		next, end := s.position(g.name, t.queue)
		ready = next < end
	}
	for _, l := range t.links {
		if !ready {
			l.dequeue()
		} else if l.next == nil {
			l.enqueue()
			s.wake(l.inbox)
		}
	}
	if !busy && !ready && (g.wildcard || !subscribed) {
		s.endDelivery(t)
		delete(g.topics, t.queue)
	}
}

// refreshQueue is refresh for a lite topic for which the group may have no state.
func (s *Service) refreshQueue(g *group, queue string) {
	if t := g.topics[queue]; t != nil {
		s.refresh(t)
	} else if g.wildcard && len(g.clients) > 0 {
		s.refresh(g.topic(queue))
	}
}

// position returns the offset of a group's next message in a lite topic, and the end of the visible messages. A group
// without an offset starts at the first message that is left.
func (s *Service) position(group, queue string) (next, end int64) {
	next, end, _ = s.positionWithExpired(group, queue)
	return next, end
}

// positionWithExpired also counts the messages between the group's offset and next, which retention has deleted.
func (s *Service) positionWithExpired(group, queue string) (next, end, expired int64) {
	first, end, ok := s.store.QueueRange(queue, 0)
	if !ok {
		return 0, 0, 0
	}
	if next, ok = s.Offsets.Query(group, queue, 0); ok && next >= 0 {
		expired = max(first-next, 0)
	}
	if next > end && s.AcceptsWrites() {
		if q, _ := s.store.LightQueue(queue); next > q.Max {
			// The offset belongs to an earlier lite topic of this name. Duplicates are better than skipped messages.
			s.Offsets.Commit(group, queue, 0, first)
			next = first
		}
	}
	return min(max(next, first), end), end, expired
}

// wake makes unlock wake one pop that waits for the inbox.
func (s *Service) wake(in *inbox) {
	if !in.waking {
		in.waking = true
		s.wakes = append(s.wakes, in)
	}
}

// findGroup returns the state of a group, or nil. State from before a change of the group's mode is dropped.
func (s *Service) findGroup(name string, m mode) *group {
	g := s.groups[name]
	if g != nil && g.mode != m {
		s.dropGroup(g)
		return nil
	}
	return g
}

func (s *Service) addGroup(name string, m mode) *group {
	g := &group{mode: m, name: name, clients: map[string]*client{}, topics: map[string]*topic{}}
	if m.wildcard {
		g.shared = newInbox(name, "")
	}
	s.groups[name] = g
	s.parents[m.parent] = append(s.parents[m.parent], g)
	return g
}

func (s *Service) dropGroup(g *group) {
	for _, t := range g.topics {
		s.endDelivery(t)
	}
	for _, c := range g.clients {
		s.removeClient(g, c)
	}
	delete(s.groups, g.name)
	if s.parents[g.parent] = slices.DeleteFunc(s.parents[g.parent], func(other *group) bool { return other == g }); len(s.parents[g.parent]) == 0 {
		delete(s.parents, g.parent)
	}
}
