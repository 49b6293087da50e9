// SPDX-License-Identifier: Apache-2.0

// largerequests.go: backpressure for large unary requests. gRPC opens a call's flow control window for the whole request
// as soon as it has read the length. So this file reads the length itself, and waits for memory before it reads the rest.

package transport

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

const (
	// requestCopies is the memory of a request in progress, as a multiple of its size.
	requestCopies = 2
	// reservedTimeout is how long a request may keep its reservation while it arrives, so that a stalled client does not
	// block others. After that, evictSlowSenders limits its memory.
	reservedTimeout = 3 * time.Second
)

// rawStream is the part of gRPC's transport stream that reads a request.
type rawStream interface {
	RecvCompress() string
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// largeRequests is the memory budget of the requests above freeBytes, from their first byte until their handler returns.
type largeRequests struct {
	cfg     *Config
	memory  *semaphore.Weighted
	waiting atomic.Int64
}

// largeRequest is one call's use of the budget.
type largeRequest struct {
	*largeRequests
	stream   rawStream
	reserved atomic.Int64
}

// read replaces gRPC's function readByGRPC, except for a compressed request, whose size is unknown.
func (r *largeRequest) read(ctx context.Context, readByGRPC func(any) error, req any) error {
	in, size, readBody := &ConnOf(ctx).incoming, r.cfg.MaxRequestBytes, readByGRPC
	if name := r.stream.RecvCompress(); name == "" || name == encoding.Identity {
		if err := in.await(func(any) (err error) { size, err = r.readLength(); return err }, nil); err != nil {
			return err
		}
		readBody = func(req any) error { return r.readBody(int(size), req) }
	}
	if size > freeBytes {
		if err := r.reserve(ctx, min(requestCopies*size, r.cfg.MaxUnreadBytes)); err != nil {
			return err
		}
		defer r.cfg.Clock.AfterFunc(reservedTimeout, r.release).Stop()
	}
	return in.await(readBody, req)
}

// readLength reads the prefix of a gRPC message: a flag for compression, and the length.
func (r *largeRequest) readLength() (int64, error) {
	var prefix [5]byte
	if err := r.stream.ReadMessageHeader(prefix[:]); err != nil {
		return 0, readError(err)
	}
	size := int64(binary.BigEndian.Uint32(prefix[1:]))
	switch {
	case size > r.cfg.MaxRequestBytes: // gRPC's text, which clients may match
		return 0, status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", size, r.cfg.MaxRequestBytes)
	case prefix[0] != 0:
		return 0, status.Error(codes.Internal, "the request is marked as compressed, but has no grpc-encoding")
	}
	return size, nil
}

func (r *largeRequest) readBody(size int, req any) error {
	data, err := r.stream.Read(size)
	if err != nil {
		return readError(err)
	}
	defer data.Free()
	return readError(codec{encoding.GetCodecV2(grpcproto.Name)}.Unmarshal(data, req))
}

// readError converts err to a gRPC status.
func readError(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Errorf(codes.Internal, "failed to read the request: %v", err)
}

// reserve waits for memory until the call ends, unless the windows of the waiting calls would exceed the budget too.
func (r *largeRequest) reserve(ctx context.Context, bytes int64) error {
	defer r.waiting.Add(-1)
	if r.waiting.Add(1)*r.cfg.StreamWindowBytes > r.cfg.MaxUnreadBytes {
		return status.Errorf(codes.ResourceExhausted, "[OVERLOAD]too many large requests wait for memory (grpcMaxUnreadBytes=%d)", r.cfg.MaxUnreadBytes)
	}
	if err := r.memory.Acquire(ctx, bytes); err != nil {
		return status.FromContextError(err).Err()
	}
	r.reserved.Store(bytes)
	return nil
}

func (r *largeRequest) release() {
	if bytes := r.reserved.Swap(0); bytes > 0 {
		r.memory.Release(bytes)
	}
}
