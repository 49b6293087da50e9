// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/rmqtest"
)

// A dead letter has exhausted its retries, which must not count against the consumer group that reads the DLQ.
func TestDeadLettersCanBeReceived(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		for _, group := range []string{"billing", "repair"} {
			makeGroup(t, srv, group, func(g *protocol.GroupConfig) { g.RetryMaxTimes = 0 })
		}
		r := dial(t, serveLocal(t, srv), "forgetful")
		r.send("orders", "a book")
		require.Len(t, r.take("orders", "billing"), 1)
		advance(srv, 2*time.Minute)
		testkit.Eventually(t, func() bool {
			require.Empty(t, r.take("orders", "billing"))
			return len(srv.Messages("%DLQ%billing")) == 1
		}, "the dead letter")

		got := r.take("%DLQ%billing", "repair")
		require.Len(t, got, 1)
		require.Equal(t, "a book", string(got[0].GetBody()))
		require.Empty(t, srv.Messages("%DLQ%repair"))
	})
}

// The Broker withholds this error from the Go remoting client only.
func TestGoClientLearnsThatItsDeadLetterWasRejected(t *testing.T) {
	t.Parallel()
	srv := startServers(t, rmqtest.StoppedClock())
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "fails")
	r.language = "GOLANG"
	r.send("orders", "a book")
	got := r.take("orders", "billing")
	require.Len(t, got, 1)
	srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.ConsumerSendMsgBack), Refuse: int(protocol.NoPermission)})
	resp, err := r.ForwardMessageToDeadLetterQueue(r.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
		Topic: resource("orders"), Group: resource("billing"), ReceiptHandle: got[0].GetSystemProperties().GetReceiptHandle(),
	})
	require.NoError(t, err)
	require.Equal(t, v2.Code_FORBIDDEN, resp.GetStatus().GetCode(), resp.GetStatus().GetMessage())
	require.Equal(t, 1, srv.InFlight("billing"))
}

func TestAFailedLookupDoesNotInvalidateTheReceiptOfADeadLetter(t *testing.T) {
	t.Parallel()
	srv := startServers(t, rmqtest.StoppedClock())
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "fails")
	r.send("orders", "a book")
	got := r.take("orders", "billing")
	require.Len(t, got, 1)
	for _, code := range []int32{protocol.SystemBusy, protocol.SystemError} {
		srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.ViewMessageByID), Refuse: int(code), Times: 1})
	}
	for _, want := range []v2.Code{v2.Code_TOO_MANY_REQUESTS, v2.Code_INTERNAL_SERVER_ERROR, v2.Code_OK} {
		resp, err := r.ForwardMessageToDeadLetterQueue(r.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("orders"), Group: resource("billing"), ReceiptHandle: got[0].GetSystemProperties().GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Equal(t, want, resp.GetStatus().GetCode(), resp.GetStatus().GetMessage())
	}
	require.Len(t, srv.Messages("%DLQ%billing"), 1)
}
