// SPDX-License-Identifier: Apache-2.0

// pop_model_ordered_test.go: ordered pops in the model of pop_model_test.go.

package broker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// maxInvisible is the longest invisible time in the model.
const maxInvisible = 15 * time.Second

// orderedGroup gets the messages of a queue in order, and the next ones once the previous are acknowledged or visible.
type orderedGroup struct {
	name, tag string // an empty tag matches all messages
	queues    map[orderedKey]*orderedQueue
	attempts  int
}

type orderedKey struct {
	topic   string
	queueID int32
}

type orderedQueue struct {
	messages []*orderedMessage
	attempt  string // the attempt id of the last pop
	popMs    int64  // the time of the last pop
	history  []string
}

type orderedMessage struct {
	body     string
	offset   int64
	visible  time.Time
	last     bool  // delivered by the last pop
	times    int32 // deliveries so far, not counting retried requests
	done     bool
	held, as *protocol.PopReceipt
}

func newOrderedGroup(name, tag string) *orderedGroup {
	return &orderedGroup{name: name, tag: tag, queues: map[orderedKey]*orderedQueue{}}
}

func (g *orderedGroup) sent(topic string, queueID int32, tag, body string) {
	if g.tag != "" && g.tag != tag {
		return
	}
	key := orderedKey{topic, queueID}
	if g.queues[key] == nil {
		g.queues[key] = &orderedQueue{}
	}
	g.queues[key].messages = append(g.queues[key].messages, &orderedMessage{body: body})
}

func (q *orderedQueue) record(now time.Time, format string, more ...any) {
	q.history = append(q.history, fmt.Sprint(now.UnixMilli(), " ", fmt.Sprintf(format, more...)))
}

// unacked returns the messages that the group has not acknowledged.
func (q *orderedQueue) unacked() (all []*orderedMessage) {
	for _, one := range q.messages {
		if !one.done {
			all = append(all, one)
		}
	}
	return all
}

// isRetry reports whether attempt repeats the last pop.
func (q *orderedQueue) isRetry(attempt string) bool { return attempt != "" && attempt == q.attempt }

func (q *orderedQueue) blocked(now time.Time, attempt string) bool {
	return !q.isRetry(attempt) && slices.ContainsFunc(q.unacked(), func(one *orderedMessage) bool { return now.Before(one.visible) })
}

// popInOrder pops messages in order and checks them against the model.
func (m *popModel) popInOrder(g *orderedGroup, topic string, queueID int32, most int, invisible time.Duration, attempt string) (got int) {
	m.t.Helper()
	fields := fmt.Sprintf("consumerGroup=%s queueId=%d maxMsgNums=%d invisibleTime=%d order=true attemptId=%s", g.name, queueID, most, invisible.Milliseconds(), attempt)
	if g.tag != "" {
		fields += " expType=TAG exp=" + g.tag
	}
	resp, now := m.call(protocol.PopMessage, popFields(topic, fields), ""), m.clock.Now()
	batches := map[orderedKey][]orderedMessage{}
	if resp.Code != protocol.PollingTimeout {
		require.Equal(m.t, protocol.Success, resp.Code, resp.Remark)
		bodies, receipts := popped(m.t, resp)
		counts, _ := resp.Field("orderCountInfo")
		for got = range bodies {
			r := &receipts[got]
			one := orderedMessage{body: bodies[got], offset: r.Offset, held: r}
			for entry := range strings.SplitSeq(counts, ";") {
				_, _ = fmt.Sscanf(entry, fmt.Sprintf("0 qo%d%%%%%d %%d", r.QueueID, r.Offset), &one.times)
			}
			key := orderedKey{topic, r.QueueID}
			batches[key] = append(batches[key], one)
		}
		got++
	}
	for key, q := range g.queues {
		if key.topic != topic || queueID >= 0 && key.queueID != queueID {
			continue
		}
		batch := batches[key]
		delete(batches, key)
		if len(batch) > 0 {
			q.got(m, g, batch, attempt, now, now.Add(invisible))
		} else if got < most && len(q.unacked()) > 0 {
			require.True(m.t, q.blocked(now, attempt), "%s misses %s of %v\n%s", g.name, q.unacked()[0].body, key, strings.Join(q.history, "\n"))
		}
	}
	require.Empty(m.t, batches, "%s got messages of a queue that it did not request", g.name)
	return got
}

// got checks a delivered batch: it starts at the first unacknowledged message and skips none. Acks for later messages
// are discarded.
func (q *orderedQueue) got(m *popModel, g *orderedGroup, batch []orderedMessage, attempt string, now, until time.Time) {
	m.t.Helper()
	q.record(now, "%s gets %d from %s on as %q until %d", g.name, len(batch), batch[0].body, attempt, until.UnixMilli())
	history := strings.Join(q.history, "\n")
	require.False(m.t, q.blocked(now, attempt), "it must wait\n%s", history)
	rest := batch
	for _, one := range q.messages {
		if len(rest) == 0 || rest[0].body != one.body {
			require.True(m.t, one.done && len(rest) == len(batch) || len(rest) == 0, "%s is left out\n%s", one.body, history)
			one.last, one.held, one.visible = false, nil, time.Time{}
			if len(rest) == 0 {
				one.done, one.times = false, 0
			}
			continue
		}
		times := one.times
		if one.last && q.isRetry(attempt) && times > 0 {
			times--
		}
		require.False(m.t, one.done && len(rest) == len(batch), "%s was already acknowledged\n%s", one.body, history)
		require.Equal(m.t, times, rest[0].times, "deliveries of %s before\n%s", one.body, history)
		*one = orderedMessage{body: one.body, offset: rest[0].offset, visible: until, last: true, times: rest[0].times + 1, held: rest[0].held, as: rest[0].held}
		rest = rest[1:]
	}
	require.Empty(m.t, rest, "out of order, or not for it\n%s", history)
	q.attempt, q.popMs = attempt, batch[0].held.PopTimeMs
}

