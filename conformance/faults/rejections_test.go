// SPDX-License-Identifier: Apache-2.0

// rejections_test.go: clients and servers that are turned away, and rejections that must raise no finding.

package faults_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
)

const retryPause = 300 * time.Millisecond

func request(code int32, fields, body string) *protocol.Command {
	req := protocol.NewRequest(code, &protocol.Empty{})
	for field := range strings.FieldsSeq(fields) {
		key, value, _ := strings.Cut(field, "=")
		req.SetField(key, value)
	}
	req.Body = []byte(body)
	return req
}

// keepCalling repeats an unsigned request.
func (s *scene) keepCalling(addr string, code int32, fields, body string) {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), nil)
	s.t.Cleanup(func() { _ = client.Close() })
	names := strings.NewReplacer("TOPIC", s.topic, "GROUP", s.group)
	s.repeat(retryPause, func(ctx context.Context) {
		_, _ = client.Call(ctx, addr, request(code, names.Replace(fields), names.Replace(body)))
	})
}

// connect sends text, if any, and waits until the server closes the connection.
func connect(addr, text string, secure *tls.Config) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if secure != nil {
		_ = tls.Client(conn, secure).Handshake()
	} else if text != "" {
		_, _ = io.WriteString(conn, text)
		_, _ = io.Copy(io.Discard, conn)
	}
}

func (s *scene) keepConnecting(addr, text string, secure *tls.Config) {
	s.repeat(retryPause, func(context.Context) { connect(addr, text, secure) })
}

func (s *scene) keepCallingGRPC(addr string, call func(context.Context, v2.MessagingServiceClient)) {
	s.repeat(retryPause, func(ctx context.Context) {
		if conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials())); err == nil {
			call(metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", "client"), v2.NewMessagingServiceClient(conn))
			_ = conn.Close()
		}
	})
}

// addSeparateProxy starts a Proxy in cluster mode on a free port.
func (s *scene) addSeparateProxy(configure func(*proxy.Config)) *server {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(s.t, err)
	cfg, names := proxy.DefaultConfig(), s.names
	cfg.GrpcServerPort = int32(l.Addr().(*net.TCPAddr).Port)
	configure(&cfg)
	p, err := proxy.New(cfg, proxy.Deps{Brokers: proxy.NewCluster(func() []string { return names }, nil, zerolog.Nop()), Clock: s.clock, Log: zerolog.Nop()})
	require.NoError(s.t, err)
	ready := make(chan struct{})
	close(ready)
	started := &server{addr: l.Addr().String(), launch: func() (func(context.Context) error, <-chan struct{}) {
		return func(ctx context.Context) error { return p.Run(ctx, l) }, ready
	}}
	s.start(started)
	return started
}

// withHAPort gives the scene its own Broker, and returns the address of its HA port.
func (s *scene) withHAPort() string {
	addr, port := s.freeAddr()
	s.alone(shortThresholds, fmt.Sprint("haListenPort=", port))
	return addr
}

func queryRoute(ctx context.Context, c v2.MessagingServiceClient) {
	_, _ = c.QueryRoute(ctx, &v2.QueryRouteRequest{})
}

