// SPDX-License-Identifier: Apache-2.0

// positions.go: the lag and the in-flight messages of all consumer groups, for internal/accounting/history. The lag is the one that
// mqadmin consumerProgress shows.

package monitor

import (
	"slices"
	"strconv"

	"rocketd/broker/internal/clients"
	"rocketd/broker/internal/pop"
	"rocketd/internal/model/timeseries"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

// maxAgeReads limits the messages that DescribeConsumers reads from the commit log.
const maxAgeReads = 2000

// EachPosition calls fn with the lag of every non-broadcast group in each of its topics. It does no disk I/O.
func (m *Monitor) EachPosition(fn func(timeseries.Position)) {
	for _, p := range m.Offsets.Progress() {
		if position, ok := m.position(&p, nil); ok {
			fn(position)
		}
	}
	m.eachLiteGroup(func(group, parent string) { fn(m.litePosition(group, parent)) })
}

// position sums a group's lag and in-flight messages over the queues of a topic. If behind is not nil, it is called
// with the first unconsumed offset of each queue that has lag.
func (m *Monitor) position(p *metadata.Progress, behind func(queueID int32, offset int64)) (timeseries.Position, bool) {
	sum := timeseries.Position{Topic: p.Topic, Group: p.Group}
	topic, ok := m.Topics.Get(p.Topic)
	if !ok || m.Broadcasts.IsBroadcasting(p.Group) || m.Unsubscribed(p.Group, p.Topic) || m.isLite(p.Group, p.Topic) {
		return sum, false
	}
	add := func(id int32) {
		_, end, _ := m.store.QueueRange(p.Topic, id)
		committed, popped := p.Committed[id], m.Popped(pop.Queue{Topic: p.Topic, Group: p.Group, QueueID: id})
		done := max(committed-popped.Inflight, 0)
		sum.Queues++
		sum.Done += done
		sum.Lag += max(end-done, 0)
		sum.Inflight += max(p.Pulled[id], committed, popped.OrderedEnd) - done
		if first := min(committed, popped.Oldest); behind != nil && first < end {
			behind(id, first)
		}
	}
	queues := clampQueues(topic.WriteQueueNums)
	for id := range queues {
		add(id)
	}
	for id := range p.Committed {
		if id >= queues { // a queue that was removed from the topic
			add(id)
		}
	}
	return sum, true
}

// DescribeConsumers fills in each group's in-flight messages, the age of its oldest POP message, and whether it uses
// gRPC.
func (m *Monitor) DescribeConsumers(group func(name string) *timeseries.Group) {
	reads := 0
	for _, p := range m.Offsets.Progress() {
		var behind func(int32, int64)
		if original := m.OriginalTopic(p.Topic, p.Group); original != p.Topic || m.Stats.Pops(p.Topic, p.Group) {
			behind = func(queueID int32, offset int64) {
				if reads++; reads <= maxAgeReads {
					g := group(p.Group)
					g.OldestMs = max(g.OldestMs, m.nowMs()-m.waitingSince(p.Topic, queueID, offset))
				}
			}
		}
		if position, ok := m.position(&p, behind); ok && position.Inflight > 0 {
			group(p.Group).Inflight += position.Inflight
		}
	}
	m.eachLiteGroup(func(name, _ string) {
		if lag := m.Lite.Lag(name); lag.OldestMs > 0 {
			g := group(name)
			g.Inflight, g.OldestMs = g.Inflight+lag.Inflight, max(g.OldestMs, m.nowMs()-lag.OldestMs)
		}
	})
	for _, name := range m.Consumers.Names() {
		info, ok := m.Consumers.Group(name)
		if ok && slices.ContainsFunc(info.Channels(), func(c clients.Client) bool { return remoting.ProtocolOf(c.Peer) == "grpc" }) {
			group(name).GRPC = true
		}
	}
}

// waitingSince returns the store time of a message. In a POP retry topic, where that is only the time of the last retry,
// it returns the time of the first delivery. It returns the current time if the message is gone.
func (m *Monitor) waitingSince(topic string, queueID int32, offset int64) int64 {
	first, _, _ := m.store.QueueRange(topic, queueID)
	offset = max(offset, first)
	if phyOffset, _, _, ok := m.store.TagsCodeAt(topic, queueID, offset); ok && message.IsRetryTopic(topic) {
		if retry, err := m.store.Message(phyOffset); err == nil {
			text, _ := retry.Property(message.PropFirstPopTime)
			if ms, err := strconv.ParseInt(text, 10, 64); err == nil && ms > 0 {
				return ms
			}
		}
	}
	return m.storeTime(topic, queueID, offset, m.nowMs())
}
