// SPDX-License-Identifier: Apache-2.0

// model_test.go: a Broker with a short commit log and an archive responds as one that deletes nothing.

package retentiontest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const modelQueues = 3

var modelTopics = []string{"T", "U"}

type model struct {
	t                 *testing.T
	random            *rand.Rand
	tiered, reference *node
	sent              []sentMessage
	groups            int
}

type sentMessage struct {
	topic      string // empty after the deletion of the topic
	storeMs    int64
	phyOffsets map[*node]int64 // they differ, because pops write checkpoints
}

func TestArchiveRespondsAsABrokerThatDeletesNothing(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				m := &model{t: t, random: rand.New(rand.NewPCG(seed, 0))}
				m.reference = startNode(t, "", func(c *broker.Config) { c.FileReservedTime = 100_000 })
				m.tiered = startNode(t, "", func(c *broker.Config) {
					if c.ArchiveReservedTime = 1000; seed%2 == 1 {
						inBucket(c)
					}
				})
				m.tiered.clock.jump(m.reference.clock.Since(m.tiered.clock.Now()))
				m.both(func(n *node) { n.setTopic("U", "+reserve.time=2000") })
				for range 4 {
					for range 10 {
						m.step()
					}
					m.compare()
				}
				require.Positive(t, m.tiered.report().Archive.Objects)
				require.Positive(t, m.tiered.logStart())
				require.Zero(t, m.reference.logStart())
			})
		})
	}
}

func (m *model) both(do func(n *node)) {
	do(m.reference)
	do(m.tiered)
}

func (m *model) step() {
	for range m.random.IntN(20) {
		m.send()
	}
	topic := modelTopics[m.random.IntN(len(modelTopics))]
	switch m.random.IntN(12) {
	case 0:
		m.both((*node).restart)
	case 1:
		m.tiered.stop()
		require.NoError(m.t, vfs.RemoveAll(m.tiered.disk, catalogPath))
		m.both((*node).restart)
	case 2:
		m.both(func(n *node) {
			n.must(protocol.DeleteTopicInBroker, "topic="+topic, "")
			n.setTopic(topic, "")
		})
		for i := range m.sent {
			if m.sent[i].topic == topic {
				m.sent[i].topic = ""
			}
		}
	case 3:
		hours := 500 + m.random.IntN(2000)
		m.both(func(n *node) { n.setTopic(topic, fmt.Sprint("+reserve.time=", hours)) })
	case 4:
		m.both(func(n *node) {
			n.setTopic(topic, "+reserve.time=700")
			n.setTopic(topic, "-reserve.time")
		})
	default:
		d := time.Duration(m.random.IntN(60)) * time.Minute
		m.reference.clock.jump(d)
		m.tiered.pass(d)
	}
}

func (m *model) send() {
	topic, queueID := modelTopics[m.random.IntN(len(modelTopics))], m.random.IntN(modelQueues)
	properties := fmt.Sprintf("TAGS=%c n=%d", 'a'+m.random.IntN(3), m.random.IntN(10))
	body := fmt.Sprint(len(m.sent), strings.Repeat(".", m.random.IntN(300)))
	time.Sleep(time.Duration(m.random.IntN(3)) * time.Millisecond) // some messages have the same store time
	sent := sentMessage{topic, m.tiered.clock.Now().UnixMilli(), map[*node]int64{}}
	m.both(func(n *node) { sent.phyOffsets[n] = n.send(topic, queueID, properties, body) })
	m.sent = append(m.sent, sent)
}

func (m *model) equal(what string, ask func(n *node) any) {
	require.Equal(m.t, ask(m.reference), ask(m.tiered), what)
}

func (m *model) compare() {
	m.groups++
	for _, topic := range modelTopics {
		for id := range modelQueues {
			m.compareQueue(fmt.Sprint("topic=", topic, " queueId=", id))
		}
	}
	for i, sent := range m.sent {
		if phyOffset := sent.phyOffsets[m.tiered]; sent.topic == "" && phyOffset < m.tiered.logStart() {
			// As in Java, the commit log shows the messages of a deleted topic. The archive does not.
			require.Contains(m.t, m.tiered.view(phyOffset).Remark, "can not find message")
			continue
		}
		m.equal(fmt.Sprint("view of message ", i), func(n *node) any {
			resp := n.view(sent.phyOffsets[n])
			return []any{resp.Code, describe(n.decode(resp.Body))}
		})
	}
}

func (m *model) compareQueue(queue string) {
	offset := func(code int32, fields string) func(n *node) any {
		return func(n *node) any { return n.number(n.must(code, fields, ""), "offset") }
	}
	m.equal("min offset of "+queue, offset(protocol.GetMinOffset, queue))
	end := offset(protocol.GetMaxOffset, queue)(m.reference).(int64)
	for _, filter := range []string{"", "subscription=a||c", "expressionType=SQL92 subscription=n>6"} {
		for _, from := range []int64{0, m.random.Int64N(end + 1)} {
			fields := fmt.Sprint(queue, " ", filter, " maxMsgNums=", 1+m.random.IntN(32))
			m.equal(fmt.Sprint("pull from ", from, " with ", fields), func(n *node) any { return describe(n.drain(from, fields)) })
		}
	}
	for range 20 {
		atMs := m.sent[m.random.IntN(len(m.sent))].storeMs + m.random.Int64N(3) - 1
		for _, boundary := range []string{"LOWER", "UPPER"} {
			fields := fmt.Sprint(queue, " timestamp=", atMs, " boundaryType=", boundary)
			m.equal("search with "+fields, offset(protocol.SearchOffsetByTimestamp, fields))
		}
	}
	m.equal("pop of "+queue, func(n *node) any {
		var all []message.Message
		for {
			resp := n.pop(fmt.Sprint(queue, " invisibleTime=864000000 consumerGroup=Pop", m.groups))
			if resp.Code != protocol.Success {
				require.Len(m.t, all, int(end), resp.Remark)
				return describe(all)
			}
			all = append(all, n.decode(resp.Body)...)
		}
	})
}

func describe(messages []message.Message) (all []string) {
	for i := range messages {
		m := &messages[i]
		tags, _ := m.Property(message.PropTags)
		all = append(all, fmt.Sprintf("%s/%d@%d %d %s %s", m.Topic, m.QueueID, m.QueueOffset, m.StoreTimestampMs, tags, m.Body))
	}
	return all
}
