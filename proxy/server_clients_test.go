// SPDX-License-Identifier: Apache-2.0

// Tests with the requests of the official C# and C++ clients, and with what these clients require of the responses.

package proxy_test

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what clients send
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

const sdkRequestTimeout = 3 * time.Second

var sdkBody = bytes.Repeat([]byte("a book, "), 1024)

// sdkClient imitates the C# or the C++ client.
type sdkClient struct {
	bodyReader
	t         *testing.T
	raw       *rawClient
	endpoints *v2.Endpoints
	user      string
	index     int // the number of the client in its process
}

// forEachSDK runs test for both clients, against a Proxy with access control in each mode.
func forEachSDK(t *testing.T, test func(t *testing.T, srv *rmqtest.Server, c sdkClient)) {
	t.Parallel()
	for _, sdk := range []bodyReader{{"DOTNET", "5.2.1.0", "gzip", 4 << 20}, {"CPP", "5.1.1", "zlib", 1 << 30}} {
		for _, mode := range []string{"local", "cluster"} {
			t.Run(sdk.language+"/"+mode, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					srv, cluster := startSecured(t)
					srv.CreateUser("till", "pw", "Sub Topic:orders", "Sub Group:billing")
					deps := proxy.Deps{Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard}
					if mode == "cluster" {
						deps = cluster(proxy.AccessConfig{AuthenticationEnabled: true, AuthorizationEnabled: true})
					}
					cfg := proxy.DefaultConfig()
					cfg.EnableTopicMessageTypeCheck = false
					endpoint, _ := runProxy(t, srv, deps, cfg)
					addr := netip.MustParseAddrPort(endpoint)
					test(t, srv, sdkClient{bodyReader: sdk, t: t, raw: sdk.dial(t, endpoint), user: "shop", endpoints: &v2.Endpoints{
						Scheme: v2.AddressScheme_IPv4, Addresses: []*v2.Address{{Host: addr.Addr().String(), Port: int32(addr.Port())}},
					}})
				})
			})
		}
	}
}

func (c sdkClient) isCPP() bool { return c.language == "CPP" }

func (c sdkClient) ctx() context.Context { return c.within(sdkRequestTimeout) }

func (c sdkClient) within(timeout time.Duration) context.Context {
	const at = "20260102T030405Z"
	md := metadata.Pairs("x-mq-language", c.language, "x-mq-client-version", c.version, "x-mq-namespace", "", "x-mq-date-time", at)
	credential := c.user
	if c.isCPP() {
		credential += "/cn-hangzhou/RocketMQ"
		md.Set("x-mq-client-id", fmt.Sprintf("host@7#%d_1767323045000", c.index))
		md.Set("x-mq-protocol-version", "v2")
	} else {
		md.Set("x-mq-client-id", fmt.Sprintf("host@7@%d@MJWAB1CD", c.index))
		md.Set("x-mq-request-id", "0f8fad5b-d9cb-469f-a165-70867728950e")
	}
	mac := hmac.New(sha1.New, []byte("pw"))
	_, _ = mac.Write([]byte(at))
	md.Set("authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", credential, mac.Sum(nil)))
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	c.t.Cleanup(cancel)
	return metadata.NewOutgoingContext(ctx, md)
}

func (c sdkClient) requireOK(resp interface{ GetStatus() *v2.Status }, err error) {
	c.t.Helper()
	require.NoError(c.t, err)
	require.Equal(c.t, v2.Code_OK, resp.GetStatus().GetCode(), resp.GetStatus().GetMessage())
}

// requireQueue checks what both clients need to reach a queue.
func (c sdkClient) requireQueue(queue *v2.MessageQueue) {
	require.Equal(c.t, "orders", queue.GetTopic().GetName())
	require.Equal(c.t, v2.Permission_READ_WRITE, queue.Permission)
	require.Zero(c.t, queue.Broker.Id)
	require.Equal(c.t, c.endpoints.String(), queue.Broker.Endpoints.String())
	require.NotContains(c.t, queue.AcceptMessageTypes, v2.MessageType_MESSAGE_TYPE_UNSPECIFIED)
}

