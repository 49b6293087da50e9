// SPDX-License-Identifier: Apache-2.0

// Helpers that start a Proxy, and a test client that makes individual gRPC calls, without the background activity of a real client.

package proxy_test

import (
	"context"
	"flag"
	"net"
	"os"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// TestMain raises the default parallelism, because the tests on real sockets mostly wait and use little CPU time.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // the command line is parsed later and takes precedence
	if os.Getenv("RAPID_SEED") == "" {
		_ = flag.Set("rapid.seed", "1") // the default of bin/test
	}
	m.Run()
}

// inBubble runs a parallel test in virtual time. All helpers then use the in-memory network.
func inBubble(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	bubble.Test(t, test)
}

func startServers(t testing.TB, options ...rmqtest.Option) *rmqtest.Server {
	if !bubble.Active() {
		return rmqtest.Start(t, options...)
	}
	return testparts.StartOn(t, testparts.Network{Listen: bubble.Listen, Dial: bubble.Dial}, options).(*rmqtest.Server)
}

// advance moves the clock of the Broker and the Proxies in one step, while they are idle, and returns when they have done
// all the work that became due. It needs a bubble, whose own time governs only deadlines, keepalives and caches.
func advance(srv *rmqtest.Server, d time.Duration) {
	synctest.Wait()
	testparts.Of(srv).Clock.(interface{ Advance(time.Duration) }).Advance(d)
	synctest.Wait() // srv.Advance fires timers early, which must not interrupt a renewal
	srv.Advance(0)
	synctest.Wait()
}

// serveLocal starts a Proxy in local mode, with the settings of grpctest.Serve.
func serveLocal(t *testing.T, srv *rmqtest.Server) (endpoint string) {
	cfg, broker := proxy.DefaultConfig(), testparts.Of(srv).Broker
	cfg.EnableTopicMessageTypeCheck, cfg.ConnLimiter = false, broker.Config().ConnLimiter
	endpoint, _ = runProxy(t, srv, proxy.Deps{Brokers: localBroker(srv), Guard: broker.Guard}, cfg)
	return endpoint
}

// serveCluster starts a Proxy in cluster mode, like mqproxy.
func serveCluster(t *testing.T, srv *rmqtest.Server) (endpoint string) {
	return serve(t, srv, clusterOf(srv))
}

func serve(t *testing.T, srv *rmqtest.Server, brokers proxy.Brokers) (endpoint string) {
	return serveWith(t, srv, brokers, proxy.DefaultConfig())
}

func serveWith(t *testing.T, srv *rmqtest.Server, brokers proxy.Brokers, cfg proxy.Config) (endpoint string) {
	endpoint, _ = serveUntil(t, srv, brokers, cfg)
	return endpoint
}

func localBroker(srv *rmqtest.Server) proxy.Brokers {
	parts := testparts.Of(srv)
	return ownBroker(parts.Broker, parts.Log)
}

func ownBroker(b proxy.Broker, log zerolog.Logger) proxy.Brokers {
	brokers := proxy.Own(b, nil, log)
	brokers.(interface {
		SetDial(func(ctx context.Context, network, addr string) (net.Conn, error))
	}).SetDial(bubble.Dial)
	return brokers
}

func newCluster(nameServers func() []string, log zerolog.Logger) *proxy.Cluster {
	cluster := proxy.NewCluster(nameServers, nil, log)
	cluster.Dial = bubble.Dial
	return cluster
}

func serveUntil(t *testing.T, srv *rmqtest.Server, brokers proxy.Brokers, cfg proxy.Config) (endpoint string, stop func()) {
	return runProxy(t, srv, proxy.Deps{Brokers: brokers}, cfg)
}

func runProxy(t testing.TB, srv *rmqtest.Server, deps proxy.Deps, cfg proxy.Config) (endpoint string, stop func()) {
	l, err := bubble.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cfg.GrpcServerPort = int32(l.Addr().(*net.TCPAddr).Port)
	parts := testparts.Of(srv)
	deps.Clock = parts.Clock
	if reflect.ValueOf(deps.Log).IsZero() {
		deps.Log = parts.Log
	}
	server, err := proxy.New(cfg, deps)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx, l) }()
	stop = sync.OnceFunc(func() {
		cancel()
		assert.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	return l.Addr().String(), stop
}

type rawClient struct {
	v2.MessagingServiceClient
	t    tester
	id   string
	conn *grpc.ClientConn

	language, version string
}

// tester is a test, or one run of a property test.
type tester interface {
	require.TestingT
	Helper()
	Cleanup(end func())
}

func dial(t tester, endpoint, id string, options ...grpc.DialOption) *rawClient {
	defaults := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(bubble.DialGRPC)}
	conn, err := grpc.NewClient(endpoint, append(defaults, options...)...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &rawClient{v2.NewMessagingServiceClient(conn), t, id, conn, "OTHER", "5.2.0"}
}

// ctx returns a context for a call, with the metadata that clients send.
func (r *rawClient) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	r.t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", r.id, "x-mq-language", r.language, "x-mq-client-version", r.version)
}

