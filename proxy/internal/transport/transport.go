// SPDX-License-Identifier: Apache-2.0

// Package transport is the connection layer of the gRPC Proxy: TLS or plaintext on one port, the PROXY protocol,
// connection limits, and the memory limits for incomplete requests and unread responses that gRPC lacks.
//
// transport.go: installs these in a grpc.Server.
package transport

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

// Config configures a Transport.
type Config struct {
	TLS             *certs.Server // TLS settings; if nil, TLS clients are rejected
	Limiter         *remoting.ConnLimiter
	MaxUnreadBytes  int64               // memory limit for unread responses, and another as large for incomplete requests
	MaxRequestBytes int64               // size of the largest request
	OnEvict         func(remote string) // called after a connection was closed for being too slow
	Clock           clockwork.Clock
	Rejections      *diagnostics.Recorder // may be nil

	// LimitLargeRequests makes large unary requests wait for memory. Each that waits holds up to StreamWindowBytes.
	LimitLargeRequests bool
	StreamWindowBytes  int64

	// OnCall runs when the headers of an admitted call arrive. It must not block, and may be nil.
	OnCall tap.ServerInHandle
	// OnRemoting takes over the connection of a remoting client and its slot, or returns the reason to close it.
	OnRemoting func(nc net.Conn, slot *remoting.ConnSlot, isTLS bool) error
}

// Transport accepts and tracks the connections of one gRPC server.
type Transport struct {
	cfg     Config
	budget  budget
	tracker connTracker
	large   *largeRequests // nil unless LimitLargeRequests is set
}

// New returns a Transport. Pass its ServerOptions to grpc.NewServer, and call Run.
func New(cfg Config) *Transport {
	t := &Transport{cfg: cfg, budget: budget{limit: cfg.MaxUnreadBytes, clock: cfg.Clock}}
	t.tracker.open = map[pollable]*Conn{}
	if cfg.LimitLargeRequests {
		t.large = &largeRequests{cfg: &t.cfg, memory: semaphore.NewWeighted(cfg.MaxUnreadBytes)}
	}
	return t
}

// ServerOptions installs the handshake, the codec, the stream workers, and interceptors that must precede any others.
// The workers run from grpc.NewServer until the server is stopped.
func (t *Transport) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(&handshaker{t}), grpc.InTapHandle(t.admitCall),
		grpc.ForceServerCodecV2(codec{encoding.GetCodecV2(grpcproto.Name)}),
		grpc.UnknownServiceHandler(t.rejectUnknownMethod),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.MaxRecvMsgSize(int(t.cfg.MaxRequestBytes)),
		grpc.ChainUnaryInterceptor(interceptUnary), grpc.ChainStreamInterceptor(interceptStream),
	}
}

// ConnOf returns the connection of a call. It is empty if ctx does not belong to a call of a Transport.
func ConnOf(ctx context.Context) *Conn {
	if p, ok := peer.FromContext(ctx); ok {
		if conn, ok := p.AuthInfo.(*Conn); ok {
			return conn
		}
	}
	return new(Conn)
}

// Register registers a service so that its unary requests are counted while they arrive. An interceptor cannot do
// that, because it runs only when the request is complete.
func (t *Transport) Register(server *grpc.Server, service grpc.ServiceDesc, impl any) {
	service.Methods = slices.Clone(service.Methods)
	for i, method := range service.Methods {
		service.Methods[i].Handler = func(impl any, ctx context.Context, read func(any) error, next grpc.UnaryServerInterceptor) (resp any, err error) {
			growStack(0)
			defer func() { t.recordError(ctx, method.MethodName, err) }()
			conn := ConnOf(ctx)
			if conn.untrusted != nil { // admitCall lets only health checks through
				return method.Handler(impl, ctx, skipRequest, next)
			}
			if stream, ok := grpc.ServerTransportStreamFromContext(ctx).(rawStream); ok && t.large != nil {
				r := &largeRequest{largeRequests: t.large, stream: stream}
				defer r.release()
				return method.Handler(impl, ctx, func(req any) error { return r.read(ctx, read, req) }, next)
			}
			return method.Handler(impl, ctx, func(req any) error { return conn.incoming.await(read, req) }, next)
		}
	}
	service.Streams = slices.Clone(service.Streams)
	for i, desc := range service.Streams {
		if !desc.ClientStreams { // the handler of a long-lived stream records its own rejections
			service.Streams[i].Handler = func(impl any, stream grpc.ServerStream) error {
				err := desc.Handler(impl, stream)
				if status.Code(err) == codes.Unimplemented {
					t.recordError(stream.Context(), desc.StreamName, err)
				}
				return err
			}
		}
	}
	server.RegisterService(&service, impl)
}

