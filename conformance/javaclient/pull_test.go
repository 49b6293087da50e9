// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// startLitePull starts a DefaultLitePullConsumer with auto-commit off.
func (j *client) startLitePull(group string, subscribe string) *object {
	j.t.Helper()
	o := j.newClient(litePullClass, fields{"consumerGroup": group, "autoCommit": false, "pollTimeoutMillis": 200})
	if subscribe != "" {
		o.call(nil, "subscribe", subscribe, "*")
	}
	return o.start()
}

// poll polls a lite pull consumer until it has returned count messages.
func (o *object) poll(count int) (all []received) {
	o.t.Helper()
	eventually(o.t, "the polled messages", func() bool {
		var some []received
		o.call(&some, "poll")
		all = append(all, some...)
		return len(all) >= count
	})
	require.Len(o.t, all, count)
	return all
}

// pollFrom polls until it has count consecutive messages starting at offset. It skips other messages, because the
// client still delivers the result of a pull that was in flight during a seek.
func (o *object) pollFrom(offset int64, count int) {
	o.t.Helper()
	next := offset
	eventually(o.t, fmt.Sprintf("%d messages from offset %d", count, offset), func() bool {
		var some []received
		o.call(&some, "poll")
		for _, m := range some {
			if m.QueueOffset == next && next < offset+int64(count) {
				next++
			}
		}
		return next == offset+int64(count)
	})
}

func TestLitePullSubscribe(t *testing.T) {
	each(t, forms, func(t *testing.T, j *client) {
		const count, queues = 60, 3
		topic, group, p := j.newTopic(queues), j.unique("group"), j.startProducer(nil)
		messages := newMessages(topic, 0, count)
		byID := map[string]int{}
		for i, r := range p.send("sync", messages) {
			byID[r.MsgID] = i
		}
		first := j.startLitePull(group, topic)
		for _, m := range first.poll(count) {
			i, known := byID[m.MsgID]
			require.True(t, known, m.MsgID)
			delete(byID, m.MsgID)
			requireSame(t, messages[i], m)
		}
		// The client commits offsets one-way, so a commit in flight at shutdown may be lost, with the Java Broker too.
		for queue := range int32(queues) {
			_, end, err := j.c.Range(topic, queue)
			require.NoError(t, err)
			eventually(t, "the offset", func() bool {
				first.call(nil, "commitSync")
				return j.committed(group, topic, queue) == end
			})
		}
		first.call(nil, "shutdown")

		p.send("sync", newMessages(topic, count, 10))
		second := j.startLitePull(group, topic)
		for _, m := range second.poll(10) {
			require.NotContains(t, byID, m.MsgID)
		}
	})
}

// startingQueues exceeds the 20 pull threads of a lite pull consumer, so some pull tasks wait for a thread.
const startingQueues = 32

// nothingIsRecent keeps new groups from starting at offset 0.
var nothingIsRecent = target.Options{Broker: map[string]string{"accessMessageInMemoryMaxRatio": "0"}}

// startLitePullWithWaitingTasks subscribes to a topic in which every other queue has a message, and waits for the rebalance.
func (j *client) startLitePullWithWaitingTasks(p *object, model string) (lite *object, queues []queue) {
	topic, group := j.newTopic(startingQueues), j.unique("group")
	for id := int32(0); id < startingQueues; id += 2 {
		p.sendTo(queue{topic, "broker-a", id}, newMessages(topic, 0, 1))
	}
	j.stored(topic, startingQueues/2)
	lite = j.newClient(litePullClass, fields{"consumerGroup": group, "pollTimeoutMillis": 200, "messageModel": model})
	lite.call(nil, "subscribe", topic, "*")
	lite.start()
	eventually(j.t, "the rebalance", func() bool {
		lite.call(&queues, "assignment")
		return len(queues) == startingQueues
	})
	eventually(j.t, "the heartbeat, for which a broadcasting consumer does not wait", func() bool {
		resp, err := j.c.Request(protocol.NewRequest(protocol.GetConsumerConnectionList, &protocol.ConsumerConnectionHeader{ConsumerGroup: group}))
		return err == nil && resp.Code == protocol.Success
	})
	return lite, queues
}

// requireDelivery sends a message to each queue, and requires that the consumer gets only these.
func requireDelivery(t *testing.T, p, lite *object, queues []queue) {
	var want, got []string
	for _, q := range queues {
		want = append(want, p.sendTo(q, newMessages(q.Topic, 1, 1))[0].MsgID)
	}
	for _, m := range lite.poll(len(queues)) {
		got = append(got, m.MsgID)
	}
	require.ElementsMatch(t, want, got)
}

