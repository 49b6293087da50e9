// SPDX-License-Identifier: Apache-2.0

// Tests of rarely used settings and of edge cases.

package proxy_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func TestGroupWithUnlimitedRetries(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	makeGroup(t, srv, "billing", func(g *protocol.GroupConfig) { g.RetryMaxTimes = math.MaxInt32 })
	r := dial(t, serveLocal(t, srv), "patient")
	r.send("orders", "a book")
	require.Len(t, r.take("orders", "billing"), 1)
}

func TestAcknowledgeWithActualRetryTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for second, retry := range map[string]string{"false": "%RETRY%billing_orders", "true": "%RETRY%billing+orders"} {
			srv := startServers(t, rmqtest.StoppedClock(), rmqtest.Config("popResponseReturnActualRetryTopic", "true"), rmqtest.Config("enableRetryTopicV2", second))
			srv.CreateTopic("orders", 1)
			r := dial(t, serveLocal(t, srv), "forgetful")
			r.send("orders", "a book")
			require.Len(t, r.take("orders", "billing"), 1)
			advance(srv, 2*time.Minute)
			r.acknowledge("orders", "billing", r.take("orders", "billing")[0])
			advance(srv, 2*time.Minute)
			require.Len(t, srv.Messages(retry), 1)
		}
	})
}

func TestMaxMessageSizeZeroIsUnlimited(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	cfg := proxy.DefaultConfig()
	cfg.MaxMessageSize = 0
	r := dial(t, serveWith(t, srv, localBroker(srv), cfg), "producer")
	r.send("orders", strings.Repeat("a", 2<<20))
	stream, err := r.Telemetry(r.ctx())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
		PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{}},
	}}}))
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.Greater(t, resp.GetSettings().GetPublishing().GetMaxBodySize(), int32(4<<20), "clients send nothing larger")
}

func TestCallsThatAreTooLarge(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "greedy")
	_, err := r.SendMessage(r.ctx(), oneMessage("orders", strings.Repeat("a", 6<<20)))
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	sent, err := r.SendMessage(r.ctx(), &v2.SendMessageRequest{Messages: slices.Repeat(oneMessage("orders", "a").Messages, 10_001)})
	require.NoError(t, err)
	require.Equal(t, v2.Code_BAD_REQUEST, sent.Status.Code)
	acked, err := r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource("orders"), Group: resource("billing"),
		Entries: slices.Repeat([]*v2.AckMessageEntry{{}}, 10_001)})
	require.NoError(t, err)
	require.Equal(t, v2.Code_BAD_REQUEST, acked.Status.Code)
	r.id = strings.Repeat("a", 1<<20)
	_, err = r.SendMessage(r.ctx(), oneMessage("orders", "a"))
	require.ErrorContains(t, err, "header list size")
	require.Empty(t, srv.Messages("orders"))
}

// Clients retry a call forever unless the status says that its receipt is invalid.
func TestReceiptsOfAnotherBrokerOrStore(t *testing.T) {
	t.Parallel()
	srv := startServers(t, rmqtest.StoppedClock())
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "confused")
	r.send("orders", "a book")
	good := r.take("orders", "billing")[0].SystemProperties.GetReceiptHandle()
	topic, group := resource("orders"), resource("billing")
	for what, field := range map[string]int{"revive queue": 3, "Broker": 5, "queue": 6, "offset": 7} {
		fields := strings.Fields(good)
		fields[field] = "77"
		handle := strings.Join(fields, " ")
		acked, err := r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: topic, Group: group, Entries: []*v2.AckMessageEntry{{ReceiptHandle: handle}}})
		require.NoError(t, err)
		require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, acked.Status.Code, what)
		hidden, err := r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{Topic: topic, Group: group, ReceiptHandle: handle})
		require.NoError(t, err)
		require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, hidden.Status.Code, what)
	}
	require.Equal(t, 1, srv.InFlight("billing"))
}

func TestKeysWithUnicodeSpacesAreNotSplit(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r, req, keys := dial(t, serveLocal(t, srv), "client"), oneMessage("orders", "a book"), []string{"a\u3000b", "c\u00a0d"}
	req.Messages[0].SystemProperties.Keys = keys
	_, err := r.SendMessage(r.ctx(), req)
	require.NoError(t, err)
	require.Equal(t, keys, r.take("orders", "billing")[0].SystemProperties.Keys)
}

func TestHealthAndReflection(t *testing.T) {
	t.Parallel()
	r := dial(t, serveLocal(t, startServers(t)), "probe")
	health, err := grpc_health_v1.NewHealthClient(r.conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, grpc_health_v1.HealthCheckResponse_SERVING, health.Status)
	stream, err := reflection.NewServerReflectionClient(r.conn).ServerReflectionInfo(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&reflection.ServerReflectionRequest{
		MessageRequest: &reflection.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "apache.rocketmq.v2.MessagingService"},
	}))
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.NotEmpty(t, resp.GetFileDescriptorResponse().GetFileDescriptorProto())
}

func TestLongPollLimit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, limit := range []string{"popPollingSize", "maxPopPollingSize"} {
			srv := startServers(t, rmqtest.StoppedClock(), rmqtest.Config(limit, "1"))
			srv.CreateTopic("orders", 1)
			r, statuses := dial(t, serveLocal(t, srv), "many"), make(chan v2.Code, 1)
			srv.WaitFor("one too many", func() bool {
				stream := r.poll(r.ctx(), "orders", "billing")
				go func() {
					resp, _ := stream.Recv()
					select {
					case statuses <- resp.GetStatus().GetCode():
					default:
					}
				}()
				return len(statuses) > 0
			})
			require.Equal(t, v2.Code_TOO_MANY_REQUESTS, <-statuses, limit)
		}
	})
}
