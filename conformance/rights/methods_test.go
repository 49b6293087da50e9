// SPDX-License-Identifier: Apache-2.0

package rights

import (
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what clients send
	"fmt"
	"strings"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

const consuming = "Topic:T Sub, Group:G Sub"

// methodNeeds lists the permissions that each method of the gRPC service requires.
var methodNeeds = map[string]string{
	"QueryRoute": "Topic:T Pub|Sub", "SendMessage": "Topic:T Pub", "RecallMessage": "Topic:T Pub", "EndTransaction": "Topic:T Pub",
	"ReceiveMessage": consuming, "AckMessage": consuming, "ForwardMessageToDeadLetterQueue": consuming, "QueryAssignment": consuming,
	"ChangeInvisibleDuration": consuming, "SyncLiteSubscription": consuming, "Telemetry": consuming, "Heartbeat": "Group:G Sub", "NotifyClientTermination": "Group:G Sub",
	"GetOffset": consuming, "QueryOffset": "Topic:T Sub|Get", "PullMessage": unserved, "UpdateOffset": unserved,
}

// expectedForMethod returns the expected verdicts for a gRPC method. gRPC itself rejects unimplemented methods, before
// authentication.
func expectedForMethod(name string) verdicts {
	if methodNeeds[name] == unserved {
		return verdicts{unserved, unserved, unserved, unserved, unserved, unserved}
	}
	return expectedFor(methodNeeds[name])
}

// anyCall has the fields of all request types. Each type ignores the fields that it does not have.
const anyCall = `{
	"topic": {"name": "T"}, "group": {"name": "G"}, "clientType": "SIMPLE_CONSUMER", "endpoints": {}, "liteTopicSet": ["l"],
	"messageQueue": {"topic": {"name": "T"}, "broker": {"name": "broker-a"}}, "filterExpression": {"type": "TAG", "expression": "*"},
	"batchSize": 1, "invisibleDuration": "20s", "longPollingTimeout": "5s",
	"messages": [{"topic": {"name": "T"}, "body": "bQ==", "systemProperties": {"messageId": "01A", "messageType": "NORMAL"}}],
	"entries": [{"messageId": "01A", "receiptHandle": "h"}], "receiptHandle": "h", "recallHandle": "h", "messageId": "01A", "transactionId": "t",
	"settings": {"clientType": "SIMPLE_CONSUMER", "subscription": {"group": {"name": "G"},
		"subscriptions": [{"topic": {"name": "T"}, "expression": {"type": "TAG", "expression": "*"}}]}}
}`

// tryMethods calls every gRPC method as every kind of sender.
func (c *securedCluster) tryMethods() map[string]verdicts {
	conn, err := grpc.NewClient(c.GRPC(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(c.t, err)
	defer func() { _ = conn.Close() }()
	all := map[string]verdicts{}
	methods := v2.File_apache_rocketmq_v2_service_proto.Services().ByName("MessagingService").Methods()
	for i := range methods.Len() {
		name := string(methods.Get(i).Name())
		require.Contains(c.t, methodNeeds, name)
		var got verdicts
		for s := range senders {
			got[s] = c.call(conn, methods.Get(i), s.headers(holderOf(methodNeeds[name])))
		}
		all[name] = got
	}
	return all
}

// headers returns the sender's gRPC metadata. gRPC clients sign only the timestamp.
func (s sender) headers(user string) metadata.MD {
	const at = "20260102T030405Z"
	keys := s.keys(user)
	md := metadata.Pairs("x-mq-client-id", fmt.Sprint(user, s), "x-mq-language", "GO", "x-mq-date-time", at)
	mac := hmac.New(sha1.New, []byte(keys.SecretKey))
	_, _ = mac.Write([]byte(at))
	if s != unsigned {
		md.Set("authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", keys.AccessKey, mac.Sum(nil)))
	}
	if s == changedField {
		md.Set("x-mq-date-time", "20260102T030406Z")
	}
	return md
}

// call calls a method and returns the verdict for its first response.
func (c *securedCluster) call(conn *grpc.ClientConn, method protoreflect.MethodDescriptor, md metadata.MD) string {
	ctx, cancel := c.withTimeout()
	defer cancel()
	req, resp := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Output())
	require.NoError(c.t, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(anyCall), req))
	stream, err := conn.NewStream(metadata.NewOutgoingContext(ctx, md), &grpc.StreamDesc{ServerStreams: true, ClientStreams: method.IsStreamingClient()},
		fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name()), grpc.WaitForReady(true))
	require.NoError(c.t, err)
	_ = stream.SendMsg(req) // RecvMsg returns the actual error
	if err := stream.RecvMsg(resp); err != nil {
		require.NotContains(c.t, []codes.Code{codes.DeadlineExceeded, codes.Unavailable}, status.Code(err), method.Name())
		return verdictOf(err.Error(), status.Code(err) != codes.Unimplemented)
	}
	return verdictOf(resp.String(), !strings.Contains(resp.String(), v2.Code_NOT_IMPLEMENTED.String()))
}
