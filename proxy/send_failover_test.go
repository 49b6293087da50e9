// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
)

// twoBrokers simulates a live Broker and a dead one that is still in the topic route.
type twoBrokers struct{ proxy.Brokers }

const deadBroker = "a-dead-broker"

func (b twoBrokers) Parts(ctx context.Context, topic string) ([]proxy.Part, error) {
	parts, err := b.Brokers.Parts(ctx, topic)
	return append(parts, proxy.Part{Broker: deadBroker, TopicConfig: parts[0].TopicConfig}), err
}

func (b twoBrokers) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if broker == deadBroker {
		return nil, errors.New("connection refused")
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

// Clients retry a send only twice and without delay, so the Proxy must fail over itself.
func TestSendsFailOverToLiveBroker(t *testing.T) {
	t.Parallel()
	const messages = 20
	srv := startServers(t)
	srv.CreateTopic("orders", 4)
	r := dial(t, serve(t, srv, twoBrokers{localBroker(srv)}), "producer")
	for range messages {
		r.send("orders", "a book")
	}
	require.Len(t, srv.Messages("orders"), messages)
}
