// SPDX-License-Identifier: Apache-2.0

// Tests of a client whose calls a load balancer spreads over two Proxies.

package proxy_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/rmqtest"
)

func TestAMessageAcknowledgedAtAnotherProxyIsNotRedelivered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		first, second := dial(t, serveCluster(t, srv), "consumer"), dial(t, serveCluster(t, srv), "consumer")
		first.send("orders", "acknowledged")
		first.send("orders", "abandoned")
		defer first.listen("orders", "billing")()
		got := first.receive("orders", "billing")
		require.Len(t, got, 2)
		second.acknowledge("orders", "billing", got[0])

		before := len(srv.Messages("rmq_sys_wheel_timer"))
		advance(srv, 55*time.Second)
		srv.WaitFor("the renewal", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) > before })
		first.terminate()
		advance(srv, time.Hour)
		retries := srv.Messages("%RETRY%billing_orders")
		require.Len(t, retries, 1)
		require.Equal(t, "abandoned", string(retries[0].Body))
	})
}
