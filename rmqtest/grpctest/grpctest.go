// SPDX-License-Identifier: Apache-2.0

// Package grpctest lets RocketMQ 5 (gRPC) clients connect to the servers of rmqtest:
//
//	func TestOrders(t *testing.T) {
//		srv := rmqtest.Start(t)
//		srv.CreateTopic("orders", 4)
//		config := &golang.Config{Endpoint: grpctest.Serve(t, srv), ConsumerGroup: "billing", Credentials: &credentials.SessionCredentials{}}
//		...
//		srv.WaitFor("the consumer to get it", func() bool { return srv.InFlight("billing") == 1 })
//		srv.Advance(time.Minute + 3*time.Second) // the invisible time ends, and the message is redelivered
//	}
//
// It is a separate package so that rmqtest does not depend on gRPC.
package grpctest

import (
	"context"
	"net"
	"testing"

	"rocketd/internal/base/run"
	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// Serve starts a gRPC Proxy for srv and returns its endpoint. The Proxy stops when the test ends. Topics must be
// created beforehand, and accept all message types.
func Serve(t testing.TB, srv *rmqtest.Server) (endpoint string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("grpctest: %v", err)
	}
	cfg := proxy.DefaultConfig()
	cfg.GrpcServerPort = int32(l.Addr().(*net.TCPAddr).Port)
	cfg.EnableTopicMessageTypeCheck = false // CreateTopic sets no message type
	parts := testparts.Of(srv)
	cfg.ConnLimiter = parts.Broker.Config().ConnLimiter
	deps := proxy.Deps{Brokers: proxy.Own(parts.Broker, nil, parts.Log), Guard: parts.Broker.Guard, Clock: parts.Clock, Log: parts.Log}
	if keys := parts.Broker.Config(); keys.TraceTopicEnable {
		deps.Traces = proxy.TraceSettings{Topic: keys.MsgTraceTopicName, Region: keys.RegionID}
	}
	server, err := proxy.New(cfg, deps)
	if err != nil {
		t.Fatalf("grpctest: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	run.Spawn("grpctest", func() { ended <- server.Run(ctx, l) })
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("grpctest: the server failed: %v", err)
		}
	})
	return l.Addr().String()
}
