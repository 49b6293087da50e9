// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"io"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// invoke calls any method with an empty request. It returns the status of the first response, if any, and the gRPC error
// that ends the call.
func (r *rawClient) invoke(ctx context.Context, method protoreflect.MethodDescriptor) (first *v2.Status, err error) {
	name := "/" + string(method.Parent().FullName()) + "/" + string(method.Name())
	stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name)
	require.NoError(r.t, err)
	_ = stream.SendMsg(dynamicpb.NewMessage(method.Input())) // the server may have ended the call already
	require.NoError(r.t, stream.CloseSend())
	for {
		resp := dynamicpb.NewMessage(method.Output())
		if err := stream.RecvMsg(resp); err != nil {
			return first, err
		}
		if first == nil {
			first = new(v2.Status)
			proto.Merge(first, resp.Get(method.Output().Fields().ByName("status")).Message().Interface())
		}
	}
}

// The methods come from the service descriptor, so a new method or handler is covered automatically.
func TestEveryMethodRejectsUnauthenticatedCalls(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		r, withoutID := dial(t, endpoint, "client"), dial(t, endpoint, "")
		methods := v2.File_apache_rocketmq_v2_service_proto.Services().ByName("MessagingService").Methods()
		var implemented int
		for i := range methods.Len() {
			method := methods.Get(i)
			// The Proxy's own permission check would reject most empty requests too, so a Super user makes this call.
			_, authenticatedErr := r.invoke(signedBy(r.ctx(), "root", "pw"), method)
			if status.Code(authenticatedErr) != codes.Unimplemented {
				implemented++
			}
			for _, c := range []struct {
				ctx  context.Context
				code v2.Code
				text string
			}{
				{r.ctx(), v2.Code_UNAUTHORIZED, "username cannot be null."},
				{signedBy(r.ctx(), "root", "guessed"), v2.Code_UNAUTHORIZED, "check signature failed."},
				{signedBy(withoutID.ctx(), "root", "pw"), v2.Code_CLIENT_ID_REQUIRED, "client id cannot be empty"},
				{withoutID.ctx(), v2.Code_CLIENT_ID_REQUIRED, "client id cannot be empty"},
			} {
				got, err := r.invoke(c.ctx, method)
				if status.Code(authenticatedErr) == codes.Unimplemented {
					require.EqualError(t, err, authenticatedErr.Error())
					continue
				}
				require.ErrorIs(t, err, io.EOF, method.Name())
				require.Equal(t, c.code, got.GetCode(), method.Name())
				require.Equal(t, c.text, got.GetMessage(), method.Name())
			}
		}
		require.Equal(t, 15, implemented)
	})
}

func TestRejectionsKeepTheShapeOfTheirResponse(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		r := dial(t, endpoint, "anonymous")
		changed, err := r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{ReceiptHandle: "handle"})
		require.NoError(t, err)
		require.Equal(t, "handle", changed.GetReceiptHandle(), "clients replace their receipt with this one")

		stream := r.poll(r.ctx(), "orders", "billing")
		first, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, v2.Code_UNAUTHORIZED, first.GetStatus().GetCode())
		last, err := stream.Recv()
		require.NoError(t, err)
		require.NotNil(t, last.GetDeliveryTimestamp())

		telemetry, err := r.Telemetry(r.ctx())
		require.NoError(t, err)
		rejection, err := telemetry.Recv()
		require.NoError(t, err)
		require.Equal(t, v2.Code_UNAUTHORIZED, rejection.GetStatus().GetCode(), "before the client has sent anything")
	})
}
