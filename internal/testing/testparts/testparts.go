// SPDX-License-Identifier: Apache-2.0

// Package testparts gives this module's test packages access to the internals of an rmqtest.Server.
package testparts

import (
	"context"
	"net"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/broker"
)

// Parts holds the internals of one rmqtest.Server.
type Parts struct {
	Broker *broker.Broker
	Clock  clockwork.Clock
	Log    zerolog.Logger
}

// Of returns the parts of a *rmqtest.Server. Package rmqtest sets it at initialization.
var Of func(server any) Parts

// Network replaces TCP. The addresses of its listeners must be of type *net.TCPAddr.
type Network struct {
	Listen func(network, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
}

// StartOn is rmqtest.Start on another network, where Fault.Cut is not available. It takes a []rmqtest.Option and returns
// a *rmqtest.Server. Package rmqtest sets it at initialization.
var StartOn func(t testing.TB, network Network, options any) (server any)