// A lite pull consumer chooses its start in the rebalance, and again when the queue's pull task gets a thread. Java skips the
// messages that arrive in between.
func TestLitePullSkipsNothingWhileItsTasksWait(t *testing.T) {
	eachAlone(t, releases, nothingIsRecent, func(t *testing.T, j *client) {
		p := j.startProducer(nil)
		for _, model := range []string{"CLUSTERING", "BROADCASTING"} {
			lite, queues := j.startLitePullWithWaitingTasks(p, model)
			requireDelivery(t, p, lite, queues)
		}
	})
}

// These calls send the same two queries as a pull task.
func TestLitePullSeeksToTheRealEndWhileItsTasksWait(t *testing.T) {
	eachAlone(t, releases, nothingIsRecent, func(t *testing.T, j *client) {
		p := j.startProducer(nil)
		lite, queues := j.startLitePullWithWaitingTasks(p, "CLUSTERING")
		lite.call(nil, "pause", queues)
		for _, q := range queues {
			p.sendTo(q, newMessages(q.Topic, 2, 1))
		}
		j.stored(queues[0].Topic, startingQueues/2+startingQueues)
		for _, q := range queues {
			lite.call(nil, "committed", q)
			lite.call(nil, "seekToEnd", q)
		}
		lite.call(nil, "resume", queues)
		requireDelivery(t, p, lite, queues)
	})
}

// rocketd rewinds the groups of a recreated topic, as after a loss of messages, but not a consumer that seeks.
func TestLitePullSeeksInARecreatedTopic(t *testing.T) {
	each(t, releases, func(t *testing.T, j *client) {
		topic, group, p := j.newTopic(1), j.unique("group"), j.startProducer(nil)
		q := queue{topic, "broker-a", 0}
		p.sendTo(q, newMessages(topic, 0, 1))
		j.stored(topic, 1)
		for _, req := range []*protocol.Command{
			{Code: protocol.UpdateAndCreateSubscriptionGroup, Body: fmt.Appendf(nil, `{"groupName":%q}`, group)},
			protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: group, Topic: topic, CommitOffset: 1}),
			{Code: protocol.DeleteTopicInBroker, Fields: []protocol.Field{{Key: "topic", Value: topic}}},
		} {
			resp, err := j.c.Request(req)
			require.NoError(t, err)
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
		require.NoError(t, j.c.CreateTopic(topic, 1))
		p.sendTo(q, newMessages(topic, 1, 10))
		j.stored(topic, 10)

		lite := j.newClient(litePullClass, fields{"consumerGroup": group, "autoCommit": false, "pollTimeoutMillis": 200})
		lite.call(nil, "assign", []queue{q})
		lite.call(nil, "pause", []queue{q}) // so that the first pull follows the seek
		lite.start().call(nil, "seek", q, 7)
		lite.call(nil, "resume", []queue{q})
		require.EqualValues(t, 7, lite.poll(3)[0].QueueOffset)
	})
}

func TestLitePullAssign(t *testing.T) {
	each(t, releases, func(t *testing.T, j *client) {
		const each = 20
		topic, group, p := j.newTopic(2), j.unique("group"), j.startProducer(nil)
		for id := range int32(2) {
			require.Len(t, p.sendTo(queue{topic, "broker-a", id}, newMessages(topic, int(id)*each, each)), each)
		}
		require.Len(t, j.stored(topic, 2*each), 2*each)
		lite := j.startLitePull(group, "")
		var queues []queue
		lite.call(&queues, "fetchMessageQueues", topic)
		q0, q1 := queue{topic, "broker-a", 0}, queue{topic, "broker-a", 1}
		require.ElementsMatch(t, []queue{q0, q1}, queues)

		lite.call(nil, "assign", []queue{q1})
		lite.call(nil, "seek", q1, 12)
		lite.pollFrom(12, each-12)
		lite.call(nil, "seekToEnd", q1)
		p.send("sync", newMessages(topic, 2*each, 2)) // one for each queue
		lite.pollFrom(each, 1)
		lite.call(nil, "seekToBegin", q1)
		lite.pollFrom(0, each+1)

		var offset *int64
		lite.call(&offset, "offsetForTimestamp", q1, time.Now().Add(-time.Hour).UnixMilli())
		require.NotNil(t, offset)
		require.Zero(t, *offset)
		lite.call(nil, "commitSync", map[string]int64{q1.String(): 7}, true)
		eventually(t, "the committed offset", func() bool { return j.committed(group, topic, 1) == 7 })
		lite.call(&offset, "committed", q1)
		require.EqualValues(t, 7, *offset)

		lite.call(nil, "assign", []queue{q0})
		eventually(t, "the other queue", func() bool {
			var some []received
			lite.call(&some, "poll")
			return len(some) > 0 && some[0].QueueID == 0
		})
	})
}

