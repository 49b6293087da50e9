// SPDX-License-Identifier: Apache-2.0

// A push consumer moves messages to its dead-letter queue, and two operators discard and redrive them. The group owes every
// message, so the checker finds one that is marked as redriven without arriving.

package workload

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rocketd/internal/model/deadletter"
	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Redrive is the workload that redrives dead letters.
const Redrive = "redrive"

// deadStates has the subjects of the acknowledged changes.
type deadStates struct{ acknowledged sync.Map }

func redrive(l *load) {
	l.useTopic(1, "")
	l.subscribe(history.Subscription{})
	l.createTopic(message.DLQTopic(l.topic), 1, "")
	l.consume("consumer", &puller{group: l.topic, sendBack: giveUp}, slices.Concat(l.queues, l.createTopic(message.RetryTopic(l.topic), 1, "")))
	l.produce(300*time.Millisecond, sendPlain)
	d := &deadStates{}
	for range 2 {
		c := l.newClient("admin")
		c.route = l.operator.route
		go func() {
			for <-l.started; c.sleep(c.upTo(time.Second, 8*time.Second)); {
				d.change(c, pick(c.random, c.env.Brokers...))
			}
		}()
	}
	l.readBack = func(c *client) {
		for _, broker := range c.env.Brokers {
			d.verify(c, broker)
		}
	}
}

// giveUp moves half of the deliveries to the dead-letter queue, also those of redriven messages.
func giveUp(c *client, op history.Op, m *message.Message) bool {
	if !c.misbehaves(2) {
		return false
	}
	op.Kind = history.SendBack
	h := &protocol.SendBackHeader{PhyOffset: m.PhyOffset, Group: op.Group, DelayLevel: -1, OriginMsgID: m.UniqKey(), OriginTopic: c.topic}
	return c.do(op, c.master(op.Queue.Broker), addressed(op.Queue, protocol.NewRequest(protocol.ConsumerSendMsgBack, h))).ok()
}

func (c *client) deadLetters(code int32, broker string, request deadletter.Request) (result deadletter.Response, r response) {
	req := protocol.NewRequest(code, &protocol.DeadLettersHeader{Group: c.topic, BrokerName: broker})
	request.List, request.Consumer = true, deadletter.Remoting
	req.Body, _ = json.Marshal(request)
	if r = c.call(c.master(broker), req); r.ok() {
		must(json.Unmarshal(r.Body, &result))
	}
	return result, r
}

// reachedOp is about the fact that a dead letter is in a state, or in a later one.
func reachedOp(kind history.Kind, broker string, l deadletter.Letter, state deadletter.State) history.Op {
	subject := fmt.Sprintf("the mark %s of the dead letter %s at %d", state, l.MessageID, l.PhyOffset)
	return history.Op{Kind: kind, Subject: subject, Queue: history.Queue{Broker: broker}, Value: "set"}
}

func (d *deadStates) change(c *client, broker string) {
	code, state := protocol.RedriveDeadLetters, deadletter.Redriven
	request := deadletter.Request{Selection: deadletter.Selection{States: []deadletter.State{deadletter.New, deadletter.Discarded}}, Limit: deadletter.MaxLimit}
	if c.misbehaves(3) {
		code, state = protocol.DiscardDeadLetters, deadletter.Discarded
	}
	if c.misbehaves(2) {
		request.Limit = 1 + c.intN(4)
	}
	result, r := c.deadLetters(code, broker, request)
	if slices.ContainsFunc(result.Topics, func(t deadletter.TopicCount) bool { return t.Problem != "" }) {
		return // a promoted slave may lack the group until its next heartbeat
	}
	for _, l := range result.Letters {
		op := reachedOp(history.Set, broker, l, state)
		d.acknowledged.Store(op.Subject, true)
		c.observe(op, r)
	}
}

// verify reads the acknowledged states back. Whatever has failed, a dead letter has one copy if it is redriven, and otherwise none.
func (d *deadStates) verify(c *client, broker string) {
	letters := map[int64]deadletter.Letter{}
	request := deadletter.Request{Selection: deadletter.Selection{States: deadletter.States}, Limit: deadletter.MaxLimit}
	var result deadletter.Response
	for !result.Done {
		r := c.retry(func() (r response) {
			result, r = c.deadLetters(protocol.GetDeadLetters, broker, request)
			return r
		})
		if !r.ok() {
			c.observe(history.Op{Kind: history.Expect, Subject: "the dead letters of " + broker, Value: "cannot be listed: " + r.String()}, r)
			return
		}
		for _, l := range result.Letters {
			letters[l.Offset] = l
			for rank, state := range deadletter.States {
				op := reachedOp(history.Get, broker, l, state)
				if slices.Index(deadletter.States, l.State) < rank {
					op.Value = ""
				}
				if _, ok := d.acknowledged.Load(op.Subject); ok {
					c.observe(op, r)
				}
			}
		}
		request.From = result.Next
	}
	copies, complete := c.countCopies(broker)
	for _, offset := range slices.Sorted(maps.Keys(letters)) {
		l, n := letters[offset], copies[fmt.Sprint(offset)]
		op := history.Op{Kind: history.Expect, Subject: fmt.Sprintf("the dead letter %d of %s", offset, broker)}
		// The operators may have redriven a letter since the list, and retention may have deleted the copy of an archived one.
		if n > 1 || (l.State == deadletter.Redriven && n == 0 && complete) {
			op.Value = fmt.Sprintf("is %s, and has %d copies", l.State, n)
		}
		c.record(op)
	}
}

// countCopies counts the messages in the retry topic by the offset of their dead letter, and reports whether none is deleted.
func (c *client) countCopies(broker string) (copies map[string]int, complete bool) {
	q, reader := history.Queue{Broker: broker, Topic: message.RetryTopic(c.topic)}, &puller{group: "TOOLS_CONSUMER", own: true}
	copies, complete = map[string]int{}, true
	for offset := int64(0); ; {
		r := c.call(c.master(broker), reader.request(q, offset, 0))
		for _, m := range r.messages() {
			id, _ := m.Property(message.PropResendID)
			_, letter, _ := strings.Cut(id, "-")
			copies[letter]++
		}
		complete = complete && (r.ok() || r.Code == protocol.PullNotFound)
		next := r.number("nextBeginOffset")
		if next <= offset {
			return copies, complete
		}
		offset = next
	}
}
