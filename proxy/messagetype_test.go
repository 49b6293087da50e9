// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/rmqtest"
)

func TestMixedTopicAcceptsAllMessageTypes(t *testing.T) {
	t.Parallel()
	srv := startServers(t, rmqtest.Config("enableMixedMessageType", "true"))
	call := func(req *protocol.Command) int32 {
		response, err := testparts.Of(srv).Broker.Handle(t.Context(), nil, req)
		require.NoError(t, err)
		return response.Code
	}
	update := func(topic, attributes string) int32 {
		return call(protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
			Topic: topic, DefaultTopic: "TBW102", ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite,
			TopicFilterType: protocol.SingleTag, Attributes: attributes,
		}))
	}
	require.Equal(t, protocol.Success, update("orders", "+message.type=MIXED"))
	r := dial(t, serve(t, srv, localBroker(srv)), "producer")
	r.send("orders", "normal")
	r.sendOrdered("orders", "ga", "ordered")
	require.Len(t, srv.Messages("orders"), 2)

	disable := protocol.NewRequest[protocol.Empty](protocol.UpdateBrokerConfig, nil)
	disable.Body = []byte("enableMixedMessageType=false\n")
	require.Equal(t, protocol.Success, call(disable))
	require.Equal(t, protocol.InvalidParameter, update("payments", "+message.type=MIXED"))
	require.Equal(t, protocol.Success, update("orders", ""), "an existing topic can still be updated")
}
