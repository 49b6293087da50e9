// SPDX-License-Identifier: Apache-2.0

// Tests of a shutdown with active clients.

package proxy_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// A producer that gets no response resends the message, which creates a duplicate.
func TestShutdownRespondsToEveryStoredSend(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	var succeeded atomic.Int64
	for range 10 {
		endpoint, stop := serveUntil(t, srv, localBroker(srv), proxy.DefaultConfig())
		r, before := dial(t, endpoint, "producer"), succeeded.Load()
		r.listen("orders", "billing")
		var senders sync.WaitGroup
		for range 16 {
			ctx := r.ctx()
			senders.Go(func() {
				for {
					if resp, _ := r.SendMessage(ctx, oneMessage("orders", "a book")); resp.GetStatus().GetCode() != v2.Code_OK {
						return
					}
					succeeded.Add(1)
				}
			})
		}
		srv.WaitFor("some sends", func() bool { return succeeded.Load() > before+50 })
		stop()
		senders.Wait()
		require.Equal(t, len(srv.Messages("orders")), int(succeeded.Load()))
	}
}

// Only the server knows the current receipt of a renewed message, which may be invisible for an hour. Other messages
// can still be acknowledged after the shutdown.
func TestShutdownReturnsRenewedMessages(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		endpoint, stop := serveUntil(t, srv, localBroker(srv), proxy.DefaultConfig())
		r := dial(t, endpoint, "slow")
		r.listen("orders", "billing")
		r.send("orders", "renewed")
		require.Len(t, r.receive("orders", "billing"), 1)
		advance(srv, 55*time.Second)
		srv.WaitFor("the renewal", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) == 3 })
		r.send("orders", "new")
		got := r.receive("orders", "billing")
		stop()
		advance(srv, 10*time.Second)
		require.Len(t, srv.Messages("%RETRY%billing_orders"), 1)
		dial(t, serve(t, srv, localBroker(srv)), "slow").acknowledge("orders", "billing", got[0])
		advance(srv, time.Hour)
		require.Len(t, srv.Messages("%RETRY%billing_orders"), 1)
	})
}

// Service managers kill a server that takes minutes to stop.
func TestIdleConnectionDoesNotBlockShutdown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		endpoint, stop := serveUntil(t, srv, localBroker(srv), proxy.DefaultConfig())
		silent, err := bubble.Dial(t.Context(), "tcp", endpoint)
		require.NoError(t, err)
		defer func() { _ = silent.Close() }()
		dial(t, endpoint, "later").send("orders", "a book") // ensures that the first connection has been accepted
		var stopped atomic.Bool
		go func() {
			stop()
			stopped.Store(true)
		}()
		srv.WaitFor("the stop", stopped.Load)
	})
}

// A cluster-mode Proxy keeps a POP open after its call has ended, so that it can return the messages.
func TestThePopOfAnEndedCallDoesNotBlockShutdown(t *testing.T) {
	bothModes(t, func(t *testing.T, srv *rmqtest.Server, brokers *watched) {
		endpoint, stop := serveUntil(t, srv, brokers, proxy.DefaultConfig())
		r := dial(t, endpoint, "gone")
		defer r.listen("orders", "billing")()
		call, endCall := context.WithCancel(r.ctx())
		r.poll(call, "orders", "billing")
		srv.WaitFor("the pop", func() bool { return brokers.pops.Load() == 1 })
		synctest.Wait()
		endCall()
		synctest.Wait()
		began := time.Now()
		stop()
		require.Less(t, time.Since(began), 2*time.Second)
	})
}
