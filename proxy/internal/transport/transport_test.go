// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"crypto/tls"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/remoting"
)

const testLimit = 8 << 20

// testServer serves the gRPC health service through a Transport. Sweeps happen only when the test advances the clock.
type testServer struct {
	*Transport
	t       *testing.T
	addr    string
	clock   *clockwork.FakeClock
	log     testkit.LogBuffer
	evicted chan string
	conns   chan *Conn // of each unary call that reached the handler
}

func startServer(t *testing.T, tlsMode string, maxConnections int32, changes ...func(*Config)) *testServer {
	// The deadline for a rejected client's first bytes is read from this clock, so real time must not overtake it.
	clock := clockwork.NewFakeClockAt(time.Now().Add(time.Hour))
	s := &testServer{t: t, clock: clock, evicted: make(chan string, 16), conns: make(chan *Conn, 16)}
	tlsConfig, limits := certs.DefaultTLSConfig(), remoting.DefaultServerConfig()
	tlsConfig.TLSServerMode, limits.MaxConnections = tlsMode, maxConnections
	limits.ApplyConnLimits()
	cfg := Config{
		Limiter: limits.ConnLimiter, MaxUnreadBytes: testLimit, MaxRequestBytes: 1 << 20,
		OnEvict: func(remote string) { s.evicted <- remote }, Clock: s.clock, Rejections: diagnostics.NewRecorder(s.clock, zerolog.New(&s.log)),
	}
	if tlsMode != certs.Disabled {
		cfg.TLS = tlsConfig.ServerOf(nil, zerolog.Nop(), "h2")
		cfg.TLS.Only = tlsMode == certs.Enforcing
	}
	for _, change := range changes {
		change(&cfg)
	}
	s.Transport = New(cfg)
	server := grpc.NewServer(append(s.ServerOptions(),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			s.conns <- ConnOf(ctx)
			return handler(ctx, req)
		}))...)
	s.Register(server, healthpb.Health_ServiceDesc, health.NewServer())
	l, err := bubble.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.addr = l.Addr().String()
	go func() { _ = server.Serve(l) }()
	go func() { _ = s.Run(t.Context()) }()
	t.Cleanup(server.Stop)
	return s
}

// sweep advances the clock by one sweepInterval at a time, and waits for each sweep.
func (s *testServer) sweep(times int) {
	for range times {
		synctest.Wait()
		s.clock.Advance(sweepInterval)
	}
	synctest.Wait()
}

func (s *testServer) dial(creds credentials.TransportCredentials) *grpc.ClientConn {
	client, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(creds), grpc.WithContextDialer(bubble.DialGRPC))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (s *testServer) check(client *grpc.ClientConn) error {
	_, err := healthpb.NewHealthClient(client).Check(testkit.Context(s.t), new(healthpb.HealthCheckRequest))
	return err
}

// connect returns a plaintext client and the server's side of its connection.
func (s *testServer) connect() (*grpc.ClientConn, *Conn) {
	client := s.dial(insecure.NewCredentials())
	require.NoError(s.t, s.check(client))
	return client, <-s.conns
}

func TestTLSModes(t *testing.T) {
	secure := credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the certificate is self-signed
	for mode, want := range map[string][2]bool{certs.Disabled: {true, false}, certs.Permissive: {true, true}, certs.Enforcing: {false, true}} {
		s := startServer(t, mode, 10)
		require.Equal(t, want, [2]bool{s.check(s.dial(insecure.NewCredentials())) == nil, s.check(s.dial(secure)) == nil}, mode)
		require.Equal(t, mode != certs.Permissive, strings.Contains(s.log.String(), "tls.server.mode="+mode), s.log.String())
	}
}

// The client sends too few bytes to identify its protocol, so the server waits until sniffTimeout.
func TestRemotingClientIsRejectedWithAHint(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := startServer(t, certs.Permissive, 10, func(cfg *Config) { cfg.Clock = clockwork.NewRealClock() })
		nc, err := bubble.Dial(t.Context(), "tcp", s.addr)
		require.NoError(t, err)
		defer nc.Close()
		_, err = nc.Write([]byte{0, 0, 0, 4})
		require.NoError(t, err)
		_, _ = io.ReadAll(nc)
		require.Contains(t, s.log.String(), "the address of a NameServer")
	})
}

func TestProtocolsThatStartLikeHTTP2AreRecorded(t *testing.T) {
	for first, cause := range map[string]string{"PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n": diagnostics.CauseProxyProtocol, "POST / HTTP/1.1\r\nHost: localhost\r\n\r\n": diagnostics.CauseHTTP} {
		s := startServer(t, certs.Permissive, 10)
		nc, err := bubble.Dial(t.Context(), "tcp", s.addr)
		require.NoError(t, err)
		defer nc.Close()
		_, err = io.WriteString(nc, first)
		require.NoError(t, err)
		_, _ = io.ReadAll(nc)
		require.Contains(t, s.log.String(), `"cause":"`+cause+`"`)
	}
}

func TestClosedConnectionReleasesItsSlotAndBacklog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := startServer(t, certs.Permissive, 1)
		first, conn := s.connect()
		conn.Backlog.Add(1 << 20)
		second := s.dial(insecure.NewCredentials())
		require.Equal(t, codes.Unavailable, status.Code(s.check(second)))
		_, _ = first.Close(), second.Close()
		testkit.Eventually(t, func() bool { s.sweep(1); return s.budget.bytes.Load() == 0 }, "the backlog is released")
		s.connect()
	})
}

func TestLaggingConnectionIsThrottledThenEvicted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := startServer(t, certs.Permissive, 10)
		slow, slowConn := s.connect()
		other, otherConn := s.connect()
		require.True(t, slowConn.Backlog.TryAdd(testLimit/4), "any room admits any size")
		require.False(t, slowConn.Backlog.TryAdd(0))
		require.NoError(t, s.check(slow), "it can still acknowledge")
		s.sweep(20)
		require.Empty(t, s.evicted, "memory is not scarce")

		slowConn.Backlog.Add(testLimit / 2)
		require.Equal(t, codes.ResourceExhausted, status.Code(s.check(slow)))
		require.True(t, otherConn.Backlog.TryAdd(1<<20))
		s.sweep(1)
		require.Equal(t, slowConn.Remote, <-s.evicted)
		s.sweep(20)
		require.Empty(t, s.evicted, "one eviction has freed enough")
		require.NoError(t, s.check(other))
	})
}

func TestIncompleteRequestTimesOutAfterAMinute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, method := range []string{healthpb.Health_Check_FullMethodName, healthpb.Health_Watch_FullMethodName} {
			s := startServer(t, certs.Permissive, 10)
			client, conn := s.connect()
			call, err := client.NewStream(testkit.Context(t), &grpc.StreamDesc{ClientStreams: true}, method)
			require.NoError(t, err)
			testkit.Eventually(t, func() bool {
				conn.incoming.mu.Lock()
				defer conn.incoming.mu.Unlock()
				return conn.incoming.fresh.open == 1
			}, "the server waits for the request")
			s.sweep(int(requestTimeout / sweepInterval))
			require.Empty(t, s.evicted)
			s.sweep(1)
			require.Equal(t, conn.Remote, <-s.evicted)
			require.Equal(t, codes.Unavailable, status.Code(call.RecvMsg(new(healthpb.HealthCheckResponse))))
		}
	})
}
