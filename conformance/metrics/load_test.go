// SPDX-License-Identifier: Apache-2.0

// load_test.go generates a workload that touches every Broker metric, from a single client.

package metrics

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	topic     = "Orders"
	group     = "billing"
	tagGroup  = "audit" // a consumer group that subscribes to one tag
	producers = "shop"
)

// driver is a client that stays connected and sends the workload.
type driver struct {
	t      *testing.T
	c      *target.Cluster
	client *remoting.Client
}

func newDriver(t *testing.T, c *target.Cluster) *driver {
	d := &driver{t: t, c: c, client: remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)}
	t.Cleanup(func() { _ = d.client.Close() })
	return d
}

// call sends a request on the driver's connection.
func (d *driver) call(cmd *protocol.Command) *protocol.Command {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), 20*time.Second)
	defer cancel()
	resp, err := d.client.Call(ctx, d.c.Broker.Addr, cmd)
	require.NoError(d.t, err)
	return resp
}

func (d *driver) must(cmd *protocol.Command, body any) *protocol.Command {
	d.t.Helper()
	if body != nil {
		text, err := fastjson.Marshal(body)
		require.NoError(d.t, err)
		cmd.Body = text
	}
	resp := d.call(cmd)
	require.Equal(d.t, protocol.Success, resp.Code, "%s: %s", protocol.RequestName(cmd.Code), resp.Remark)
	return resp
}

// send sends a message with the given properties and returns the response header.
func (d *driver) send(body string, sysFlag int32, properties ...string) protocol.SendResult {
	d.t.Helper()
	var text strings.Builder
	for i := 0; i < len(properties); i += 2 {
		text.WriteString(properties[i] + "\x01" + properties[i+1] + "\x02")
	}
	cmd := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: producers, Topic: topic, DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 4,
		SysFlag: sysFlag, BornTimestampMs: time.Now().UnixMilli(), Properties: text.String(),
	})
	cmd.Body = []byte(body)
	var result protocol.SendResult
	require.NoError(d.t, protocol.CodecOf[protocol.SendResult]("rmq").Decode(d.must(cmd, nil).Fields, &result))
	return result
}

// run creates the topic and groups, sends every kind of message and consumes some.
func (d *driver) run() {
	d.must(protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: topic, DefaultTopic: message.DefaultTopic, ReadQueueNums: 3, WriteQueueNums: 3,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	}), nil)
	for _, name := range []string{group, tagGroup, popper} {
		d.must(protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil), protocol.NewGroupConfig(name))
	}
	tagged, err := filter.ParseTags(topic, "urgent")
	require.NoError(d.t, err)
	tagged.SubVersion = 1
	d.must(protocol.NewRequest[protocol.Empty](protocol.HeartBeat, nil), protocol.Heartbeat{
		ClientID: "127.0.0.1@metrics", ProducerDataSet: []protocol.ProducerData{{GroupName: producers}},
		ConsumerDataSet: []protocol.ConsumerData{{
			GroupName: group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromFirstOffset,
			SubscriptionDataSet: []protocol.SubscriptionData{{Topic: topic, SubString: protocol.SubscribeAll, ExpressionType: protocol.ExpressionTag, SubVersion: 1}},
		}, {
			GroupName: tagGroup, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromFirstOffset,
			SubscriptionDataSet: []protocol.SubscriptionData{*tagged},
		}},
	})
	for i := range 5 {
		d.send(fmt.Sprint("plain ", i), 0)
	}
	d.send(strings.Repeat("x", 5000), 0, message.PropShardingKey, "a")
	d.send("urgent", 0, message.PropPriority, "1", message.PropTags, "urgent")
	d.send("lite", 0, message.PropLiteTopic, "a")
	d.send("after a second", 0, message.PropDelay, "1")
	d.send("at a time", 0, message.PropTimerDelayMs, "1000")
	d.send("tomorrow", 0, message.PropTimerDelayMs, "86000000")
	for i, decision := range []int32{protocol.TransactionCommit, protocol.TransactionRollback, 0} {
		sent := d.send(fmt.Sprint("half ", i), 4, message.PropTranMsg, "true", message.PropProducerGroup, producers)
		_, phyOffset, err := message.ParseOffsetMsgID(sent.MsgID)
		require.NoError(d.t, err)
		if decision != 0 {
			d.must(protocol.NewRequest(protocol.EndTransaction, &protocol.EndTransactionHeader{
				Topic: topic, ProducerGroup: producers, TranStateTableOffset: sent.QueueOffset, CommitLogOffset: phyOffset, CommitOrRollback: decision, MsgID: sent.MsgID,
			}), nil)
		}
	}
	require.NoError(d.t, d.c.WaitStored(topic, 11)) // 8 immediate, 1 committed and 2 delayed by a second
	d.consume()
}

// consume pulls some of the messages, sends one back for a retry and to the DLQ, and pulls at the end of the queue.
func (d *driver) consume() {
	pull := func(offset int64, flag int32) *protocol.Command {
		return d.call(protocol.NewRequest(protocol.PullMessage, &protocol.PullHeader{
			ConsumerGroup: group, Topic: topic, QueueOffset: offset, MaxMsgNums: 3, SysFlag: flag, SuspendTimeoutMs: 300, Subscription: "*", SubVersion: 1, ExpressionType: "TAG",
		}))
	}
	found := pull(0, protocol.PullFlagSubscription)
	require.Equal(d.t, protocol.Success, found.Code, found.Remark)
	var first message.Message
	require.NoError(d.t, message.DecodeRecord(found.Body[:message.RecordSize(found.Body)], &first))
	d.must(protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: group, Topic: topic, CommitOffset: 2}), nil)
	for _, level := range []int32{0, -1} {
		d.must(protocol.NewRequest(protocol.ConsumerSendMsgBack, &protocol.SendBackHeader{
			PhyOffset: first.PhyOffset, Group: group, DelayLevel: level, OriginTopic: topic, MaxReconsumeTimes: new(int32(16)),
		}), nil)
	}
	d.must(protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: tagGroup, Topic: topic}), nil)
	low, high, err := d.c.Range(topic, 0)
	require.NoError(d.t, err)
	require.Less(d.t, low, high)
	pull(high, protocol.PullFlagSubscription|protocol.PullFlagSuspend) // a long poll that times out
	pull(high-1, protocol.PullFlagSubscription)
	require.NoError(d.t, d.c.WaitStored(message.RetryTopic(group), 1))
	d.popSome()
}
