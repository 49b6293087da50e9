// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// replying makes the client respond to every request with this code and body.
func (b *bareBroker) replying(code int32, body string) {
	b.peer.respond = func(req *protocol.Command) (*protocol.Command, error) {
		return &protocol.Command{Code: code, Remark: "said the client", Body: []byte(body), Fields: []protocol.Field{{Key: "k", Value: "v"}}}, nil
	}
}

func TestRelaysToAConsumer(t *testing.T) {
	b := newBareBroker(t, nil)
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "CG", 0, false, "T"))
	b.replying(0, `{"jstack":"x"}`)
	resp := b.call(protocol.GetConsumerRunningInfo, "consumerGroup=CG clientId=cid jstackEnable=true", "")
	require.Equal(t, protocol.Success, resp.Code)
	require.Equal(t, `{"jstack":"x"}`, string(resp.Body))
	requireFields(t, resp, "k=v")
	relayed := b.peer.sent[len(b.peer.sent)-1]
	require.Equal(t, protocol.GetConsumerRunningInfo, relayed.Code)
	value, _ := relayed.Field("jstackEnable")
	require.Equal(t, "true", value)

	b.replying(77, "")
	resp = b.call(protocol.GetConsumerRunningInfo, "consumerGroup=CG clientId=cid", "")
	require.EqualValues(t, 77, resp.Code, "the client's response code")
	require.Equal(t, "said the client", resp.Remark)
	b.peer.respond = func(*protocol.Command) (*protocol.Command, error) { return nil, context.DeadlineExceeded }
	require.Equal(t, protocol.ConsumeMsgTimeout, b.call(protocol.GetConsumerRunningInfo, "consumerGroup=CG clientId=cid", "").Code)
	b.requireResponses([]requestCase{
		{"offline", protocol.GetConsumerRunningInfo, "consumerGroup=CG clientId=other", "", 1, "The Consumer <CG> <other> not online"},
		{"no such message", protocol.ConsumeMessageDirectly, "consumerGroup=CG clientId=cid msgId=7F00000100002A9F0000000000001000", "", 1,
			"no message is stored under msgId 7F00000100002A9F0000000000001000"},
	})
	require.Equal(t, protocol.SystemError, b.call(protocol.ConsumeMessageDirectly, "consumerGroup=CG clientId=cid msgId=xyz", "").Code)
}

func TestConsumeDirectlyBringsTheMessage(t *testing.T) {
	b := newBareBroker(t, nil)
	id, _ := b.mustSend("T", "", "m0").Field("msgId")
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "CG", 0, false, "T"))
	b.replying(0, `{"consumeResult":"CR_SUCCESS"}`)
	resp := b.call(protocol.ConsumeMessageDirectly, "consumerGroup=CG clientId=cid topic=T msgId="+id, "")
	require.Equal(t, `{"consumeResult":"CR_SUCCESS"}`, string(resp.Body))
	relayed := b.peer.sent[len(b.peer.sent)-1]
	require.Equal(t, []string{"m0"}, bodiesOf(t, relayed.Body))
	broker, _ := relayed.Field("brokerName")
	require.Equal(t, "broker-a", broker)
}

func TestConsumerStatus(t *testing.T) {
	b := newBareBroker(t, nil)
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "CG", 0, false, "T"))
	b.replying(0, `{"messageQueueTable":{{"brokerName":"broker-a","queueId":1,"topic":"T"}:5}}`)
	resp := b.call(protocol.InvokeBrokerToGetConsumerStatus, "group=CG topic=T", "")
	require.Equal(t, `{"consumerTable":{"cid":{{"brokerName":"broker-a","queueId":1,"topic":"T"}:5}},"messageQueueTable":{}}`, string(resp.Body))
	b.requireResponses([]requestCase{{"no consumer", protocol.InvokeBrokerToGetConsumerStatus, "group=X topic=T", "", 1, "No Any Consumer online in the consumer group: [X]"}})
}

