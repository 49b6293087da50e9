// SPDX-License-Identifier: Apache-2.0

// paths_test.go: the durable paths of remoting clients.

package fsyncs

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// path is one row of the table.
type path struct {
	name string
	// prepare sets up n operations while the disk is fast.
	prepare func(c *cluster, n int) work
	burst   int // if not 0, so many operations become due together, and no client causes them
	kind    kind
}

// kind says how many fsyncs a path may wait for.
type kind int

const (
	oneRequest   kind = iota // one
	oneAppend                // one, although the request has several records
	waitsForNone             // a power loss only repeats a delivery
	overlapped               // two at most: the first of several concurrent appends starts an fsync, and the others share the next
	savesTable               // those of a metadata table, too
)

// work performs the operations 0 to n-1, in any order.
type work struct {
	do  func(i int)
	due time.Time // of a burst
}

var remotingPaths = []path{
	{name: "Send", prepare: sends("", "")},
	{name: "Batch of 32", prepare: batches},
	{name: "Deduplicated send", prepare: sends("+duplicate.window.seconds=60", "")},
	{name: "Send to a lite topic", prepare: sends("+message.type=LITE", "__LITE_TOPIC=a")},
	{name: "Send to light queues", prepare: sends("", "INNER_MULTI_DISPATCH=%LMQ%a,%LMQ%b")},
	{name: "Reply", prepare: replies},
	{name: "Half message", prepare: halves},
	{name: "Commit", prepare: ends(protocol.TransactionCommit)},
	{name: "Rollback", prepare: ends(protocol.TransactionRollback)},
	{name: "Scheduled send", prepare: sends("", "TIMER_DELAY_SEC=3600")},
	{name: "Send with a delay level", prepare: sends("", "DELAY=18")},
	{name: "Recall", prepare: recalls},
	{name: "Delivery of a scheduled message", kind: overlapped, prepare: dueByTimer, burst: 2000},
	{name: "Delivery of a delay level or retry", kind: overlapped, prepare: dueByLevel, burst: 2000},
	{name: "Send-back", prepare: sendBacks(18)},
	{name: "Dead letter", prepare: sendBacks(-1)},
	{name: "Pop", kind: waitsForNone, prepare: pops(false)},
	{name: "Ack", prepare: withReceipts(protocol.AckMessage)},
	{name: "Pop, then ack", prepare: pops(true)},
	{name: "Batch ack of 8 pops", kind: oneAppend, prepare: batchAcks},
	{name: "Change of the invisible time", kind: oneAppend, prepare: withReceipts(protocol.ChangeMessageInvisibleTime)},
	{name: "Ordered pop, then ack", kind: waitsForNone, prepare: orderedPops},
	{name: "First send to a new topic", kind: savesTable, prepare: firstSends},
	{name: "First pull of a new group", kind: savesTable, prepare: firstPulls},
	{name: "First pop of a new group", kind: savesTable, prepare: firstPops},
}

func sendFields(topic, properties string) string {
	var text []byte
	for pair := range strings.FieldsSeq(properties) {
		name, value, _ := strings.Cut(pair, "=")
		text = message.AppendProperty(text, name, value)
	}
	return fmt.Sprintf("producerGroup=P topic=%s defaultTopic=TBW102 defaultTopicQueueNums=1 queueId=0 sysFlag=0 bornTimestamp=%d flag=0 properties=%s",
		topic, time.Now().UnixMilli(), text)
}

func field(resp *protocol.Command, name string) string {
	value, _ := resp.Field(name)
	return value
}

func (c *cluster) send(topic, properties string) *protocol.Command {
	return c.call(protocol.SendMessage, sendFields(topic, "UNIQ_KEY="+c.name()+" "+properties), "x")
}

// sendAll sends n messages concurrently.
func (c *cluster) sendAll(n int, topic, properties string) []*protocol.Command {
	sent := make([]*protocol.Command, n)
	concurrently(n, n, func(i int) { sent[i] = c.send(topic, properties) })
	return sent
}

func (c *cluster) phyOffset(sent *protocol.Command) int64 {
	_, offset, err := message.ParseOffsetMsgID(field(sent, "msgId"))
	require.NoError(c.t, err)
	return offset
}

