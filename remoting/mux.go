// SPDX-License-Identifier: Apache-2.0

// mux.go: dispatches requests to handlers by code, and maps handler errors to response codes. Java:
// NettyRemotingAbstract.processRequestCommand. The mux itself responds with RequestCodeNotSupported or SystemError.

package remoting

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/rs/zerolog"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// directCodes is the number of codes that are looked up in an array; the few above it are in a map.
const directCodes = 1024

const (
	// maxRemark limits the length of an internal error's text in a response.
	maxRemark = 512
	// maxRejectionRemark limits the remark of a *protocol.Error, which may echo client input.
	maxRejectionRemark = 1024
)

// Mux maps request codes to handlers. Register all handlers before serving; afterwards it is safe for concurrent use.
type Mux struct {
	log          zerolog.Logger
	interceptors []func(ctx context.Context, c *Call) error
	translator   func(c *Call) (*Translation, error) // may be nil
	direct       [directCodes]*route
	sparse       map[int32]*route
	unsupported  map[int32]string // by request code: the explanation of why it is not supported

	// Access control checks and audit hooks.
	checks       []func(ctx context.Context, c *Call) error
	hooked       func(code int32) bool
	responseHook func(c *Call, resp *protocol.Command)
	failureHooks []func(c *Call, resp *protocol.Command, admitted bool)
	rejections   *diagnostics.Recorder // may be nil

	closeMu    sync.RWMutex
	closed     bool           // guarded by closeMu: Handle accepts no more calls
	localCalls sync.WaitGroup // running calls of Handle

	unserved route // collects the metrics of request codes that have no handler
	panics   atomic.Uint64
	failures atomic.Uint64 // number of requests that failed with an internal error
}

// route is the registration of one request code.
type route struct {
	code      int32
	name      string
	lane      *Lane
	fields    []protocol.HeaderField
	run       func(ctx context.Context, c *Call) error // decodes, calls the handler, encodes the header
	encode    func(c *Call, header any) error          // encodes the header of a deferred response
	estimate  func(*protocol.Command) int64            // estimates a request's memory use; may be nil
	longPoll  bool                                     // parked calls count as long polls in the metrics
	needRules []needRule                               // compute the permissions that a request requires

	hooked bool // responses are passed to the Mux's response hook

	batcher     *Batcher // serves these requests in batches; may be nil
	latencies   latencies
	maxResponse atomic.Int64 // size of the largest response so far; 0 if none exceeded freeBytes
}

// MuxOption configures a Mux.
type MuxOption func(*Mux)

// WithInterceptor runs f before each handler, on the handler's goroutine; an error from f becomes the response.
// Interceptors run in option order. On an inline lane f must not block: it may return OffReader, and then all
// interceptors run again on a goroutine that may block. A request that all have accepted is not intercepted again.
// Call.Needs gives f the required permissions. f may be nil.
func WithInterceptor(f func(ctx context.Context, c *Call) error) MuxOption {
	return func(m *Mux) {
		if f != nil {
			m.interceptors = append(m.interceptors, f)
		}
	}
}

// WithUnsupported appends an explanation to the remark with which these codes, which have no handler, are rejected.
func WithUnsupported(explanation string, codes ...int32) MuxOption {
	return func(m *Mux) {
		for _, code := range codes {
			m.unsupported[code] = ": " + explanation
		}
	}
}

// NewMux returns a Mux without handlers.
func NewMux(log zerolog.Logger, opts ...MuxOption) *Mux {
	m := &Mux{
		log:         log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}),
		sparse:      make(map[int32]*route),
		unsupported: map[int32]string{},
	}
	for _, o := range opts {
		o(m)
	}
	return m
}

// Codes lists the registered codes, ascending.
func (m *Mux) Codes() []int32 {
	var codes []int32
	for _, r := range m.direct {
		if r != nil {
			codes = append(codes, r.code)
		}
	}
	codes = slices.AppendSeq(codes, maps.Keys(m.sparse))
	slices.Sort(codes)
	return codes
}

