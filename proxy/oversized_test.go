// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rocketd/rmqtest"
)

// Clients discard a response whose stream breaks, so all its messages are redelivered soon, including those already
// written.
func TestMessagesOfBrokenStreamAreRedelivered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const messages = 4 // more than the stream's flow control window, but within one pop
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "broken")
		for range messages {
			r.send("orders", strings.Repeat("a", 60<<10))
		}
		defer r.listen("orders", "billing")()
		ctx, cancel := context.WithCancel(r.ctx())
		stream := r.poll(ctx, "orders", "billing")
		for range 2 { // the status and a message
			_, err := stream.Recv()
			require.NoError(t, err)
		}
		before := len(srv.Messages("rmq_sys_wheel_timer"))
		cancel()
		srv.WaitFor("another invisible time of each, which makes two records", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) >= before+2*messages })
		advance(srv, 5*time.Second)
		require.Equal(t, messages, len(srv.Messages("%RETRY%billing_orders")))
	})
}

// With a large flow control window, the whole response is written before the client rejects the oversized message.
func TestResponseRejectedAfterWriteIsRedelivered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "small", grpc.WithInitialWindowSize(16<<20), grpc.WithInitialConnWindowSize(16<<20))
		r.send("orders", strings.Repeat("a", 4<<20))
		defer r.listen("orders", "billing")()
		stream := r.poll(r.ctx(), "orders", "billing")
		var err error
		for err == nil {
			_, err = stream.Recv()
		}
		require.Equal(t, codes.ResourceExhausted, status.Code(err))
		srv.WaitFor("another invisible time", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) >= 3 })
		advance(srv, 5*time.Second)
		require.Len(t, srv.Messages("%RETRY%billing_orders"), 1)
	})
}

// Some clients reject messages over 4 MiB. Such a message must eventually move to the DLQ.
func TestOversizedMessageMovesToDLQ(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "small")
		r.send("orders", strings.Repeat("a", 4<<20))
		defer r.listen("orders", "billing")()
		for range 17 {
			before := len(srv.Messages("rmq_sys_wheel_timer"))
			ctx, cancel := context.WithCancel(r.ctx())
			_, err := r.poll(ctx, "orders", "billing").Recv()
			require.NoError(t, err)
			cancel()
			srv.WaitFor("another invisible time", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) >= before+3 })
			advance(srv, 5*time.Second)
		}
		resp, err := r.poll(r.ctx(), "orders", "billing").Recv()
		require.NoError(t, err)
		require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, resp.GetStatus().GetCode())
		require.Equal(t, 1, len(srv.Messages("%DLQ%billing")))
	})
}
