// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// namespaced adds a namespace to the calls of a client: only to the metadata, as the Node.js client mostly does, or only to
// the resources, as the Rust client does.
type namespaced struct {
	name       string
	inMetadata bool
}

func (n namespaced) context(ctx context.Context) context.Context {
	if !n.inMetadata {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "x-mq-namespace", n.name)
}

func (n namespaced) request(req any) any {
	_ = protorange.Range(req.(proto.Message).ProtoReflect(), func(path protopath.Values) error {
		if m, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok && !n.inMetadata {
			if r, ok := m.Interface().(*v2.Resource); ok {
				r.ResourceNamespace = n.name
			}
		}
		return nil
	})
	return req
}

type namespacedStream struct {
	grpc.ClientStream
	n namespaced
}

func (s namespacedStream) SendMsg(req any) error { return s.ClientStream.SendMsg(s.n.request(req)) }

func (n namespaced) dial(t *testing.T, endpoint, id string) *rawClient {
	return dial(t, endpoint, id,
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return next(n.context(ctx), method, n.request(req), resp, conn, o...)
		}),
		grpc.WithStreamInterceptor(func(
			ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, o ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			stream, err := next(n.context(ctx), d, conn, method, o...)
			return namespacedStream{stream, n}, err
		}))
}

// teams starts a Proxy on demand, and returns a new client of it in a namespace.
type teams func(srv *rmqtest.Server, ns string) *rawClient

// withNamespaces runs a test with both kinds of Proxy, and both ways to name a namespace.
func withNamespaces(t *testing.T, test func(t *testing.T, in teams)) {
	t.Parallel()
	for mode, brokers := range map[string]func(*rmqtest.Server) proxy.Brokers{"broker": localBroker, "mqproxy": clusterOf} {
		for place, inMetadata := range map[string]bool{"metadata": true, "resources": false} {
			t.Run(mode+" "+place, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					var endpoint, id string
					test(t, func(srv *rmqtest.Server, ns string) *rawClient {
						if id += "c"; endpoint == "" {
							cfg := proxy.DefaultConfig()
							cfg.EnableTopicMessageTypeCheck = false
							endpoint = serveWith(t, srv, brokers(srv), cfg)
						}
						return namespaced{ns, inMetadata}.dial(t, endpoint, id)
					})
				})
			})
		}
	}
}

// declare declares namespaces, each with the topic "orders".
func declare(t *testing.T, srv *rmqtest.Server, namespaces ...string) {
	for _, ns := range namespaces {
		callBroker(t, srv, protocol.NewRequest(protocol.UpdateNamespace, &protocol.UpdateNamespaceHeader{Name: ns, Force: true}), nil)
		srv.CreateTopic(ns+"%orders", 1)
	}
}

func requireOK(t *testing.T, resp interface{ GetStatus() *v2.Status }, err error) {
	t.Helper()
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.GetStatus().GetCode(), resp.GetStatus().GetMessage())
}

func requireNamed(t *testing.T, ns, name string, r *v2.Resource) {
	t.Helper()
	require.Equal(t, []string{ns, name}, []string{r.GetResourceNamespace(), r.GetName()})
}

func TestDeclaredNamespacesHaveTheirOwnTopicsAndGroups(t *testing.T) {
	withNamespaces(t, func(t *testing.T, in teams) {
		a, b := startServers(t), startServers(t, secondName)
		for _, srv := range []*rmqtest.Server{a, b} {
			srv.CreateTopic("orders", 1)
			declare(t, srv, "prod", "test")
		}
		joinCluster(t, a, b)
		for _, ns := range []string{"prod", "test", ""} {
			in(a, ns).send("orders", "for "+ns)
		}
		for _, ns := range []string{"test", "", "prod"} {
			r := in(a, ns)
			route, err := r.QueryRoute(r.ctx(), &v2.QueryRouteRequest{Topic: resource("orders")})
			requireOK(t, route, err)
			require.Len(t, route.MessageQueues, 2)
			requireNamed(t, ns, "orders", route.MessageQueues[1].Topic)
			assigned, err := r.QueryAssignment(r.ctx(), &v2.QueryAssignmentRequest{Topic: resource("orders"), Group: resource("billing")})
			requireOK(t, assigned, err)
			requireNamed(t, ns, "orders", assigned.Assignments[0].MessageQueue.Topic)
			m := r.await().gets("for " + ns)
			requireNamed(t, ns, "orders", m.Topic)
			r.acknowledge("orders", "billing", m)
			require.Empty(t, r.take("orders", "billing"))
		}
		require.Len(t, append(a.Messages("prod%orders"), b.Messages("prod%orders")...), 1)
		require.Zero(t, a.InFlight("prod%billing")+b.InFlight("prod%billing"))

		in(a, "").send("prod%orders", "by its stored name")
		prefixed := in(a, "prod").take("prod%orders", "billing")
		require.Len(t, prefixed, 1)
		requireNamed(t, "prod", "prod%orders", prefixed[0].Topic)
	})
}