// start queries the route, exchanges the settings and sends a heartbeat.
func (c sdkClient) start(settings *v2.Settings) (v2.MessagingService_TelemetryClient, *v2.Settings) {
	route, err := c.raw.QueryRoute(c.ctx(), &v2.QueryRouteRequest{Topic: resource("orders"), Endpoints: c.endpoints})
	c.requireOK(route, err)
	c.requireQueue(route.MessageQueues[0])

	settings.AccessPoint, settings.RequestTimeout = c.endpoints, durationpb.New(sdkRequestTimeout)
	settings.UserAgent = &v2.UA{Language: v2.Language_DOT_NET, Version: c.version, Platform: "Linux", Hostname: "host"}
	if c.isCPP() {
		settings.UserAgent.Language = v2.Language_CPP
	}
	stream, err := c.raw.Telemetry(c.within(time.Hour))
	require.NoError(c.t, err)
	require.NoError(c.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	resp, err := stream.Recv()
	c.requireOK(resp, err)
	require.NotNil(c.t, resp.GetSettings().GetMetric(), "C# dereferences it")
	require.NotNil(c.t, resp.GetSettings().GetBackoffPolicy().GetStrategy(), "C# throws without it")
	c.requireOK(c.raw.Heartbeat(c.ctx(), &v2.HeartbeatRequest{ClientType: settings.GetClientType(), Group: settings.GetSubscription().GetGroup()}))
	return stream, resp.GetSettings()
}

func (c sdkClient) startProducer() v2.MessagingService_TelemetryClient {
	publishing := &v2.Publishing{Topics: []*v2.Resource{resource("orders")}, ValidateMessageType: !c.isCPP()}
	stream, settings := c.start(&v2.Settings{ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: publishing}})
	require.EqualValues(c.t, 4<<20, settings.GetPublishing().GetMaxBodySize())
	require.NotNil(c.t, settings.BackoffPolicy.GetExponentialBackoff(), "a C# producer accepts no other strategy")
	return stream
}

// startConsumer returns a second client and its receive request.
func (c sdkClient) startConsumer(kind v2.ClientType) (sdkClient, *v2.ReceiveMessageRequest) {
	c.user, c.index = "till", 1
	group, filter := resource("billing"), &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: "*"}
	_, settings := c.start(&v2.Settings{ClientType: &kind, PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{
		Group: group, Subscriptions: []*v2.SubscriptionEntry{{Topic: resource("orders"), Expression: filter}},
	}}})
	assigned, err := c.raw.QueryAssignment(c.ctx(), &v2.QueryAssignmentRequest{Topic: resource("orders"), Group: group, Endpoints: c.endpoints})
	c.requireOK(assigned, err)
	req := &v2.ReceiveMessageRequest{
		Group: group, MessageQueue: assigned.Assignments[0].MessageQueue, FilterExpression: filter, InvisibleDuration: durationpb.New(30 * time.Second),
		BatchSize: settings.GetSubscription().GetReceiveBatchSize(), LongPollingTimeout: settings.GetSubscription().GetLongPollingTimeout(),
	}
	c.requireQueue(req.MessageQueue)
	if kind == v2.ClientType_PUSH_CONSUMER {
		req.AutoRenew, req.AttemptId = true, new("7c9e6679-7425-40de-944b-e07fc1f90ae7")
		if c.isCPP() {
			req.LongPollingTimeout = nil
		} else {
			req.InvisibleDuration = nil
		}
	}
	return c, req
}

func (c sdkClient) send(system *v2.SystemProperties) *v2.SendResultEntry {
	m := &v2.Message{Topic: resource("orders"), Body: sdkBody, SystemProperties: system}
	system.BornHost, system.BornTimestamp, system.BodyEncoding = "host", timestamppb.Now(), v2.Encoding_IDENTITY
	if c.isCPP() {
		m.Body, system.BodyEncoding = compress(c.t, "zlib", sdkBody), v2.Encoding_GZIP // as above its compression threshold
		if at := system.DeliveryTimestamp; at != nil {                                 // the client also writes the time into this field
			system.DeliveryAttempt = new(int32(at.AsTime().UnixMilli()))
		}
	}
	resp, err := c.raw.SendMessage(c.ctx(), &v2.SendMessageRequest{Messages: []*v2.Message{m}})
	c.requireOK(resp, err)
	c.requireOK(resp.Entries[0], nil)
	require.Equal(c.t, system.MessageId, resp.Entries[0].MessageId)
	return resp.Entries[0]
}

func (c sdkClient) requireMessage(m *v2.Message) {
	c.requireBody(c.t, sdkBody, m)
	require.Equal(c.t, "orders", m.Topic.Name)
	require.NoError(c.t, m.SystemProperties.BornTimestamp.CheckValid(), "C# throws otherwise")
}

func (c sdkClient) receive(req *v2.ReceiveMessageRequest, want v2.Code) []*v2.Message {
	stream, err := c.raw.ReceiveMessage(c.within(20*time.Second+sdkRequestTimeout), req)
	require.NoError(c.t, err)
	first, err := stream.Recv()
	require.NoError(c.t, err)
	require.Equal(c.t, want, first.GetStatus().GetCode(), first.GetStatus().GetMessage())
	messages := c.raw.all(stream)
	for _, m := range messages {
		c.requireMessage(m)
	}
	return messages
}