// visible returns the max offset of a topic's queue.
func (c *cluster) visible(topic string) int {
	n, err := strconv.Atoi(field(c.call(protocol.GetMaxOffset, "queueId=0 topic="+topic, ""), "offset"))
	require.NoError(c.t, err)
	return n
}

func sends(attributes, properties string) func(*cluster, int) work {
	return func(c *cluster, _ int) work {
		topic := c.newTopic(attributes)
		return work{do: func(int) { c.send(topic, properties) }}
	}
}

func batches(c *cluster, _ int) work {
	var body []byte
	for range 32 {
		body = message.AppendBatchItem(body, 0, []byte("x"), "")
	}
	topic := c.newTopic("")
	return work{do: func(int) { c.call(protocol.SendMessage, sendFields(topic, "")+" batch=true", string(body)) }}
}

func replies(c *cluster, _ int) work {
	topic := c.newTopic("")
	c.call(protocol.HeartBeat, "", `{"clientID":"requester","producerDataSet":[{"groupName":"P"}]}`)
	return work{do: func(int) { c.call(protocol.SendReplyMessage, sendFields(topic, "REPLY_TO_CLIENT=requester"), "x") }}
}

func (c *cluster) sendHalf(topic string) *protocol.Command {
	return c.call(protocol.SendMessage, sendFields(topic, "TRAN_MSG=true PGROUP=P UNIQ_KEY="+c.name())+" sysFlag=4", "x")
}

func halves(c *cluster, _ int) work {
	topic := c.newTopic("")
	return work{do: func(int) { c.sendHalf(topic) }}
}

func ends(decision int32) func(*cluster, int) work {
	return func(c *cluster, n int) work {
		topic, sent := c.newTopic(""), make([]*protocol.Command, n)
		concurrently(n, n, func(i int) { sent[i] = c.sendHalf(topic) })
		return work{do: func(i int) {
			c.call(protocol.EndTransaction, fmt.Sprintf("producerGroup=P tranStateTableOffset=%s commitLogOffset=%d commitOrRollback=%d msgId=%s",
				field(sent[i], "queueOffset"), c.phyOffset(sent[i]), decision, field(sent[i], "transactionId")), "")
		}}
	}
}

func recalls(c *cluster, n int) work {
	topic := c.newTopic("")
	sent := c.sendAll(n, topic, "TIMER_DELAY_SEC=3600")
	return work{do: func(i int) {
		c.call(protocol.RecallMessage, "producerGroup=P topic="+topic+" recallHandle="+field(sent[i], "recallHandle"), "")
	}}
}

func (c *cluster) awaitDelivery(topic string, n int, due time.Time) work {
	return work{due: due, do: func(int) { c.until("all are delivered", func() bool { return c.visible(topic) == n }) }}
}

func dueByTimer(c *cluster, n int) work {
	topic := c.newTopic("")
	due := time.Now().Add(2 * time.Second).Truncate(time.Millisecond)
	c.sendAll(n, topic, fmt.Sprint("TIMER_DELIVER_MS=", due.UnixMilli()))
	return c.awaitDelivery(topic, n, due)
}

func dueByLevel(c *cluster, n int) work {
	topic := c.newTopic("")
	due := time.Now().Add(time.Second)
	c.sendAll(n, topic, "DELAY=1")
	return c.awaitDelivery(topic, n, due)
}

func sendBacks(level int) func(*cluster, int) work {
	return func(c *cluster, n int) work {
		group, sent := c.newGroup(""), c.sendAll(n+1, c.newTopic(""), "")
		do := func(i int) {
			c.call(protocol.ConsumerSendMsgBack, fmt.Sprintf("group=%s offset=%d delayLevel=%d", group, c.phyOffset(sent[i]), level), "")
		}
		do(n) // creates the group's topics
		return work{do: do}
	}
}

// consumer pops from a topic of its own.
type consumer struct {
	*cluster
	topic, group string
}

// newConsumer has already popped once, and n messages wait for it.
func (c *cluster) newConsumer(n int, more string) consumer {
	p := consumer{c, c.newTopic(""), c.newGroup("")}
	c.sendAll(n+1, p.topic, "")
	p.withReceipt(protocol.AckMessage, p.pop(more))
	return p
}

