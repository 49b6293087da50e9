// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// A program that forwards popped messages in a batch stores them with their old POP_CK property.
func TestAProducersPopReceiptDoesNotBlockAnOrderedQueue(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	makeOrderedGroup(t, srv, "billing")
	r := dial(t, serveLocal(t, srv), "consumer")
	for _, receipt := range []string{"not a receipt", "7 1700000000000 60000 3 0 broker-b 5 7", ""} {
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
			ProducerGroup: "forwarder", Topic: "orders", DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 1, Batch: true,
		})
		req.Body = message.AppendBatchItem(nil, 0, []byte("with "+receipt), string(message.AppendProperty(nil, message.PropPopCK, receipt)))
		deliver(t, srv, req)
		got := r.receive("orders", "billing")
		require.Len(t, got, 1)
		require.Equal(t, "with "+receipt, string(got[0].Body))
		r.acknowledge("orders", "billing", got[0])
	}
}
