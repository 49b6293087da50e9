// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what clients send
	"encoding/hex"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testparts"
	"rocketd/rmqtest"
)

// signedBy adds a user's signature to the metadata of a call.
func signedBy(ctx context.Context, user, password string) context.Context {
	const at = "20260102T030405Z"
	mac := hmac.New(sha1.New, []byte(password))
	_, _ = mac.Write([]byte(at))
	return metadata.AppendToOutgoingContext(ctx, "x-mq-date-time", at,
		"authorization", "MQv2-HMAC-SHA1 Credential="+user+"//Rocketmq, SignedHeaders=x-mq-date-time, Signature="+hex.EncodeToString(mac.Sum(nil)))
}

func TestCallsAreSigned(t *testing.T) {
	t.Parallel()
	srv := startServers(t, rmqtest.Config("authenticationEnabled", "true"), rmqtest.Config("authorizationEnabled", "true"),
		rmqtest.Config("initAuthenticationUser", `{"username":"root","password":"pw"}`))
	srv.CreateTopic("orders", 1)
	srv.CreateTopic("salaries", 1)
	srv.CreateUser("shop", "pw", "Pub Topic:orders")
	r := dial(t, serveLocal(t, srv), "c")
	for _, c := range []struct {
		user, password string
		code           v2.Code
	}{{"", "", v2.Code_UNAUTHORIZED}, {"root", "guessed", v2.Code_UNAUTHORIZED}, {"nobody", "pw", v2.Code_UNAUTHORIZED}, {"shop", "pw", v2.Code_OK}, {"root", "pw", v2.Code_OK}} {
		route, err := r.QueryRoute(signedBy(r.ctx(), c.user, c.password), &v2.QueryRouteRequest{Topic: resource("orders"), Endpoints: &v2.Endpoints{}})
		require.NoError(t, err)
		require.Equal(t, c.code, route.Status.Code, "%s: %s", c.user, route.Status.Message)
		sent, err := r.SendMessage(signedBy(r.ctx(), c.user, c.password), &v2.SendMessageRequest{Messages: []*v2.Message{{
			Topic: resource("orders"), Body: []byte("m"), SystemProperties: &v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_NORMAL},
		}}})
		require.NoError(t, err)
		require.Equal(t, c.code, sent.Status.Code, "%s: %s", c.user, sent.Status.Message)
	}
	other, err := r.QueryRoute(signedBy(r.ctx(), "shop", "pw"), &v2.QueryRouteRequest{Topic: resource("salaries")})
	require.NoError(t, err)
	require.Equal(t, v2.Code_UNAUTHORIZED, other.Status.Code)
	require.Equal(t, "User:shop has no permission to access Topic:salaries from 127.0.0.1, no matched policies.", other.Status.Message)
	taken, err := r.AckMessage(signedBy(r.ctx(), "shop", "pw"), &v2.AckMessageRequest{Group: resource("billing"), Topic: resource("orders"), Entries: []*v2.AckMessageEntry{{ReceiptHandle: "h"}}})
	require.NoError(t, err)
	require.Equal(t, v2.Code_UNAUTHORIZED, taken.Status.Code)
	denials := map[string]diagnostics.Denial{}
	for _, e := range testparts.Of(srv).Broker.Rejections().Report() {
		denials[e.Kind+" "+e.Group+" "+e.Topic] = e.Denial
	}
	require.Equal(t, diagnostics.Denial{Reason: diagnostics.DeniedUnknownUser}, denials["send  orders"])
	require.Equal(t, diagnostics.Denial{Reason: diagnostics.DeniedNoPolicy, User: "shop", Resource: "Topic:salaries", Actions: "Pub|Sub"}, denials["route  salaries"])
	require.Equal(t, "Group:billing", denials["ack billing orders"].Resource)
}

// dialAs returns a client that signs each call as user. All such clients have the same client id.
func dialAs(t *testing.T, endpoint, user string) *rawClient {
	return dial(t, endpoint, "same",
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, next grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return next(signedBy(ctx, user, "pw"), method, req, resp, conn, o...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			return next(signedBy(ctx, user, "pw"), d, conn, method, o...)
		}))
}

// securedShop starts servers with access control, root, and a producer (shop) and a consumer (till) with minimal permissions.
func securedShop(t *testing.T, more ...rmqtest.Option) (srv *rmqtest.Server, endpoint string) {
	srv = startServers(t, append(more, rmqtest.Config("authenticationEnabled", "true"), rmqtest.Config("authorizationEnabled", "true"),
		rmqtest.Config("initAuthenticationUser", `{"username":"root","password":"pw"}`))...)
	srv.CreateTopic("orders", 1)
	srv.CreateUser("shop", "pw", "Pub Topic:orders")
	srv.CreateUser("till", "pw", "Sub Topic:orders", "Sub Group:billing")
	return srv, serveLocal(t, srv)
}

func TestSubIsEnoughForDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, endpoint := securedShop(t)
		dialAs(t, endpoint, "shop").send("orders", "m")
		till := dialAs(t, endpoint, "till")
		require.Len(t, till.take("orders", "billing"), 1)
		advance(srv, 90*time.Second) // the message moves to the group's retry topic
		again := till.take("orders", "billing")
		require.Len(t, again, 1)
		resp, err := till.ForwardMessageToDeadLetterQueue(till.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("orders"), Group: resource("billing"), ReceiptHandle: again[0].SystemProperties.GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		require.Len(t, srv.Messages("%DLQ%billing"), 1)
	})
}

// Producers receive transaction checks for their topics, which contain the messages.
func TestProducerSettingsNeedPubPermission(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		for user, want := range map[string]v2.Code{"shop": v2.Code_OK, "till": v2.Code_UNAUTHORIZED} {
			r := dialAs(t, endpoint, user)
			stream, err := r.Telemetry(r.ctx())
			require.NoError(t, err)
			require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
				ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{resource("orders")}}},
			}}}))
			resp, err := stream.Recv()
			require.NoError(t, err)
			require.Equal(t, want, resp.Status.Code, user)
		}
	})
}

func TestClientIDsAreScopedToTheUser(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		till, shop := dialAs(t, endpoint, "till"), dialAs(t, endpoint, "shop")
		defer till.listen("orders", "billing")()
		_, err := shop.NotifyClientTermination(shop.ctx(), &v2.NotifyClientTerminationRequest{})
		require.NoError(t, err)
		beat, err := till.Heartbeat(till.ctx(), &v2.HeartbeatRequest{Group: resource("billing"), ClientType: v2.ClientType_PUSH_CONSUMER})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, beat.Status.Code, beat.Status.Message)
	})
}

func TestWhitelistsMatchRequestNames(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const send, route = "apache.rocketmq.v2.SendMessageRequest", "apache.rocketmq.v2.QueryRouteRequest"
		_, endpoint := securedShop(t, rmqtest.Config("authenticationWhitelist", send+","+route), rmqtest.Config("authorizationWhitelist", send))
		anonymous := dial(t, endpoint, "c")
		anonymous.send("orders", "m")
		resp, err := anonymous.QueryRoute(signedBy(anonymous.ctx(), "shop", "guessed"), &v2.QueryRouteRequest{Topic: resource("orders")})
		require.NoError(t, err)
		require.Equal(t, "username cannot be null.", resp.Status.Message)
	})
}

// With TelemetryCommand whitelisted, any client can register as a producer of the topic.
func TestTransactionChecksGoOnlyToAuthorizedProducers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const settings = "apache.rocketmq.v2.TelemetryCommand"
		_, endpoint := securedShop(t, rmqtest.Config("authenticationWhitelist", settings), rmqtest.Config("authorizationWhitelist", settings),
			rmqtest.Config("transactionCheckInterval", "20"), rmqtest.Config("transactionTimeOut", "20"), rmqtest.Config("transactionCheckMax", "100000"))
		produces := func(r *rawClient) v2.MessagingService_TelemetryClient {
			stream, err := r.Telemetry(r.ctx())
			require.NoError(t, err)
			require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
				ClientType: v2.ClientType_PRODUCER.Enum(), PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{resource("orders")}}},
			}}}))
			resp, err := stream.Recv()
			require.NoError(t, err)
			require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
			return stream
		}
		anonymous := produces(dial(t, endpoint, "anonymous"))
		authorized := produces(dialAs(t, endpoint, "shop"))
		sender := dial(t, endpoint, "another one, without a stream")
		half := oneMessage("orders", "a secret")
		half.Messages[0].SystemProperties.MessageType = v2.MessageType_TRANSACTION
		sent, err := sender.SendMessage(signedBy(sender.ctx(), "shop", "pw"), half)
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, sent.Status.Code, sent.Status.Message)
		for range 20 { // the Broker picks one of the two producers for each check
			check, err := authorized.Recv()
			require.NoError(t, err)
			require.NotNil(t, check.GetRecoverOrphanedTransactionCommand())
		}
		require.NoError(t, anonymous.CloseSend())
		for check, err := anonymous.Recv(); err == nil; check, err = anonymous.Recv() {
			require.Nil(t, check.GetRecoverOrphanedTransactionCommand())
		}
	})
}

func TestDryRunServesUnauthenticatedClients(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, endpoint := securedShop(t, rmqtest.Config("authenticationDryRun", "true"))
		dial(t, endpoint, "c").send("orders", "m")
		require.Len(t, srv.Messages("orders"), 1)
	})
}

// The Go client adds its signature headers again for each send attempt.
func TestRetryWithSeveralSignaturesIsAccepted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		shop := dialAs(t, endpoint, "shop")
		resp, err := shop.QueryRoute(signedBy(shop.ctx(), "shop", "pw"), &v2.QueryRouteRequest{Topic: resource("orders"), Endpoints: &v2.Endpoints{}})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	})
}
