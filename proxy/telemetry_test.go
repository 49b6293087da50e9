// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// A script may half-close the stream after sending its settings, and must still get the response.
func TestSettingsResponseAfterHalfClose(t *testing.T) {
	t.Parallel()
	endpoint := serveLocal(t, startServers(t))
	for i := range 50 {
		r := dial(t, endpoint, fmt.Sprint("script ", i))
		stream, err := r.Telemetry(r.ctx())
		require.NoError(t, err)
		require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
			PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{}},
		}}}))
		require.NoError(t, stream.CloseSend())
		resp, err := stream.Recv()
		require.NoError(t, err)
		require.NotNil(t, resp.GetSettings())
	}
}

func (r *rawClient) openStream(language string) v2.MessagingService_TelemetryClient {
	r.language = language
	stream, err := r.Telemetry(r.ctx())
	require.NoError(r.t, err)
	return stream
}

// announce sends the settings of a producer, and returns the next command.
func announce(stream v2.MessagingService_TelemetryClient, topics ...string) (*v2.TelemetryCommand, error) {
	publishing := new(v2.Publishing)
	for _, topic := range topics {
		publishing.Topics = append(publishing.Topics, resource(topic))
	}
	settings := &v2.Settings{ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: publishing}}
	_ = stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}) // Recv returns the cause
	return stream.Recv()
}

func requireAnnounce(t *testing.T, want v2.Code, stream v2.MessagingService_TelemetryClient, topics ...string) {
	t.Helper()
	resp, err := announce(stream, topics...)
	require.NoError(t, err)
	require.Equal(t, want, resp.Status.Code, resp.Status.Message)
}

// The Rust client 5.0.0 loops forever on an error status.
func TestShutdownEndsTelemetryStreamsWithoutAnError(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		endpoint, stop := serveUntil(t, srv, localBroker(srv), proxy.DefaultConfig())
		starting, running := dial(t, endpoint, "starting").openStream("RUST"), dial(t, endpoint, "running").openStream("RUST")
		requireAnnounce(t, v2.Code_OK, running, "orders")
		began := time.Now()
		stop()
		require.Less(t, time.Since(began), 2*time.Second)
		_, err := running.Recv()
		require.ErrorIs(t, err, io.EOF)
		_, err = starting.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), "a client without settings fails its start")
	})
}

func TestRejectedSettingsKeepAStreamThatTheClientWouldNotReopen(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		for _, language := range []string{"RUST", "DOTNET"} {
			for user, rejection := range map[string]v2.Code{"root": v2.Code_ILLEGAL_TOPIC, "shop": v2.Code_UNAUTHORIZED} {
				stream := dialAs(t, endpoint, user).openStream(language)
				requireAnnounce(t, v2.Code_OK, stream, "orders")
				requireAnnounce(t, rejection, stream, "no topic")
				requireAnnounce(t, v2.Code_OK, stream, "orders")
			}
		}
		_, err := announce(dialAs(t, endpoint, "root").openStream("RUST"), "no topic")
		require.Equal(t, codes.InvalidArgument, status.Code(err), "invalid first settings fail the start")
	})
}

func TestStreamWithARevokedPasswordGetsNoTransactionChecks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, endpoint := securedShop(t, rmqtest.Config("transactionCheckInterval", "1000"), rmqtest.Config("transactionTimeOut", "1000"))
		stream := dialAs(t, endpoint, "shop").openStream("DOTNET")
		requireAnnounce(t, v2.Code_OK, stream, "orders")
		admin := dialRemoting(t, srv.BrokerAddr(), "root", "pw")
		admin.expect(protocol.Success, protocol.AuthUpdateUser, "username=shop", `{"password":"new"}`)
		requireAnnounce(t, v2.Code_UNAUTHORIZED, stream, "orders")

		sender, half := dialAs(t, endpoint, "root"), oneMessage("orders", "m")
		half.Messages[0].SystemProperties = &v2.SystemProperties{MessageId: "half", MessageType: v2.MessageType_TRANSACTION}
		sent, err := sender.SendMessage(sender.ctx(), half)
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, sent.Status.Code, sent.Status.Message)
		time.Sleep(5 * time.Second)
		requireAnnounce(t, v2.Code_UNAUTHORIZED, stream, "orders") // a check would arrive first, with the status OK

		admin.expect(protocol.Success, protocol.AuthUpdateUser, "username=shop", `{"password":"pw"}`)
		check, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, "m", string(check.GetRecoverOrphanedTransactionCommand().GetMessage().GetBody()))
	})
}

// brokersWithOutage fails all requests of clients while down is set.
type brokersWithOutage struct {
	proxy.Brokers
	down atomic.Bool
}

func (b *brokersWithOutage) Handle(ctx context.Context, broker string, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	if b.down.Load() {
		return nil, remoting.ErrClosed
	}
	return b.Brokers.Handle(ctx, broker, peer, req)
}

func TestSettingsAreAcceptedWhileTheBrokerIsDown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		brokers := &brokersWithOutage{Brokers: localBroker(srv)}
		brokers.down.Store(true)
		r := dial(t, serve(t, srv, brokers), "consumer")
		defer r.listen("orders", "billing")()
		brokers.down.Store(false)
		_, err := r.Heartbeat(r.ctx(), &v2.HeartbeatRequest{})
		require.NoError(t, err)
		require.Equal(t, 1, srv.Clients("billing"))
	})
}

func TestOversizedTransactionCheckDoesNotBreakTheStream(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.Config("transactionCheckInterval", "1000"), rmqtest.Config("transactionTimeOut", "1000"))
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "producer")
		stream := r.openStream("RUST")
		requireAnnounce(t, v2.Code_OK, stream, "orders")
		for _, body := range []string{strings.Repeat("a", 4<<20), "small"} {
			half := oneMessage("orders", body)
			half.Messages[0].SystemProperties = &v2.SystemProperties{MessageId: body[:5], MessageType: v2.MessageType_TRANSACTION}
			sent, err := r.SendMessage(r.ctx(), half)
			require.NoError(t, err)
			require.Equal(t, v2.Code_OK, sent.Status.Code, sent.Status.Message)
		}
		for range 2 {
			check, err := stream.Recv()
			require.NoError(t, err)
			require.Equal(t, "small", string(check.GetRecoverOrphanedTransactionCommand().GetMessage().GetBody()))
		}
	})
}

// The Node.js client misses the settings that arrive before its last topic route.
func TestSettingsAreRepeatedForNodeClientsWithSeveralTopics(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		endpoint := serveLocal(t, startServers(t))
		for _, row := range []struct {
			language string
			topics   []string
			repeats  int
		}{{"HTTP", []string{"a", "b"}, 2}, {"HTTP", []string{"a"}, 0}, {"CPP", []string{"a", "b"}, 0}} {
			stream := dial(t, endpoint, "producer").openStream(row.language)
			requireAnnounce(t, v2.Code_OK, stream, row.topics...)
			time.Sleep(time.Second)
			require.NoError(t, stream.CloseSend())
			repeats := 0
			for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
				require.NotZero(t, cmd.GetSettings().GetPublishing().GetMaxBodySize())
				repeats++
			}
			require.Equal(t, row.repeats, repeats, row)
		}
	})
}
