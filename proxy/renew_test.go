// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// renewalCounter counts the renewals that the Proxy has finished, which is when it cancels their context.
type renewalCounter struct {
	proxy.Brokers
	finished atomic.Int32
}

func (b *renewalCounter) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.ChangeMessageInvisibleTime {
		context.AfterFunc(ctx, func() { b.finished.Add(1) })
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

// renew advances the clock to a renewal and waits for its end. A further advance could otherwise make it too late.
func (b *renewalCounter) renew(srv *rmqtest.Server) {
	before := b.finished.Load()
	advance(srv, 55*time.Second) // the invisible time is one minute
	srv.WaitFor("the renewal", func() bool { return b.finished.Load() > before })
}

// A message stays invisible while a push consumer processes it, and can be acknowledged with its original receipt.
func TestMessageIsRenewedWhileBeingConsumed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		brokers := &renewalCounter{Brokers: localBroker(srv)}
		r := dial(t, serve(t, srv, brokers), "slow")
		r.send("orders", "a book")
		r.listen("orders", "billing")
		got := r.receive("orders", "billing")
		require.Len(t, got, 1)
		brokers.renew(srv)
		brokers.renew(srv)
		require.Equal(t, 1, srv.InFlight("billing"))
		r.acknowledge("orders", "billing", got[0])
		advance(srv, time.Hour)
		require.Zero(t, srv.InFlight("billing"))
		require.Empty(t, srv.Messages("%RETRY%billing_orders"))
	})
}

// A rejected acknowledgement is retried with the original receipt, so the Proxy must keep its mapping to the current
// one.
func TestRejectedAcknowledgementCanBeRetried(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		brokers := &renewalCounter{Brokers: localBroker(srv)}
		r := dial(t, serve(t, srv, brokers), "slow")
		r.send("orders", "a book")
		defer r.listen("orders", "billing")()
		got := r.receive("orders", "billing")
		require.Len(t, got, 1)
		brokers.renew(srv)
		brokers.renew(srv)
		srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.AckMessage), Times: 1, Refuse: int(protocol.SystemBusy)})
		rejected, err := r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource("orders"), Group: resource("billing"),
			Entries: []*v2.AckMessageEntry{{ReceiptHandle: got[0].SystemProperties.GetReceiptHandle()}}})
		require.NoError(t, err)
		require.Equal(t, v2.Code_TOO_MANY_REQUESTS, rejected.Status.Code)
		r.acknowledge("orders", "billing", got[0])
		advance(srv, time.Hour)
		require.Empty(t, srv.Messages("%RETRY%billing_orders"))
	})
}

// A consumer that shuts down sends its termination first, and then acknowledges the messages that it is still
// processing.
func TestTerminatedConsumerCanAcknowledge(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "stops")
		r.send("orders", "a book")
		defer r.listen("orders", "billing")()
		got := r.receive("orders", "billing")
		require.Len(t, got, 1)
		resp, err := r.NotifyClientTermination(r.ctx(), &v2.NotifyClientTerminationRequest{Group: resource("billing")})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		r.acknowledge("orders", "billing", got[0])
		advance(srv, time.Hour)
		require.Empty(t, srv.Messages("%RETRY%billing_orders"))
	})
}

// stalledRenewal blocks the first renewal request until free is closed.
type stalledRenewal struct {
	proxy.Brokers
	renewals atomic.Int32
	free     chan struct{}
}

func (b *stalledRenewal) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.ChangeMessageInvisibleTime && b.renewals.Add(1) == 1 {
		<-b.free
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

func TestStalledRenewalDelaysNoOtherMessage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		brokers := &stalledRenewal{Brokers: localBroker(srv), free: make(chan struct{})}
		r := dial(t, serve(t, srv, brokers), "slow")
		r.send("orders", "a book")
		r.send("orders", "a pen")
		defer r.listen("orders", "billing")()
		got := r.receive("orders", "billing")
		require.Len(t, got, 2)
		advance(srv, 55*time.Second)
		srv.WaitFor("the renewals", func() bool { return brokers.renewals.Load() > 0 })
		var acknowledged atomic.Int32
		var done sync.WaitGroup
		for _, m := range got {
			done.Go(func() {
				r.acknowledge("orders", "billing", m)
				acknowledged.Add(1)
			})
		}
		srv.WaitFor("the other message", func() bool { return acknowledged.Load() == 1 })
		close(brokers.free)
		done.Wait()
	})
}

// A terminating consumer's acknowledgement can race with the return of its message.
func TestAcknowledgementRacesWithReturn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		brokers := &stalledRenewal{Brokers: localBroker(srv), free: make(chan struct{})}
		r := dial(t, serve(t, srv, brokers), "stops")
		r.send("orders", "a book")
		defer r.listen("orders", "billing")()
		got := r.receive("orders", "billing")
		var ended sync.WaitGroup
		ended.Go(func() { _, _ = r.NotifyClientTermination(r.ctx(), &v2.NotifyClientTerminationRequest{}) })
		srv.WaitFor("the new invisible time", func() bool { return brokers.renewals.Load() > 0 })
		time.AfterFunc(200*time.Millisecond, func() { close(brokers.free) }) // fires once the acknowledgement waits
		r.acknowledge("orders", "billing", got[0])
		ended.Wait()
		advance(srv, time.Hour)
		require.Empty(t, srv.Messages("%RETRY%billing_orders"))
	})
}