func (c sdkClient) changeInvisible(m *v2.SystemProperties, invisible time.Duration) {
	resp, err := c.raw.ChangeInvisibleDuration(c.ctx(), &v2.ChangeInvisibleDurationRequest{
		Group: resource("billing"), Topic: resource("orders"), MessageId: m.MessageId, ReceiptHandle: m.GetReceiptHandle(),
		InvisibleDuration: durationpb.New(invisible),
	})
	c.requireOK(resp, err)
	m.ReceiptHandle = &resp.ReceiptHandle
}

func (c sdkClient) acknowledge(m *v2.SystemProperties) {
	c.requireOK(c.raw.AckMessage(c.ctx(), &v2.AckMessageRequest{
		Group: resource("billing"), Topic: resource("orders"), Entries: []*v2.AckMessageEntry{{MessageId: m.MessageId, ReceiptHandle: m.GetReceiptHandle()}},
	}))
}

// endTransaction sets no source, not even in the response to a check.
func (c sdkClient) endTransaction(messageID, transactionID string, resolution v2.TransactionResolution) {
	c.requireOK(c.raw.EndTransaction(c.ctx(), &v2.EndTransactionRequest{
		Topic: resource("orders"), MessageId: messageID, TransactionId: transactionID, Resolution: resolution,
	}))
}

func TestCSharpAndCPPPushConsumersRetryAScheduledMessage(t *testing.T) {
	forEachSDK(t, func(t *testing.T, srv *rmqtest.Server, producer sdkClient) {
		producer.startProducer()
		c, req := producer.startConsumer(v2.ClientType_PUSH_CONSUMER)
		due := timestamppb.New(time.Now().Add(30 * time.Second))
		producer.send(&v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_DELAY, DeliveryTimestamp: due})
		c.receive(req, v2.Code_MESSAGE_NOT_FOUND) // before the deadline; C++ takes OK without messages for an error
		first := c.receive(req, v2.Code_OK)[0].SystemProperties
		require.EqualValues(t, 1, first.GetDeliveryAttempt())
		c.changeInvisible(first, time.Second)
		second := c.receive(req, v2.Code_OK)[0].SystemProperties
		require.EqualValues(t, 2, second.GetDeliveryAttempt())
		c.acknowledge(second)
		synctest.Wait() // the first delivery counts until the revive service has finished its checkpoint
		require.Zero(t, srv.InFlight("billing"))
		c.requireOK(c.raw.NotifyClientTermination(c.ctx(), &v2.NotifyClientTerminationRequest{Group: req.Group}))
	})
}

func TestCSharpAndCPPSimpleConsumersExtendAndAcknowledge(t *testing.T) {
	forEachSDK(t, func(t *testing.T, srv *rmqtest.Server, producer sdkClient) {
		producer.startProducer()
		c, req := producer.startConsumer(v2.ClientType_SIMPLE_CONSUMER)
		producer.send(&v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_FIFO, MessageGroup: new("customer")})
		m := c.receive(req, v2.Code_OK)[0].SystemProperties
		require.Equal(t, "customer", m.GetMessageGroup())
		c.changeInvisible(m, time.Minute)
		c.acknowledge(m)
		require.Zero(t, srv.InFlight("billing"))
	})
}

func TestCSharpAndCPPProducersEndTransactions(t *testing.T) {
	forEachSDK(t, func(t *testing.T, srv *rmqtest.Server, c sdkClient) {
		stream := c.startProducer()
		begin := func(id string) string {
			return c.send(&v2.SystemProperties{MessageId: id, MessageType: v2.MessageType_TRANSACTION}).TransactionId
		}
		c.endTransaction("01A", begin("01A"), v2.TransactionResolution_COMMIT)
		c.endTransaction("01B", begin("01B"), v2.TransactionResolution_ROLLBACK)
		begin("01C")
		cmd, err := stream.Recv()
		require.NoError(t, err)
		check := cmd.GetRecoverOrphanedTransactionCommand()
		c.requireMessage(check.GetMessage())
		require.Equal(t, "01C", check.Message.SystemProperties.MessageId)
		c.endTransaction("01C", check.TransactionId, v2.TransactionResolution_COMMIT)
		var committed []string
		for _, m := range srv.Messages("orders") {
			committed = append(committed, m.Properties["UNIQ_KEY"])
		}
		require.Equal(t, []string{"01A", "01C"}, committed)
	})
}