// Takes lists the header fields that a registered code reads.
func (m *Mux) Takes(code int32) []protocol.HeaderField { return m.lookup(code).fields }

// Panics is the number of handlers that panicked so far.
func (m *Mux) Panics() uint64 { return m.panics.Load() }

// lookup returns the route of a code, or nil.
func (m *Mux) lookup(code int32) *route {
	if uint32(code) < directCodes {
		return m.direct[code]
	}
	return m.sparse[code]
}

// add registers a route.
func (m *Mux) add(r *route) {
	if m.lookup(r.code) != nil {
		panic(fmt.Sprintf("remoting: code %d (%s) registered twice", r.code, r.name))
	}
	if r.lane == nil {
		panic(fmt.Sprintf("remoting: code %d (%s) has no lane", r.code, r.name))
	}
	r.hooked = m.hooked != nil && m.hooked(r.code)
	if uint32(r.code) < directCodes {
		m.direct[r.code] = r
		return
	}
	m.sparse[r.code] = r
}

// invoke runs the interceptors and the handler of a call and returns their error, which may be a deferral such as
// Parked.
func (m *Mux) invoke(ctx context.Context, c *Call) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = m.panicked(c, p)
		}
	}()
	if c.route == nil {
		for _, f := range m.checks {
			if err := f(ctx, c); err != nil {
				return err
			}
		}
		return &protocol.Error{
			Code:   protocol.RequestCodeNotSupported,
			Remark: " request type " + strconv.Itoa(int(c.req.Code)) + " not supported" + m.unsupported[c.req.Code],
		}
	}
	if !c.intercepted {
		for _, f := range m.interceptors {
			if err := f(ctx, c); err != nil {
				if err == OffReader { //nolint:errorlint // never wrapped
					c.endInterception(true)
				}
				return err
			}
		}
		c.endInterception(false)
		c.intercepted = true
	}
	return c.route.run(ctx, c)
}

// serve runs a call on a goroutine that may block. It returns true if the call is finished and can be recycled.
func (m *Mux) serve(ctx context.Context, c *Call) bool {
	run := c.continuation
	if run == nil {
		run = func() (any, error) { return nil, m.invoke(ctx, c) }
	}
	header, err := c.runRecovered(run)
	if err == Parked { //nolint:errorlint // never wrapped
		c.parkNow()
		return false
	}
	return c.finish(c.putHeader(header, err))
}

// codeOf maps an error to the response code and remark, and logs internal errors.
func (m *Mux) codeOf(c *Call, err error) *protocol.Error {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		if len(e.Remark) > maxRejectionRemark {
			return &protocol.Error{Code: e.Code, Remark: clip(e.Remark, maxRejectionRemark)}
		}
		return e
	}
	code := protocol.SystemError
	switch {
	case errors.Is(err, ErrClosed) && c.route != nil && c.route.longPoll:
		code = protocol.PullNotFound // the consumer disconnected during a long poll; only the metrics see this code
	case !errors.Is(err, ErrClosed) && !errors.Is(err, context.Canceled):
		m.failures.Add(1)
		m.log.Error().Err(err).Int32("code", c.req.Code).Str("request", protocol.RequestName(c.req.Code)).
			Str("peer", c.RemoteAddr()).Int32("opaque", c.req.Opaque).Msg("request failed with an internal server error")
	}
	return &protocol.Error{Code: code, Remark: clip(err.Error(), maxRemark)}
}

// clip truncates text to at most limit bytes, on a character boundary.
func clip(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	for limit > 0 && !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

// panicked counts and logs a panic of a handler, and returns the error that the client sees.
func (m *Mux) panicked(c *Call, p any) error {
	m.panics.Add(1)
	name := protocol.RequestName(c.req.Code)
	m.log.Error().Interface("panic", fmt.Sprint(p)).Int32("code", c.req.Code).Str("request", name).
		Str("peer", c.RemoteAddr()).Int32("opaque", c.req.Opaque).Bytes("stack", debug.Stack()).Msg("handler panicked")
	return &protocol.Error{Code: protocol.SystemError, Remark: "internal error in " + name}
}
