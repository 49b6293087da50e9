// SPDX-License-Identifier: Apache-2.0

// Package rmqtest runs an Apache RocketMQ NameServer and Broker in-process for Go tests. Any client can connect:
//
//	func TestOrders(t *testing.T) {
//		srv := rmqtest.Start(t)
//		srv.CreateTopic("orders", 4)
//		p, _ := rocketmq.NewProducer(producer.WithNameServer([]string{srv.NamesrvAddr()}))
//		...
//		srv.Advance(10 * time.Second)   // delayed messages, retries and transaction checks are due now
//		srv.WaitFor("the receipt", func() bool { return len(srv.Messages("receipts")) == 1 })
//	}
//
// The servers listen on free loopback ports, keep all data in memory, and stop when the test ends. They are meant for
// tests only. The rest of this module is meant to be run as programs, not used as a library.
//
// # POP consumers
//
// RocketMQ 5 clients, which connect through package grpctest, pop messages. A popped message is invisible to other
// consumers until it is acknowledged or its invisible time ends. A test can let that time expire:
//
//	srv.WaitFor("the consumer to get it", func() bool { return srv.InFlight("billing") == 1 })
//	srv.Advance(time.Minute + 3*time.Second) // not acknowledged, so it is redelivered
//	again := srv.Messages("%RETRY%billing_orders")
//
// # One server for all tests of a package
//
// Startup takes milliseconds, so each test can have its own servers. Tests that share a client can share them too:
//
//	var shared *rmqtest.Server
//
//	func TestMain(m *testing.M) {
//		shared = rmqtest.Run()
//		defer shared.Close()
//		m.Run()
//	}
//
//	func TestOrders(t *testing.T) {
//		srv := shared.For(t)
//		...
//	}
//
// Such tests need separate topics and groups, and Advance moves the clock for all of them.
//
// # The official Go client
//
// Producers with the same instance name share their connections, even if they use different NameServers. Give each a
// unique name, such as producer.WithInstanceName(t.Name()).
//
// Release v2.1.2 of the client has data races, which can fail tests under go test -race. Start the test file with
// "//go:build !race" to exclude it from such runs.
package rmqtest

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"rocketd/internal/testing/testparts"
)

// Server is one test's handle to a NameServer and a Broker. After the test ends, its methods do nothing and return zero
// values, so a polling goroutine left behind by a failed assertion is harmless.
type Server struct {
	*servers
	owner bool       // this handle started the servers, so closing it stops them
	t     testing.TB // the test to which errors are reported

	use   sync.RWMutex // methods hold a read lock, so that Close waits for them
	ended bool
}

func init() {
	testparts.Of = func(server any) testparts.Parts {
		s := server.(*Server)
		return testparts.Parts{Broker: s.broker, Clock: s.clock, Log: s.logs.logger()}
	}
	testparts.StartOn = func(t testing.TB, network testparts.Network, options any) any {
		t.Helper()
		return startOn(t, network, options.([]Option))
	}
}

// Start starts servers for the duration of the test and returns when clients can connect. An error fails the test.
func Start(t testing.TB, options ...Option) *Server {
	t.Helper()
	return startOn(t, tcpNetwork, options)
}

func startOn(t testing.TB, network testparts.Network, options []Option) *Server {
	t.Helper()
	running, err := start(network, options)
	if err != nil {
		t.Fatalf("rmqtest: %v", err)
	}
	s := &Server{servers: running, owner: true, t: t}
	t.Cleanup(s.Close)
	return s
}

// Run starts servers that several tests share, until Close is called. Failures panic, because there is no test.
func Run(options ...Option) *Server {
	running, err := start(tcpNetwork, options)
	if err != nil {
		panic(fmt.Sprintf("rmqtest: %v", err))
	}
	return &Server{servers: running, owner: true, t: noTest{}}
}

// For returns a handle to the shared servers for one test. Failures are reported to that test, which also gets the
// servers' log if it fails. Faults injected through the handle are undone when the test ends.
func (s *Server) For(t testing.TB) *Server {
	t.Helper()
	if !s.enter() {
		t.Fatalf("rmqtest: %s", s.stoppedMessage())
	}
	defer s.leave()
	shared := &Server{servers: s.servers, t: t}
	t.Cleanup(shared.Close)
	return shared
}

// Close stops servers that were started with Run; with Start it is called automatically. On a per-test handle from For,
// it leaves the shared servers running.
func (s *Server) Close() {
	s.use.Lock()
	ended := s.ended
	s.ended = true
	s.use.Unlock()
	if ended {
		return
	}
	if s.owner {
		if err := s.stop(); err != nil {
			s.t.Errorf("rmqtest: the servers failed: %v", err)
		}
	}
	if log := s.logs.text(); log != "" && s.t.Failed() {
		s.t.Logf("rmqtest: the servers' log:\n%s", log)
	}
}

// enter reports whether the servers can still be used. If so, the caller must call leave.
func (s *Server) enter() bool {
	s.use.RLock()
	if s.ended {
		s.use.RUnlock()
		return false
	}
	return true
}

func (s *Server) leave() { s.use.RUnlock() }

// NamesrvAddr returns the NameServer's address, 127.0.0.1:port. It is the only address that clients need.
func (s *Server) NamesrvAddr() string { return s.address(s.namesrvAddr) }

// BrokerAddr returns the Broker's address.
func (s *Server) BrokerAddr() string { return s.address(s.brokerAddr()) }

// address returns addr, or "" after Close: clients retry a dead address forever, but reject an empty one immediately.
func (s *Server) address(addr string) string {
	if !s.enter() {
		fmt.Fprintf(os.Stderr, "rmqtest: %s\n", s.stoppedMessage())
		return ""
	}
	defer s.leave()
	return addr
}

func (s *Server) stoppedMessage() string {
	return fmt.Sprintf("the servers of %s have stopped: call Start in each test, or share the servers of Run", s.t.Name())
}

// Advance moves the Broker's clock forward. When it returns, all delayed messages, scheduled messages and retries that
// are due have been delivered to their topics. A popped message that was not acknowledged is redelivered 3 seconds
// after its invisible time; a pop or a change of that time during Advance may need 3 seconds more. Transaction checks
// follow shortly after. Clients stay connected. They use the real clock, so a delivery time that a client computes may
// already have passed on the Broker.
func (s *Server) Advance(d time.Duration) {
	s.t.Helper()
	if !s.enter() {
		return
	}
	defer s.leave()
	s.clock.Advance(d)
	delivered := func() bool {
		if _, due := s.broker.Waiting(); !due {
			return true
		}
		s.clock.fireWithin(time.Second) // wake services that read the clock just before it moved and went to sleep
		return false
	}
	if !until(delivered) {
		s.t.Errorf("rmqtest: messages that are due were not delivered within %v", waitTimeout)
	}
}

// WaitFor waits until the condition is true, and fails the test after 30 s.
func (s *Server) WaitFor(what string, condition func() bool) {
	s.t.Helper()
	if !until(condition) {
		s.t.Fatalf("rmqtest: timeout after %v waiting for %s", waitTimeout, what)
	}
}

// noTest stands in for the testing.TB of servers started with Run.
type noTest struct{ testing.TB }

func (noTest) Helper()                             {}
func (noTest) Name() string                        { return "Run" }
func (noTest) Cleanup(func())                      {}
func (noTest) Failed() bool                        { return false }
func (noTest) Errorf(format string, args ...any)   { panic(fmt.Sprintf(format, args...)) }
func (n noTest) Fatalf(format string, args ...any) { n.Errorf(format, args...) }