// pullResult is a Java PullResult.
type pullResult struct {
	PullStatus                            string
	NextBeginOffset, MinOffset, MaxOffset int64
	MsgFoundList                          []received
}

func TestPullConsumer(t *testing.T) {
	each(t, forms, func(t *testing.T, j *client) {
		const count = 20
		topic, group, p := j.newTopic(1), j.unique("group"), j.startProducer(nil)
		messages := newMessages(topic, 0, count)
		for i := range messages {
			messages[i].Tags = []string{"TagA", "TagB"}[i%2]
		}
		p.send("sync", messages)
		require.Len(t, j.stored(topic, count), count)
		puller := j.newClient(pullClass, fields{"consumerGroup": group}).start()
		var queues []queue
		puller.call(&queues, "fetchSubscribeMessageQueues", topic)
		q := queue{topic, "broker-a", 0}
		require.Equal(t, []queue{q}, queues)

		pull := func(tags string, from, maxNums int) (r pullResult) {
			t.Helper()
			puller.call(&r, "pull", q, tags, from, maxNums)
			return r
		}
		r := pull("*", 5, 8)
		require.Equal(t, pullResult{"FOUND", 13, 0, count, nil}, pullResult{r.PullStatus, r.NextBeginOffset, r.MinOffset, r.MaxOffset, nil})
		require.Len(t, r.MsgFoundList, 8)
		for i, m := range r.MsgFoundList {
			requireSame(t, messages[5+i], m)
			require.EqualValues(t, 5+i, m.QueueOffset)
		}
		r = pull("TagB", 0, 32)
		require.Len(t, r.MsgFoundList, count/2)
		require.EqualValues(t, count, r.NextBeginOffset)
		r = pull("TagZ", 0, 32)
		require.Equal(t, pullResult{"NO_MATCHED_MSG", count, 0, count, nil}, r)
		r = pull("*", count, 32)
		require.Equal(t, pullResult{"NO_NEW_MSG", count, 0, count, nil}, r)
		r = pull("*", count+30, 32)
		require.Equal(t, pullResult{"OFFSET_ILLEGAL", count, 0, count, nil}, r)

		waiting := make(chan error, 1)
		go func() { waiting <- puller.try(&r, "pullBlockIfNotFound", q, "*", count, 32) }()
		p.send("sync", newMessages(topic, count, 1))
		require.NoError(t, <-waiting)
		require.Len(t, r.MsgFoundList, 1, "the long poll returns the new message")
	})
}

func TestPullConsumerOffsets(t *testing.T) {
	each(t, forms, func(t *testing.T, j *client) {
		topic, group, p := j.newTopic(1), j.unique("group"), j.startProducer(nil)
		results := p.send("sync", newMessages(topic, 0, 10))
		records := j.stored(topic, 10)
		puller := j.newClient(pullClass, fields{"consumerGroup": group, "registerTopics": []string{topic}}).start()
		q := queue{topic, "broker-a", 0}
		eventually(t, "the queue", func() bool {
			var queues []queue
			puller.call(&queues, "fetchMessageQueuesInBalance", topic)
			return len(queues) == 1 && queues[0] == q
		})
		query := func(method string, args ...any) (offset int64) {
			t.Helper()
			puller.call(&offset, method, append([]any{q}, args...)...)
			return offset
		}
		require.EqualValues(t, 0, query("minOffset"))
		require.EqualValues(t, 10, query("maxOffset"))
		require.EqualValues(t, 0, query("searchOffset", 1))
		for _, r := range records {
			found := query("searchOffset", r.StoreTimestampMs)
			require.LessOrEqual(t, found, r.QueueOffset)
			require.Equal(t, r.StoreTimestampMs, records[found].StoreTimestampMs)
		}

		puller.call(nil, "updateConsumeOffset", q, 6)
		eventually(t, "the persisted offset", func() bool { return j.committed(group, topic, 0) == 6 })
		require.EqualValues(t, 6, query("fetchConsumeOffset", true))

		m := puller.keep("viewMessage", topic, results[3].OffsetMsgID)
		puller.call(nil, "sendMessageBack", m.ref(), 1, "broker-a", group)
		retry := j.stored("%RETRY%"+group, 1)
		require.Len(t, retry, 1)
		require.EqualValues(t, 1, retry[0].ReconsumeTimes)
		require.Equal(t, string(records[3].Body), string(retry[0].Body))
	})
}
