// SPDX-License-Identifier: Apache-2.0

// Tests of clients that disappear without notice, and of clients that the server does not know.

package proxy_test

import (
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/rmqtest"
)

// A killed consumer sends no termination. Its messages must not be renewed forever.
func TestMessagesOfKilledConsumerAreRedelivered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveCluster(t, srv), "killed")
		r.send("orders", "a book")
		kill := r.listen("orders", "billing")
		require.Len(t, r.receive("orders", "billing"), 1)
		kill()
		for range 4 {
			before := len(srv.Messages("rmq_sys_wheel_timer"))
			advance(srv, 55*time.Second)
			srv.WaitFor("another invisible time", func() bool {
				return srv.InFlight("billing") == 0 || len(srv.Messages("rmq_sys_wheel_timer")) > before
			})
		}
		advance(srv, 5*time.Second)
		require.Zero(t, srv.InFlight("billing"))
	})
}

// After a server restart, the Go client resends its settings only minutes later.
func TestConsumerWithoutSettingsReceivesMessages(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "unknown")
		r.send("orders", "a book")
		got := r.receive("orders", "billing")
		require.Len(t, got, 1)
		before := len(srv.Messages("rmq_sys_wheel_timer"))
		advance(srv, 55*time.Second)
		srv.WaitFor("the renewal", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) > before })
		r.acknowledge("orders", "billing", got[0])
		advance(srv, time.Hour)
		require.Zero(t, srv.InFlight("billing"))
		require.Empty(t, srv.Messages("%RETRY%billing_orders"))
	})
}

// Returning the messages of a terminated client is retried if the Broker rejects it once.
func TestMessagesOfTerminatedConsumerAreRedelivered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const messages = 3
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "ends")
		for range messages {
			r.send("orders", "a book")
		}
		defer r.listen("orders", "billing")()
		require.Len(t, r.receive("orders", "billing"), messages)
		srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.ChangeMessageInvisibleTime), Times: 1, Refuse: int(protocol.SystemBusy)})
		resp, err := r.NotifyClientTermination(r.ctx(), &v2.NotifyClientTerminationRequest{Group: resource("billing")})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		advance(srv, 5*time.Second)
		require.Len(t, srv.Messages("%RETRY%billing_orders"), messages)
	})
}