func TestNamespaceKeepsItsRenewalsAndDeadLetters(t *testing.T) {
	withNamespaces(t, func(t *testing.T, in teams) {
		srv := startServers(t)
		declare(t, srv, "prod")
		r := in(srv, "prod")
		r.sendSettings(r.ctx(), "orders", "billing")
		r.send("orders", "m")
		held := r.receive("orders", "billing")
		require.Len(t, held, 1)
		for range 5 { // beyond the first invisible time
			require.Empty(t, r.take("orders", "billing"))
		}
		moved, err := r.ForwardMessageToDeadLetterQueue(r.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("orders"), Group: resource("billing"), ReceiptHandle: held[0].SystemProperties.GetReceiptHandle(),
		})
		requireOK(t, moved, err)
		require.Len(t, srv.Messages("%DLQ%prod%billing"), 1)
		dead := in(srv, "prod").take("%DLQ%billing", "support")
		require.Len(t, dead, 1)
		requireNamed(t, "prod", "%DLQ%billing", dead[0].Topic)
	})
}

func TestNamespaceHasItsOwnLiteTopicsAndRecalls(t *testing.T) {
	withNamespaces(t, func(t *testing.T, in teams) {
		srv := startServers(t, rmqtest.LiteTopics(), rmqtest.Config("recallMessageEnable", "true"))
		declare(t, srv, "prod")
		srv.CreateLiteTopic("prod%chat")
		srv.CreateLiteGroup("prod%agents", "prod%chat")
		r := in(srv, "prod")
		r.sync(partialAdd, "room")
		require.Equal(t, v2.Code_OK, r.sendLite("room", "hello").Code)
		got := r.take("chat", "agents")
		require.Len(t, got, 1)
		requireNamed(t, "prod", "chat", got[0].Topic)
		require.Equal(t, "room", got[0].SystemProperties.GetLiteTopic())
		r.acknowledge("chat", "agents", got[0])

		later := oneMessage("orders", "recalled")
		later.Messages[0].SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(5 * time.Second))
		sent, err := r.SendMessage(r.ctx(), later)
		requireOK(t, sent, err)
		recalled, err := r.RecallMessage(r.ctx(), &v2.RecallMessageRequest{Topic: resource("orders"), RecallHandle: sent.Entries[0].RecallHandle})
		requireOK(t, recalled, err)
		require.Empty(t, r.take("orders", "billing"))
	})
}

// publishes sends the settings of a producer, and returns the commands that follow the response.
func (r *rawClient) publishes(t *testing.T, ns string) <-chan *v2.TelemetryCommand {
	stream, err := r.Telemetry(r.ctx())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
		ClientType: new(v2.ClientType_PRODUCER), PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{resource("orders")}}},
	}}}))
	resp, err := stream.Recv()
	requireOK(t, resp, err)
	requireNamed(t, ns, "orders", resp.GetSettings().GetPublishing().GetTopics()[0])
	commands := make(chan *v2.TelemetryCommand, 100)
	go func() {
		defer close(commands)
		for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
			commands <- cmd
		}
	}()
	return commands
}