var rejectionFaults = []fault{
	{name: "a gRPC client uses the NameServer's port", source: "apache/rocketmq#8086", want: "connections-rejected/NameServer ", level: critical, says: "8081", inject: func(s *scene) {
		s.keepCallingGRPC(s.names[0], queryRoute)
	}},
	{name: "a gRPC client with TLS uses the Broker's port", want: "connections-rejected/broker-a/grpc/", level: critical, says: "8081", inject: func(s *scene) {
		s.keepConnecting(s.master, "", &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	}},
	{name: "a remoting client uses the gRPC port", want: "connections-rejected/broker-a/remoting/", level: critical, says: "Clients: 127.0.0.1", inject: func(s *scene) {
		s.keepCalling(s.grpc, protocol.GetRouteInfoByTopic, "topic=TOPIC", "")
	}},
	{name: "a remoting client uses the HA port", want: "connections-rejected/broker-a/remoting/", level: critical, says: "HA or Raft port", inject: func(s *scene) {
		s.keepCalling(s.withHAPort(), protocol.GetRouteInfoByTopic, "topic=TOPIC", "")
	}},
	{name: "a slave's commit log is ahead of its master's", want: "connections-rejected/broker-a/peer/", level: warning, says: "diverged", inject: func(s *scene) {
		s.keepConnecting(s.withHAPort(), "\x00\x00\x00\x00\x10\x00\x00\x00", nil)
	}},
	{name: "a load balancer sends the PROXY protocol", want: "connections-rejected/broker-a/proxy-protocol/", level: critical, says: "proxyProtocolTrustedAddresses", inject: func(s *scene) {
		s.keepConnecting(s.master, "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n", nil)
	}},
	{name: "a public client connects through a load balancer", want: "untrusted-network/broker-a/", level: warning, says: "203.0.113.9", inject: func(s *scene) {
		frame, err := protocol.Append([]byte("PROXY TCP4 203.0.113.9 127.0.0.1 1 2\r\n"), request(protocol.GetBrokerRuntimeInfo, "", ""))
		require.NoError(s.t, err)
		s.keepConnecting(s.alone(shortThresholds, "proxyProtocolTrustedAddresses=127.0.0.1").addr, string(frame), nil)
	}},
	{name: "a plaintext client uses a separate Proxy that requires TLS", source: "apache/rocketmq#10110", want: "connections-rejected/Proxy 127.0.0.1:", level: critical, says: "tls.server.mode=enforcing", inject: func(s *scene) {
		s.keepCallingGRPC(s.addSeparateProxy(func(cfg *proxy.Config) { s.configure(&cfg.TLS, "tls.server.mode=enforcing") }).addr, queryRoute)
	}},
	{name: "a second master has the same brokerName", source: "apache/rocketmq#2108", want: "registration-rejected/broker-a/duplicate", level: critical, says: "brokerName", serverSide: true, inject: func(s *scene) {
		s.alone(shortThresholds)
		s.keepCalling(s.names[0], protocol.RegisterBroker, "brokerName=broker-a brokerAddr=127.0.0.1:1 clusterName=DefaultCluster haServerAddr=127.0.0.1:2 brokerId=0", "")
	}},
	{name: "a Broker advertises an unreachable address", source: "apache/rocketmq#3440",
		want: "broker-unavailable/broker-b/", level: critical, says: "brokerIP1", inject: func(s *scene) {
			s.alone(shortThresholds)
			closed, _ := s.freeAddr()
			s.keepCalling(s.names[0], protocol.RegisterBroker,
				"brokerName=broker-b clusterName=DefaultCluster brokerId=0 haServerAddr="+closed+" brokerAddr="+closed, "")
		}},
	{name: "a client sends heartbeats without credentials", want: "requests-rejected/broker-a/heartbeat/acl", level: warning, says: "127.0.0.1", inject: func(s *scene) {
		s.withACL()
		s.keepCalling(s.master, protocol.HeartBeat, "", `{"clientID":"app"}`)
	}},
	{name: "a commit for a deleted group", want: "requests-rejected/GROUP/commit/no-group", level: warning, says: "Create the group", inject: func(s *scene) {
		s.keepCalling(s.master, protocol.UpdateConsumerOffset, "consumerGroup=GROUP topic=TOPIC queueId=0 commitOffset=1", "")
	}},
	{name: "a client sends an unsupported request", want: "requests-rejected/broker-a/UNKNOWN/unsupported", level: warning, says: "4711", inject: func(s *scene) {
		s.keepCalling(s.master, 4711, "", "")
	}},
	{name: "a gRPC consumer acknowledges with an invalid handle", want: "requests-rejected/GROUP/ack/expired", level: warning, says: "receipt handle", inject: func(s *scene) {
		s.create("", "")
		s.keepCallingGRPC(s.grpc, func(ctx context.Context, c v2.MessagingServiceClient) {
			_, _ = c.AckMessage(ctx, &v2.AckMessageRequest{Group: &v2.Resource{Name: s.group}, Topic: &v2.Resource{Name: s.topic}, Entries: []*v2.AckMessageEntry{{ReceiptHandle: "old"}}})
		})
	}},
	{name: "two orderly consumers want the same queue", want: "requests-rejected/GROUP/lock/locked", level: warning, says: "queue 0", inject: func(s *scene) {
		s.alone(shortThresholds)
		s.create("", "")
		a := s.admin(s.t)
		for range 6 {
			for _, id := range []string{"first", "second"} {
				body := fmt.Sprintf(`{"consumerGroup":%q,"clientId":%q,"mqSet":[{"topic":%q,"brokerName":"broker-a","queueId":0}]}`, s.group, id, s.topic)
				_, err := a.Send(s.master, request(protocol.LockBatchMQ, "", body))
				require.NoError(s.t, err)
			}
			s.clock.Advance(20 * time.Second)
		}
	}},
}

func TestScansAndTyposRaiseNoFinding(t *testing.T) {
	t.Parallel()
	c, _ := standalone(t, defaultThresholds)
	s := newScene(t, c)
	for _, addr := range []string{s.names[0], s.master, s.grpc} {
		for _, text := range []string{"", "GET / HTTP/1.0\r\n\r\n", "SSH-2.0-scanner\r\n", "\x00\x00\x00\x00\xffSMB"} {
			connect(addr, text, nil)
		}
		connect(addr, "", &tls.Config{ServerName: "scanner"})
	}
	s.mqadmin("updateTopic", "-b", s.master, "-t", "a typo")
	s.mqadmin("brokerStatus", "-b", s.names[0])
	d := s.diagnose(t)
	require.Empty(t, d.Findings)
	require.Contains(t, strings.Join(d.Checked, "\n"), "too few or too brief for a finding: NameServer")
}