func (p consumer) popFields() string {
	return fmt.Sprintf("consumerGroup=%s topic=%s queueId=-1 maxMsgNums=1 invisibleTime=600000 pollTime=20000 bornTime=0 initMode=0 ", p.group, p.topic)
}

// pop returns the receipt of one message.
func (p consumer) pop(more string) protocol.PopReceipt {
	resp := p.call(protocol.PopMessage, p.popFields()+more, "")
	offset := message.RecordQueueOffset(resp.Body)
	r := protocol.PopReceipt{StartOffset: offset, Offset: offset, Retry: protocol.PopFromTopic, BrokerName: "broker-a"}
	_, err := fmt.Sscan(field(resp, "popTime")+" "+field(resp, "invisibleTime")+" "+field(resp, "reviveQid"), &r.PopTimeMs, &r.InvisibleMs, &r.ReviveQueue)
	require.NoError(p.t, err)
	return r
}

func (p consumer) popAll(n int) (receipts []protocol.PopReceipt) {
	for range n {
		receipts = append(receipts, p.pop(""))
	}
	return receipts
}

func (p consumer) withReceipt(code int32, r protocol.PopReceipt) {
	p.call(code, fmt.Sprintf("consumerGroup=%s topic=%s queueId=0 offset=%d invisibleTime=600000 extraInfo=%s",
		p.group, p.topic, r.Offset, strings.ReplaceAll(r.String(), " ", "␣")), "")
}

func pops(ack bool) func(*cluster, int) work {
	return func(c *cluster, n int) work {
		p := c.newConsumer(n, "")
		return work{do: func(int) {
			if r := p.pop(""); ack {
				time.Sleep(fsyncTime / 25) // the consumer works
				p.withReceipt(protocol.AckMessage, r)
			}
		}}
	}
}

func orderedPops(c *cluster, n int) work {
	p := c.newConsumer(n, "order=true")
	return work{do: func(int) { p.withReceipt(protocol.AckMessage, p.pop("order=true")) }}
}

func withReceipts(code int32) func(*cluster, int) work {
	return func(c *cluster, n int) work {
		p := c.newConsumer(n, "")
		receipts := p.popAll(n)
		return work{do: func(i int) { p.withReceipt(code, receipts[i]) }}
	}
}

func batchAcks(c *cluster, n int) work {
	const entries = 8
	p := c.newConsumer(n*entries, "")
	receipts := p.popAll(n * entries)
	return work{do: func(i int) {
		body := protocol.BatchAckBody{BrokerName: "broker-a"}
		for _, r := range receipts[i*entries:][:entries] {
			body.Acks = append(body.Acks, protocol.BatchAck{ConsumerGroup: p.group, Topic: p.topic, Retry: r.Retry, StartOffset: r.StartOffset,
				ReviveQueue: r.ReviveQueue, PopTimeMs: r.PopTimeMs, InvisibleMs: r.InvisibleMs, Bits: protocol.BitSet{1}})
		}
		text, err := fastjson.Marshal(&body)
		require.NoError(c.t, err)
		c.call(protocol.BatchAckMessage, "", string(text))
	}}
}

func firstSends(c *cluster, _ int) work { return work{do: func(int) { c.send(c.name(), "") }} }

func firstPulls(c *cluster, _ int) work {
	topic := c.newTopic("")
	c.send(topic, "")
	return work{do: func(int) {
		c.call(protocol.PullMessage, "consumerGroup="+c.name()+" topic="+topic+
			" queueId=0 queueOffset=0 maxMsgNums=1 sysFlag=4 commitOffset=0 suspendTimeoutMillis=0 subscription=* subVersion=0 expressionType=TAG", "")
	}}
}

func firstPops(c *cluster, n int) work {
	topic, groups := c.newConsumer(0, "").topic, make([]string, n)
	concurrently(n, n, func(i int) { groups[i] = c.newGroup("") })
	return work{do: func(i int) { consumer{c, topic, groups[i]}.pop("initMode=1") }}
}
