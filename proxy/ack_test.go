// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
)

// unregisteredBroker treats the Broker like another one that has left the NameServers, while down is set.
type unregisteredBroker struct {
	proxy.Brokers
	down    atomic.Bool
	reached bool // the Proxy has forwarded requests to it before
}

func (b *unregisteredBroker) Handle(ctx context.Context, broker string, who remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	if b.down.Load() && b.reached {
		return nil, fmt.Errorf("no master of broker %s is registered with the NameServers", broker)
	} else if b.down.Load() {
		broker = "unregistered"
	}
	return b.Brokers.Handle(ctx, broker, who, req)
}

// Push consumers give up after INVALID_RECEIPT_HANDLE, and the Go simple consumer ignores every status.
func TestClientsCanRetryAnAckWhileItsBrokerRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		brokers := &unregisteredBroker{Brokers: localBroker(srv), reached: true}
		r := dial(t, serve(t, srv, brokers), "c")
		r.sync(partialAdd, "a")
		r.sendLite("a", "m")
		m := r.receiveLite("m", 1)
		brokers.down.Store(true)
		req := &v2.AckMessageRequest{Topic: resource("chat"), Group: resource("agents"), Entries: []*v2.AckMessageEntry{{ReceiptHandle: m.SystemProperties.GetReceiptHandle()}}}
		resp, err := r.AckMessage(r.ctx(), req)
		require.NoError(t, err)
		assert.Equal(t, v2.Code_INTERNAL_SERVER_ERROR, resp.Status.Code)
		r.language = "GO"
		_, err = r.AckMessage(r.ctx(), req)
		require.ErrorContains(t, err, "broker-a")
		brokers.down.Store(false)
		r.acknowledge("chat", "agents", m)
	})
}