// rejectUnknownMethod handles the methods that are not registered, such as those of a newer client or of the v1 API.
func (t *Transport) rejectUnknownMethod(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	err := status.Errorf(codes.Unimplemented, "unknown method %.200s", method)
	t.recordError(stream.Context(), "UNKNOWN", err)
	return err
}

// recordError records a call that has failed with a gRPC error instead of a status, such as an oversized request.
func (t *Transport) recordError(ctx context.Context, method string, err error) {
	if err == nil {
		return
	}
	e := diagnostics.Event{Kind: diagnostics.RejectedRequest, Request: method, Cause: diagnostics.CauseOther, Client: ConnOf(ctx).Remote}
	switch s := status.Convert(err); s.Code() {
	case codes.Canceled, codes.DeadlineExceeded:
		return
	case codes.Unimplemented:
		e.Cause, e.Reason, e.Detail = diagnostics.CauseUnsupported, "the Proxy does not implement the gRPC method", err
	case codes.ResourceExhausted:
		e.Cause, e.Reason = diagnostics.CauseBusy, s.Message()
		if strings.Contains(e.Reason, "larger than max") {
			e.Cause, e.Reason = diagnostics.CauseInvalid, e.Reason+": the request exceeds the Proxy's maxMessageSize"
		}
		if method == "SendMessage" {
			e.Kind, e.Request = diagnostics.RejectedSend, ""
		}
	default: // the text can quote a client that is not authenticated yet
		e.Reason, e.Detail = "gRPC error "+s.Code().String(), err
	}
	t.cfg.Rejections.Record(e)
}

// streamWorkers is the number of goroutines that gRPC reuses for calls. They keep their stacks, which saves a tenth of the
// CPU time of a send. Each open stream occupies one; a call that finds none idle gets a new goroutine.
const streamWorkers = 256

// growStack grows the stack of a call's new goroutine in one step, while there is little to copy. That saves a sixth of
// the CPU time of a send when long-lived streams occupy all stream workers.
//
//go:noinline
func growStack(at int) byte { //nolint:unparam // the result keeps the compiler from removing the frame
	if at == 0 {
		return 0 // entering the function has grown the stack; clearing the frame would cost 2 % of a send
	}
	var frame [6 << 10]byte
	return frame[at]
}

func interceptUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	backlog := ConnOf(ctx).Backlog
	if err := backlog.CheckOverload(); err != nil {
		return nil, err
	}
	disableCompression(ctx)
	resp, err := handler(ctx, req)
	return &trackedResponse{resp, backlog}, err
}

func interceptStream(impl any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	conn := ConnOf(stream.Context())
	if err := conn.Backlog.CheckOverload(); err != nil {
		return err
	}
	disableCompression(stream.Context())
	if !info.IsClientStream {
		growStack(0)
	}
	return handler(impl, &trackedStream{stream, conn, info.IsClientStream})
}

// trackedStream counts the request and the responses of a streaming call.
type trackedStream struct {
	grpc.ServerStream
	conn         *Conn
	clientStream bool // the client may pause between requests, so they have no time limit
}

func (s *trackedStream) RecvMsg(req any) error {
	if s.clientStream {
		return s.ServerStream.RecvMsg(req)
	}
	return s.conn.incoming.await(s.ServerStream.RecvMsg, req)
}

func (s *trackedStream) SendMsg(resp any) error {
	return s.ServerStream.SendMsg(&trackedResponse{resp, s.conn.Backlog})
}
