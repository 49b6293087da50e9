// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func TestLocks(t *testing.T) {
	b := newBareBroker(t, nil)
	lock := func(client, mqs string) string {
		return string(b.mustCall(protocol.LockBatchMQ, "", `{"clientId":"`+client+`","consumerGroup":"G1","mqSet":[`+mqs+`]}`).Body)
	}
	const q1 = `{"brokerName":"broker-a","queueId":1,"topic":"T1"}`
	const q9 = `{"brokerName":"x","queueId":9,"topic":"nope"}`
	require.Equal(t, `{"lockOKMQSet":[`+q1+`]}`, lock("c1", q1))
	require.Equal(t, `{"lockOKMQSet":[`+q9+`]}`, lock("c2", q1+","+q9))
	require.Equal(t, `{"lockOKMQSet":[]}`, lock("c2", ""))
	resp := b.mustCall(protocol.UnlockBatchMQ, "", `{"clientId":"c1","consumerGroup":"G1","mqSet":[`+q1+`]}`)
	require.Nil(t, resp.Fields)
	require.Empty(t, resp.Body)
	require.Equal(t, `{"lockOKMQSet":[`+q1+`]}`, lock("c2", q1))
	require.Equal(t, protocol.SystemError, b.call(protocol.LockBatchMQ, "", "").Code)
}

// Orderly consumers unlock queues with a one-way request. The unlock must take effect before the next request on the
// connection, such as a lock, or an unregistration that makes the other members request the queues.
func TestAnUnlockTakesEffectBeforeTheNextRequest(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	queue := []protocol.MessageQueue{{Topic: "T", BrokerName: "broker-a"}}
	frame := func(to []byte, code int32, client string, flag int32) []byte {
		body, err := fastjson.Marshal(protocol.LockBatch{ClientID: client, ConsumerGroup: "G", MQSet: queue})
		require.NoError(t, err)
		req := protocol.NewRequest[protocol.Empty](code, nil)
		req.Body, req.Flag = body, flag
		to, err = protocol.Append(to, req)
		require.NoError(t, err)
		return to
	}
	holder, next := "c1", "c2"
	w.WriteRaw(frame(nil, protocol.LockBatchMQ, holder, 0))
	w.readResponse()
	for range 200 {
		both := frame(nil, protocol.UnlockBatchMQ, holder, protocol.FlagOneway)
		w.WriteRaw(frame(both, protocol.LockBatchMQ, next, 0))
		var result protocol.LockBatchResult
		require.NoError(t, fastjson.Unmarshal(w.readResponse().Body, &result))
		require.Equal(t, queue, result.LockOKMQSet)
		holder, next = next, holder
	}
}