func TestTransactionChecksStayInTheirNamespace(t *testing.T) {
	for stored, prepare := range map[string]func(*testing.T, *rmqtest.Server){
		"prod%orders": func(t *testing.T, srv *rmqtest.Server) { declare(t, srv, "prod", "test") },
		"orders":      func(_ *testing.T, srv *rmqtest.Server) { srv.CreateTopic("orders", 1) },
	} {
		t.Run(stored, func(t *testing.T) {
			withNamespaces(t, func(t *testing.T, in teams) {
				srv := startServers(t, rmqtest.Config("transactionCheckInterval", "1000"), rmqtest.Config("transactionTimeOut", "2000"))
				prepare(t, srv)
				prod, half := in(srv, "prod"), oneMessage("orders", "a book")
				checks, leaked := prod.publishes(t, "prod"), in(srv, "test").publishes(t, "test")
				half.Messages[0].SystemProperties.MessageType = v2.MessageType_TRANSACTION
				sent, err := prod.SendMessage(prod.ctx(), half)
				requireOK(t, sent, err)
				var check *v2.RecoverOrphanedTransactionCommand
				for range 3 {
					check = (<-checks).GetRecoverOrphanedTransactionCommand()
					requireNamed(t, "prod", "orders", check.GetMessage().GetTopic())
				}
				ended, err := prod.EndTransaction(prod.ctx(), &v2.EndTransactionRequest{
					Topic: resource("orders"), TransactionId: check.TransactionId, Resolution: v2.TransactionResolution_COMMIT,
				})
				requireOK(t, ended, err)
				require.Len(t, srv.Messages(stored), 1)
				require.Empty(t, leaked)
			})
		})
	}
}

func TestASecondUndeclaredNamespaceIsRejected(t *testing.T) {
	withNamespaces(t, func(t *testing.T, in teams) {
		a, b := startTwoMasters(t)
		prod, test := in(a, "prod"), in(a, "test")
		requireRejected := func(s *v2.Status) {
			t.Helper()
			require.Equal(t, v2.Code_FORBIDDEN, s.Code, s.Message)
			require.Contains(t, s.Message, "updateNamespace")
		}
		waiting := prod.await()
		time.Sleep(2 * time.Second)
		route, err := test.QueryRoute(test.ctx(), &v2.QueryRouteRequest{Topic: resource("orders")})
		require.NoError(t, err)
		requireRejected(route.Status)
		sent, err := test.SendMessage(test.ctx(), oneMessage("orders", "of test"))
		require.NoError(t, err)
		requireRejected(sent.Status)
		received, err := test.await().Recv()
		require.NoError(t, err)
		requireRejected(received.GetStatus())

		storeOrder(t, b, "without a namespace")
		m := waiting.gets("without a namespace")
		requireNamed(t, "prod", "orders", m.Topic)
		entry := &v2.AckMessageEntry{ReceiptHandle: m.SystemProperties.GetReceiptHandle()}
		acked, err := test.AckMessage(test.ctx(), &v2.AckMessageRequest{
			Topic: resource("orders"), Group: resource("billing"), Entries: []*v2.AckMessageEntry{entry, entry},
		})
		require.NoError(t, err)
		requireRejected(acked.Entries[0].Status)
		require.Equal(t, 1, b.InFlight("billing"))
		prod.acknowledge("orders", "billing", m)

		a.CreateTopic("events", 1)
		settings, err := test.Telemetry(test.ctx())
		require.NoError(t, err)
		require.NoError(t, settings.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
			ClientType: new(v2.ClientType_PUSH_CONSUMER), PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{
				Group: resource("billing"), Subscriptions: []*v2.SubscriptionEntry{{Topic: resource("events")}},
			}},
		}}}))
		_, err = settings.Recv()
		require.ErrorContains(t, err, "the consumer group billing belongs to the namespace prod")
		route, err = test.QueryRoute(test.ctx(), &v2.QueryRouteRequest{Topic: resource("events")})
		require.NoError(t, err)
		requireRejected(route.Status)
	})
}

func TestRunningClientsFollowADeclaration(t *testing.T) {
	withNamespaces(t, func(t *testing.T, in teams) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		producer, consumer := in(srv, "prod"), in(srv, "prod")
		stream := consumer.sendSettings(consumer.ctx(), "orders", "billing")
		producer.send("orders", "before")
		declare(t, srv, "prod")
		producer.send("orders", "before mqproxy has noticed")
		early := in(srv, "prod")
		early.acknowledge("orders", "audit", early.take("orders", "audit")[0])
		require.Zero(t, srv.InFlight("prod%audit"))
		time.Sleep(2 * time.Second)
		producer.send("orders", "after")
		require.Len(t, srv.Messages("orders"), 1)
		require.Len(t, srv.Messages("prod%orders"), 2)

		require.Len(t, consumer.receive("orders", "billing"), 2)
		settings, err := stream.Recv()
		requireOK(t, settings, err)
		requireNamed(t, "prod", "billing", settings.GetSettings().GetSubscription().GetGroup())
		require.Equal(t, []int{0, 1}, []int{srv.Clients("billing"), srv.Clients("prod%billing")})
	})
}

