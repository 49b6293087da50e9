// SPDX-License-Identifier: Apache-2.0

// interceptor.go: the gRPC interceptors. They translate the names of namespaces, and reject a call that fails the access
// check before its handler sees the request. Java: GrpcMessagingApplication.

package proxy

import (
	"context"
	"fmt"
	"path"
	"runtime/debug"
	"strings"
	"sync/atomic"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"rocketd/internal/auth"
	"rocketd/internal/base/run"
)

// isMessaging reports whether a method belongs to RocketMQ's API. Health checks and reflection need no credentials.
func isMessaging(method string) bool { return strings.HasPrefix(method, "/"+auth.GRPCPrefix) }

// admit translates req to stored names. It returns an error if the caller in ctx has no client id or may not send req.
func (s *Server) admit(ctx context.Context, req any) error {
	err := s.enterNamespace(ctx, req)
	if err == nil {
		err = s.checkAccess(ctx, req)
	}
	if isBlank(callerOf(ctx).id) {
		return reject(v2.Code_CLIENT_ID_REQUIRED, "client id cannot be empty")
	}
	if err == nil {
		s.followDeclaration(ctx)
	}
	return err
}

func (s *Server) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	defer s.recoverPanic(info.FullMethod, &err)
	if isMessaging(info.FullMethod) {
		if err := s.admit(ctx, req); err != nil {
			s.recordStatus(ctx, info.FullMethod, req, statusOf(err))
			return rejectUnary(ctx, info.FullMethod, req, statusOf(err))
		}
	}
	resp, err = handler(ctx, req)
	s.recordResponse(ctx, info.FullMethod, req, resp)
	if who := callerOf(ctx); err == nil {
		who.scope.toOwn(resp, who.askedTopic)
	}
	return resp, err
}

// rejectUnary builds the response to a rejected call. Clients expect the status in the method's own response type.
func rejectUnary(ctx context.Context, method string, req any, rejection *v2.Status) (any, error) {
	switch req := req.(type) {
	case *v2.QueryRouteRequest:
		return &v2.QueryRouteResponse{Status: rejection}, nil
	case *v2.QueryAssignmentRequest:
		return &v2.QueryAssignmentResponse{Status: rejection}, nil
	case *v2.HeartbeatRequest:
		return &v2.HeartbeatResponse{Status: rejection}, nil
	case *v2.NotifyClientTerminationRequest:
		return &v2.NotifyClientTerminationResponse{Status: rejection}, nil
	case *v2.SendMessageRequest:
		return &v2.SendMessageResponse{Status: rejection}, nil
	case *v2.RecallMessageRequest:
		return &v2.RecallMessageResponse{Status: rejection}, nil
	case *v2.EndTransactionRequest:
		return &v2.EndTransactionResponse{Status: rejection}, nil
	case *v2.AckMessageRequest:
		return &v2.AckMessageResponse{Status: rejection}, goAckError(ctx, rejection)
	case *v2.ChangeInvisibleDurationRequest:
		return &v2.ChangeInvisibleDurationResponse{Status: rejection, ReceiptHandle: req.GetReceiptHandle()}, nil
	case *v2.ForwardMessageToDeadLetterQueueRequest:
		return &v2.ForwardMessageToDeadLetterQueueResponse{Status: rejection}, nil
	case *v2.GetOffsetRequest:
		return &v2.GetOffsetResponse{Status: rejection}, nil
	case *v2.QueryOffsetRequest:
		return &v2.QueryOffsetResponse{Status: rejection}, nil
	case *v2.SyncLiteSubscriptionRequest:
		return &v2.SyncLiteSubscriptionResponse{Status: rejection}, nil
	}
	return nil, unimplemented(method)
}

func unimplemented(method string) error {
	return grpcstatus.Errorf(codes.Unimplemented, "method %s not implemented", path.Base(method))
}