func resource(name string) *v2.Resource { return &v2.Resource{Name: name} }

func oneMessage(topic, body string) *v2.SendMessageRequest {
	return &v2.SendMessageRequest{Messages: []*v2.Message{{
		Topic: resource(topic), Body: []byte(body), SystemProperties: &v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_NORMAL},
	}}}
}

func (r *rawClient) send(topic, body string) {
	r.t.Helper()
	resp, err := r.SendMessage(r.ctx(), oneMessage(topic, body))
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
}

// listen sends the settings of a push consumer and waits for the response. The stream stays open until end is called.
func (r *rawClient) listen(topic, group string) (end func()) {
	r.t.Helper()
	ctx, end := context.WithCancel(r.ctx())
	r.sendSettings(ctx, topic, group)
	return end
}

func (r *rawClient) sendSettings(ctx context.Context, topic, group string) v2.MessagingService_TelemetryClient {
	r.t.Helper()
	stream, err := r.Telemetry(ctx)
	require.NoError(r.t, err)
	r.sendSettingsOn(stream, topic, group)
	return stream
}

func (r *rawClient) sendSettingsOn(stream v2.MessagingService_TelemetryClient, topic, group string) {
	r.t.Helper()
	kind := v2.ClientType_PUSH_CONSUMER
	require.NoError(r.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
		ClientType: &kind, PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{
			Group: resource(group), Subscriptions: []*v2.SubscriptionEntry{{Topic: resource(topic), Expression: &v2.FilterExpression{Expression: "*"}}},
		}},
	}}}))
	resp, err := stream.Recv()
	require.NoError(r.t, err)
	require.NotNil(r.t, resp.GetSettings())
}

// poll starts a receive call with automatic renewal, like a push consumer.
func (r *rawClient) poll(ctx context.Context, topic, group string) v2.MessagingService_ReceiveMessageClient {
	r.t.Helper()
	stream, err := r.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{
		Group: resource(group), MessageQueue: &v2.MessageQueue{Topic: resource(topic)}, BatchSize: 32, AutoRenew: true,
		FilterExpression: &v2.FilterExpression{Expression: "*"}, LongPollingTimeout: durationpb.New(20 * time.Second),
	})
	require.NoError(r.t, err)
	return stream
}

// receive returns the messages of one poll.
func (r *rawClient) receive(topic, group string) (messages []*v2.Message) {
	r.t.Helper()
	return r.all(r.poll(r.ctx(), topic, group))
}

// take receives without renewal, like a simple consumer.
func (r *rawClient) take(topic, group string) (messages []*v2.Message) {
	r.t.Helper()
	stream, err := r.ReceiveMessage(r.ctx(), &v2.ReceiveMessageRequest{
		Group: resource(group), MessageQueue: &v2.MessageQueue{Topic: resource(topic)}, BatchSize: 32,
		FilterExpression: &v2.FilterExpression{Expression: "*"}, InvisibleDuration: durationpb.New(time.Minute),
	})
	require.NoError(r.t, err)
	return r.all(stream)
}

func (r *rawClient) all(stream v2.MessagingService_ReceiveMessageClient) (messages []*v2.Message) {
	r.t.Helper()
	for {
		resp, err := stream.Recv()
		if err != nil {
			return messages
		}
		if s := resp.GetStatus(); s != nil && s.Code != v2.Code_MESSAGE_NOT_FOUND {
			require.Equal(r.t, v2.Code_OK, s.Code, s.Message)
		}
		if m := resp.GetMessage(); m != nil {
			messages = append(messages, m)
		}
	}
}

func (r *rawClient) acknowledge(topic, group string, m *v2.Message) {
	r.t.Helper()
	resp, err := r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource(topic), Group: resource(group),
		Entries: []*v2.AckMessageEntry{{MessageId: m.GetSystemProperties().GetMessageId(), ReceiptHandle: m.GetSystemProperties().GetReceiptHandle()}}})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
}