// stepInOrder performs one random operation of an ordered consumer.
func (m *popModel) stepInOrder(g *orderedGroup, topic string) {
	m.t.Helper()
	invisible := time.Duration(1+m.rng.Intn(int(maxInvisible/time.Millisecond))) * time.Millisecond
	q := g.queues[orderedKey{topic, int32(m.rng.Intn(4))}]
	var held []*orderedMessage
	if q != nil {
		for _, one := range q.messages {
			if one.held != nil {
				held = append(held, one)
			}
		}
	}
	switch n := m.rng.Intn(20); {
	case n < 7 || len(held) == 0:
		attempt := ""
		if m.rng.Intn(5) > 0 {
			if m.rng.Intn(4) > 0 { // otherwise the response was lost and the request is retried
				g.attempts++
			}
			attempt = fmt.Sprint("try", g.attempts)
		}
		m.popInOrder(g, topic, int32(-1+m.rng.Intn(5)), 1+m.rng.Intn(32), invisible, attempt)
	case n < 15:
		for _, one := range held[m.rng.Intn(len(held)):] {
			m.ackInOrder(g, topic, q, one)
		}
	case n < 17:
		m.ackInOrder(g, topic, q, held[m.rng.Intn(len(held))])
	case n < 18:
		m.ackLate(g, topic, q)
	default:
		m.hideInOrder(g, topic, q, held[m.rng.Intn(len(held))], invisible)
	}
}

// handledInOrder sends a request about the message with this receipt.
func (m *popModel) handledInOrder(g *orderedGroup, topic string, r *protocol.PopReceipt, code int32, more string) *protocol.Command {
	m.t.Helper()
	return m.handled(&popGroup{name: g.name}, &popMessage{topic: topic, held: r}, code, more)
}

func (m *popModel) ackInOrder(g *orderedGroup, topic string, q *orderedQueue, one *orderedMessage) {
	m.t.Helper()
	m.handledInOrder(g, topic, one.held, protocol.AckMessage, "")
	q.record(m.clock.Now(), "%s is acknowledged with %s", one.body, one.held)
	one.done, one.held = true, nil
}

// ackLate acknowledges a message with a receipt that a later pop has invalidated.
func (m *popModel) ackLate(g *orderedGroup, topic string, q *orderedQueue) {
	m.t.Helper()
	for _, one := range q.messages {
		if one.as != nil && one.as.PopTimeMs != q.popMs {
			m.handledInOrder(g, topic, one.as, protocol.AckMessage, "")
			q.record(m.clock.Now(), "%s is acknowledged with the old %s", one.body, one.as)
			return
		}
	}
}

func (m *popModel) hideInOrder(g *orderedGroup, topic string, q *orderedQueue, one *orderedMessage, invisible time.Duration) {
	m.t.Helper()
	m.handledInOrder(g, topic, one.held, protocol.ChangeMessageInvisibleTime, fmt.Sprintf("invisibleTime=%d", invisible.Milliseconds()))
	q.record(m.clock.Now(), "%s is hidden for %s", one.body, invisible)
	one.visible = m.clock.Now().Add(invisible)
}

// topicDeleted drops the messages of a deleted topic.
func (g *orderedGroup) topicDeleted(topic string) {
	for key := range g.queues {
		if key.topic == topic {
			delete(g.queues, key)
		}
	}
}

// recreateOrderedGroup deletes a group and creates it again. It then gets all messages as first deliveries.
func (m *popModel) recreateOrderedGroup(g *orderedGroup) {
	m.t.Helper()
	m.remake(g.name)
	for _, q := range g.queues {
		q.record(m.clock.Now(), "the group is deleted")
		q.attempt, q.popMs = "", 0
		for i, one := range q.messages {
			q.messages[i] = &orderedMessage{body: one.body}
		}
	}
}

// drainInOrder pops and acknowledges all remaining messages, and checks that no more are delivered.
func (m *popModel) drainInOrder(g *orderedGroup) {
	m.t.Helper()
	for quiet := 0; quiet < 20; quiet++ {
		for _, topic := range []string{"T", "U"} {
			if m.popInOrder(g, topic, -1, 32, maxInvisible, "") > 0 {
				quiet = 0
			}
			for key, q := range g.queues {
				for _, one := range q.messages {
					if key.topic == topic && one.held != nil {
						m.ackInOrder(g, topic, q, one)
					}
				}
			}
		}
		m.pass(time.Second)
	}
	for key, q := range g.queues {
		require.Empty(m.t, q.unacked(), "%s has not got all of %v\n%s", g.name, key, strings.Join(q.history, "\n"))
	}
}