func TestReplyReachesTheProducer(t *testing.T) {
	b := newBareBroker(t, nil)
	// also registers it as a producer of group P
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("requester", "CG", 0, false, "T"))
	b.replying(0, "")
	topic := b.Config().BrokerClusterName + message.ReplyTopicSuffix
	resp := b.call(protocol.SendReplyMessage, sendFields(topic, "properties="+props("REPLY_TO_CLIENT=requester CORRELATION_ID=7")), "the reply")
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	pushed := b.peer.sent[len(b.peer.sent)-1]
	require.Equal(t, protocol.PushReplyMessageToClient, pushed.Code)
	require.Equal(t, "the reply", string(pushed.Body))
	properties, _ := pushed.Field("properties")
	correlation, _ := message.Property(properties, "CORRELATION_ID")
	require.Equal(t, "7", correlation)
	require.Equal(t, "the reply", string(b.stored(resp).Body), "storeReplyMessageEnable")
	resp = b.call(protocol.SendReplyMessage, sendFields(topic, "sysFlag=453 properties="+props("REPLY_TO_CLIENT=requester")), "packed") // 0x1C5
	require.Equal(t, message.FlagCompressed|message.CompressLZ4, b.stored(resp).SysFlag, "transaction and batch flags are cleared")
	resp = b.call(protocol.SendReplyMessage, sendFields(topic, "properties="+props("REPLY_TO_CLIENT=gone INNER_NUM=2")), "numbered")
	_, kept := resp.Field("msgId")
	require.False(t, kept, "a reply that is neither pushed nor stored")

	b.requireResponses([]requestCase{
		{"offline producer", protocol.SendReplyMessage, sendFields(topic, "properties="+props("REPLY_TO_CLIENT=gone")), "x", 1, "push reply message fail, channel of <gone> not found."},
		{"no recipient", protocol.SendReplyMessage, sendFields(topic, ""), "x", 1, "reply message properties[REPLY_TO_CLIENT] is null"},
	})
	b.replying(1, "")
	resp = b.call(protocol.SendReplyMessageV2, "a=P b="+topic+" c=TBW102 d=4 e=0 f=0 g=1 h=0 i="+props("REPLY_TO_CLIENT=requester"), "x")
	require.Equal(t, "push reply message to requesterfail.", resp.Remark)
}

// Requests relayed to an unresponsive client time out as in Java. conformance/wire has Java's responses.
func TestRelayToAnUnresponsiveClientTimesOut(t *testing.T) {
	for name, c := range map[string]struct {
		code   int32
		fields string
		after  time.Duration
		want   int32
		remark string
	}{
		"running info": {protocol.GetConsumerRunningInfo, "consumerGroup=CG clientId=cid", 10 * time.Second, protocol.ConsumeMsgTimeout, "consumer <CG> <cid> Timeout: no response within 10s"},
		"a message": {protocol.ConsumeMessageDirectly, "consumerGroup=CG clientId=cid topic=T msgId=$ID", 10 * time.Second, protocol.ConsumeMsgTimeout,
			"consumer <CG> <cid> Timeout: no response within 10s"},
		"status": {protocol.InvokeBrokerToGetConsumerStatus, "group=CG topic=T", 5 * time.Second, protocol.Success, unsetRemark},
		"a reply": {protocol.SendReplyMessage, sendFields("T", "properties="+props("REPLY_TO_CLIENT=cid")), 10 * time.Second, protocol.SystemError,
			"push reply message to cidfail."},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				b := newBareBroker(t, nil)
				id, _ := b.mustSend("T", "", "m0").Field("msgId")
				b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "CG", 0, false, "T"))
				b.peer.silent = true
				done := make(chan *protocol.Command, 1)
				go func() { done <- b.call(c.code, strings.ReplaceAll(c.fields, "$ID", id), "body") }()
				waits, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				require.NoError(t, b.clock.BlockUntilContext(waits, 1))
				b.advance(c.after - time.Millisecond)
				require.NoError(t, b.clock.BlockUntilContext(waits, 1), "it still waits")
				b.advance(time.Millisecond)
				resp := <-done
				require.Equal(t, c.want, resp.Code)
				require.Equal(t, c.remark, resp.Remark)
			})
		})
	}
}