func (s *Server) interceptStream(impl any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer s.recoverPanic(info.FullMethod, &err)
	if !isMessaging(info.FullMethod) || impl == nil { // an unknown method has no implementation
		return handler(impl, stream)
	}
	checked := &checkedStream{ServerStream: stream, server: s, ctx: stream.Context(), method: info.FullMethod}
	if info.IsClientStream { // the handler starts before any request arrives, so check access with an empty one
		checked.rejected = s.admit(checked.ctx, new(v2.TelemetryCommand))
		checked.noteNamespace()
	}
	if checked.rejected == nil {
		err = handler(impl, checked)
	}
	if checked.rejected != nil {
		s.recordStatus(checked.ctx, info.FullMethod, checked.req, statusOf(checked.rejected))
	}
	switch {
	case checked.rejected == nil:
		return err
	case info.FullMethod == v2.MessagingService_Telemetry_FullMethodName:
		return stream.SendMsg(&v2.TelemetryCommand{Status: statusOf(checked.rejected)})
	case info.FullMethod != v2.MessagingService_ReceiveMessage_FullMethodName:
		return unimplemented(info.FullMethod)
	}
	if err := stream.SendMsg(receiveStatus(checked.rejected)); err != nil {
		return err
	}
	return stream.SendMsg(s.deliveryTimestamp())
}

// checkedStream checks each request of a stream, because the stream can outlive the permissions of its user.
type checkedStream struct {
	grpc.ServerStream
	server   *Server
	method   string
	req      any             // the latest request
	ctx      context.Context // holds the caller of the latest request
	rejected error           // the access check's error, sent to the client when the handler returns

	namespace atomic.Pointer[string] // of a Telemetry stream's commands; nil if it has none
}

// noteNamespace keeps the namespace of the latest request that has one.
func (cs *checkedStream) noteNamespace() {
	if ns := callerOf(cs.ctx).scope.namespace; ns != "" {
		cs.namespace.Store(new(ns))
	}
}

func (cs *checkedStream) Context() context.Context { return cs.ctx }

func (cs *checkedStream) RecvMsg(req any) error {
	cs.rejected = nil // a handler that reads on has reported it
	if err := cs.read(req); err != nil {
		return err
	}
	isTelemetry := cs.method == v2.MessagingService_Telemetry_FullMethodName
	if isTelemetry {
		// do not reuse the caller struct: the previous request may still read it
		cs.ctx = withCallerCopy(cs.ServerStream.Context())
	}
	cs.req, cs.rejected = req, cs.server.admit(cs.ctx, req)
	if isTelemetry && req.(*v2.TelemetryCommand).GetSettings() != nil {
		cs.noteNamespace()
	}
	return cs.rejected
}

// read waits for the next request. Shutdown interrupts that on a Telemetry stream without canceling its context, because
// gRPC would then end the stream with CANCELLED instead of the handler's status.
func (cs *checkedStream) read(req any) error {
	if cs.method != v2.MessagingService_Telemetry_FullMethodName {
		return cs.ServerStream.RecvMsg(req)
	}
	result := make(chan error, 1)
	run.Spawn("telemetry reader", func() { result <- cs.ServerStream.RecvMsg(req) }) // ends with the stream at the latest
	select {
	case err := <-result:
		return err
	case <-cs.server.shutdown.Done():
		return errStopping
	}
}

// SendMsg restores the client's names, and records a receive that has failed. Other goroutines send on a Telemetry stream,
// so it reads no field for those that RecvMsg writes without synchronization.
func (cs *checkedStream) SendMsg(resp any) error {
	switch typed := resp.(type) {
	case *v2.ReceiveMessageResponse:
		cs.server.recordResponse(cs.ctx, cs.method, cs.req, typed)
		who := callerOf(cs.ctx)
		who.scope.toOwn(typed, who.askedTopic)
	case *v2.TelemetryCommand:
		if ns := cs.namespace.Load(); ns != nil {
			own, err := cs.server.ownCommand(cs.ServerStream.Context(), typed, *ns)
			if err != nil {
				return err
			}
			resp = own
		}
	}
	return cs.ServerStream.SendMsg(resp)
}

func (s *Server) recoverPanic(method string, err *error) {
	if p := recover(); p != nil {
		s.Log.Error().Str("panic", fmt.Sprint(p)).Str("method", method).Bytes("stack", debug.Stack()).Msg("handler panicked")
		*err = grpcstatus.Error(codes.Internal, "internal error in "+method)
	}
}
