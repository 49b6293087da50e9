// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

func TestRequestsForAnotherBrokersQueueAreRejected(t *testing.T) {
	b := newBareBroker(t, nil)
	b.mustSend("T", "", "m")
	for _, name := range []string{"", "bname=", "bname=broker-a", "bname=__syslo__global__"} {
		b.mustCall(protocol.PullMessage, pullFields("T", 0, name), "")
		b.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=0 "+name, "")
	}
	fields := pullFields("T", 0, "bname=broker-b sysFlag=5 commitOffset=1 timestamp=1 offset=0 group=G delayLevel=0 invisibleTime=9000 pollTime=0 bornTime=0 initMode=0 extraInfo=x")
	for _, code := range []int32{
		protocol.PullMessage, protocol.LitePullMessage, protocol.QueryConsumerOffset, protocol.UpdateConsumerOffset, protocol.ConsumerSendMsgBack,
		protocol.GetMaxOffset, protocol.GetMinOffset, protocol.SearchOffsetByTimestamp, protocol.GetEarliestMsgStoreTime,
		protocol.PopMessage, protocol.PeekMessage, protocol.Notification, protocol.AckMessage, protocol.BatchAckMessage, protocol.ChangeMessageInvisibleTime,
	} {
		resp := b.call(code, fields, "")
		require.Contains(t, resp.Remark, "is for broker broker-b, but this is broker-a", protocol.RequestName(code))
		require.Equal(t, protocol.SystemError, resp.Code)
	}
	require.Equal(t, map[int32]int64{0: 0}, b.offsets.QueryAll("G", "T"))
}

func TestASendForAnotherBrokerIsRejectedOnlyFromAProxyInAnOrderedTopic(t *testing.T) {
	b := newBareBroker(t, nil)
	const fromProxy = " " + protocol.ExtForClient + "=true"
	b.mustSend("T", "bname=broker-b"+fromProxy, "m")
	for topic, field := range map[string]string{"Ordered": "order=true", "Fifo": "attributes=+message.type=FIFO", "Lite": "attributes=+message.type=LITE"} {
		b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields(topic, field), "")
		b.mustSend(topic, "bname=broker-a"+fromProxy, "m")
		b.mustSend(topic, "bname=broker-b", "the retry of an asynchronous send")
		require.Equal(t, protocol.SystemError, b.call(protocol.SendMessage, sendFields(topic, "bname=broker-b"+fromProxy), "m").Code, topic)
	}
}

func TestAnotherBrokersQueuesAreNotLocked(t *testing.T) {
	b := newBareBroker(t, nil)
	for name, granted := range map[string]bool{"broker-a": true, "__syslo__global__": true, "broker-b": false} {
		resp := b.mustCall(protocol.LockBatchMQ, "", `{"clientId":"c","consumerGroup":"G","mqSet":[{"brokerName":"`+name+`","queueId":0,"topic":"T"}]}`)
		require.Equal(t, granted, string(resp.Body) != `{"lockOKMQSet":[]}`, name)
	}
}

// Both Brokers have a half message at offset 0. The one here was also sent with an outdated route.
func TestARollbackForAnotherBrokerEndsNoOtherTransaction(t *testing.T) {
	b := newBareBroker(t, nil)
	b.mustSend("T", "bname=broker-b sysFlag=4 properties="+props("TRAN_MSG=true PGROUP=P UNIQ_KEY=here"), "m")
	const fields = "bname=broker-b producerGroup=P tranStateTableOffset=0 commitLogOffset=0 "
	require.Contains(t, b.call(protocol.EndTransaction, fields+"commitOrRollback=12 msgId=there", "").Remark, "is for broker broker-b")
	b.mustCall(protocol.EndTransaction, fields+"commitOrRollback=8 msgId=here", "")
}

func TestAJava4ClientGetsNoOffsetFromAnotherBroker(t *testing.T) {
	w := dial(t, newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil), "10911")
	const query = "consumerGroup=G topic=T queueId=0 bname=broker-b"
	req := remotingtest.Request(protocol.QueryConsumerOffset, query, "")
	req.Language, req.Version, req.Opaque = protocol.LangJava, 409, -1 // 4.9.8
	w.WriteFrame(req)
	resp := w.ReadFrame()
	require.Equal(t, protocol.Success, resp.Code, "it would take an error for a missing offset")
	require.Empty(t, resp.Fields)
}