func TestASendAfterADeletionGetsThePlainName(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		declare(t, srv, "prod")
		r := namespaced{"prod", true}.dial(t, serveCluster(t, srv), "c")
		r.send("orders", "before")
		callBroker(t, srv, protocol.NewRequest(protocol.DeleteNamespace, &protocol.DeleteNamespaceHeader{Name: "prod", Force: true}), nil)
		stale, err := r.SendMessage(r.ctx(), oneMessage("orders", "after"))
		require.NoError(t, err)
		require.Equal(t, v2.Code_INTERNAL_SERVER_ERROR, stale.Status.Code)
		r.send("orders", "after")
		require.Len(t, srv.Messages("prod%orders"), 1)
		require.Len(t, srv.Messages("orders"), 1)
	})
}

func TestProxyAsksABrokerWithoutNamespacesOnlyOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		for range 2 {
			srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.GetNamespaces), Times: 1, Refuse: int(protocol.RequestCodeNotSupported)})
		}
		r := namespaced{"prod", true}.dial(t, serveCluster(t, srv), "c")
		for range 3 {
			r.send("orders", "m")
			time.Sleep(2 * time.Second)
		}
		dialRemoting(t, srv.BrokerAddr(), "root", "pw").expect(protocol.RequestCodeNotSupported, protocol.GetNamespaces, "", "") // the second fault
	})
}

func TestBadNamespacesAreRejected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := dial(t, serveLocal(t, startServers(t)), "c")
		for ns, text := range map[string]string{"prod": "both the namespaces", strings.Repeat("n", 256): "longer than 255"} {
			resp, err := r.QueryAssignment(r.ctx(), &v2.QueryAssignmentRequest{
				Group: &v2.Resource{ResourceNamespace: ns, Name: "billing"}, Topic: &v2.Resource{ResourceNamespace: "test", Name: "orders"},
			})
			require.NoError(t, err)
			require.Equal(t, v2.Code_BAD_REQUEST, resp.Status.Code)
			require.Contains(t, resp.Status.Message, text)
		}
	})
}

func TestProxyAuthorizesStoredAndAdoptedNames(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, _ := startSecured(t)
		declare(t, srv, "prod", "test")
		callBroker(t, srv, protocol.NewRequest(protocol.UpdateNamespace, &protocol.UpdateNamespaceHeader{Name: "old", Adopt: true, Topics: "orders"}), nil)
		srv.CreateUser("team", "pw", "Pub Namespace:prod", "Pub Namespace:old")
		brokers := newCluster(func() []string { return []string{srv.NamesrvAddr()} }, zerolog.Nop())
		accounts, err := brokers.Secure(&proxy.AccessConfig{
			AuthenticationEnabled: true, AuthorizationEnabled: true, InnerClientCredentials: `{"accessKey":"root","secretKey":"pw"}`,
		}, nil)
		require.NoError(t, err)
		go func() { _ = accounts.Run(t.Context()) }()
		<-accounts.Asked()
		separate, _ := runProxy(t, srv, proxy.Deps{Brokers: brokers, Guard: accounts.Guard}, proxy.DefaultConfig())
		for _, endpoint := range []string{separate, serveLocal(t, srv)} {
			for ns, want := range map[string]v2.Code{"prod": v2.Code_OK, "old": v2.Code_OK, "test": v2.Code_UNAUTHORIZED} {
				r := namespaced{ns, true}.dial(t, endpoint, "c")
				sent, err := r.SendMessage(signedBy(r.ctx(), "team", "pw"), oneMessage("orders", "m"))
				require.NoError(t, err)
				require.Equal(t, want, sent.Status.Code, "%s: %s", ns, sent.Status.Message)
			}
		}
		require.Len(t, testparts.Of(srv).Broker.Rejections().Report(), 1)
	})
}
