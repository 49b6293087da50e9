// SPDX-License-Identifier: Apache-2.0

// call.go: one in-flight request, from decoding to response. Java: RequestTask, ChannelHandlerContext.

package remoting

import (
	"context"
	"sync"
	"sync/atomic"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// Parked is returned by a handler that responds later, through Call.Reply or Call.Resume (a long poll, for example).
// The call then holds neither a goroutine nor a slot in its lane.
var Parked error = deferredError("remoting: parked")

type deferredError string

func (e deferredError) Error() string { return string(e) }

// OffReader is returned by a handler that runs on the connection's reader goroutine, must block, and has had no side
// effects yet. The handler is then run again from the start on its own goroutine, with Call.Note preserved.
var OffReader error = &offReader{}

// Detach is like OffReader for a handler that is partly done: fn continues the work on a goroutine of the lane, and its
// result (a *Resp or nil, and an error) is the response. The call, the request and its body stay valid until then. On a
// lane that is not inline, fn runs immediately.
func Detach(fn func() (any, error)) error { return &offReader{rest: fn} }

type offReader struct{ rest func() (any, error) }

func (*offReader) Error() string { return "remoting: handler continues on a worker goroutine" }

// isDeferred reports whether err means that the response comes later.
func isDeferred(err error) bool {
	switch err.(type) { //nolint:errorlint // handlers return these as they are, for every request
	case deferredError, *offReader:
		return true
	}
	return false
}

const (
	callOpen   = iota // the call's handler is running
	callParked        // the handler has returned, and the response will be sent later
	callDone          // the call is completed or abandoned
)

// sink receives the responses of calls. It is a connection or a localCall.
type sink interface {
	// deliver queues the response of a finished call and never blocks. The call may be reused afterwards.
	deliver(c *Call)
	// completed records that a request has finished, whether or not it has a response. late is true if the request
	// finished after its handler returned, or on another goroutine.
	completed(c *Call, l *latency, late bool)
	// kick starts writing the queued responses without blocking.
	kick()
	// writeNow is kick, but first writes on this goroutine what the socket accepts without waiting.
	writeNow()
	// flush writes the queued responses and may block on the peer.
	flush()
	// park counts a parked call and its bytes. It returns false if too many calls are parked.
	park(bytes int64) bool
	unpark(bytes int64)
	// unreserve releases memory that was reserved for a call.
	unreserve(bytes int64)
	// spawn runs fn on a goroutine that the sink waits for when it closes: another one or, with inline, possibly this
	// one. It returns false if the sink is closed.
	spawn(fn func(), inline bool) bool
}

// Call is one in-flight request. Only its handler may use it or, after the handler has returned Parked, the code that
// responds to it; never two goroutines at once.
type Call struct {
	// Note holds state that a handler saves for its rerun after OffReader, or for its Batcher. It starts as nil.
	Note any

	ctx          context.Context
	mux          *Mux
	route        *route
	peer         Peer
	protocol     string // the client's protocol, as a metrics label
	user         string // the authenticated user, or ""
	origin       string // the client address that a trusted proxy forwarded, or ""
	sink         sink
	req          protocol.Command
	inline       bool                // the handler runs on the reader goroutine; req is valid only until it returns
	intercepted  bool                // the interceptors have accepted the request
	exempt       bool                // the client is on the IP whitelist and skips authorization
	continuation func() (any, error) // the rest of the handler's work, set by Detach; nil to run the whole handler
	recheck      func() error        // repeats the access check before a parked call resumes; may be nil
	held         int64               // bytes charged to the connection while a goroutine handles the request
	headerBytes  int64               // size of the request header in bytes
	readNs       int64               // when the request was read, on the connection's clock
	lost         bool                // the response was dropped because the connection had closed

	translation *Translation // nil unless the Mux's translator has returned one
	translating translationState

	reserved atomic.Int64 // bytes reserved in the memory budget until the call completes or is parked

	resp       protocol.Command
	err        error // set while the failure hooks run
	attachment Attachment
	meter      func(bodyBytes int) // reports the response size to a rate limiter; may be nil

	// Backing arrays for the request and response fields, reused by the next call.
	reqFields []protocol.Field
	fields    []protocol.Field

	state atomic.Int32

	trimMu   sync.Mutex // orders claim with trim and reject
	claimed  bool       // Reply or Resume has been called, and may be using req and resp
	rejected bool       // too many calls are parked, so parkNow responds and Resume must not run
}

var calls = sync.Pool{New: func() any { return new(Call) }}

// newCall returns a call without a request.
func newCall(ctx context.Context, m *Mux, peer Peer, s sink) *Call {
	c := calls.Get().(*Call)
	c.ctx, c.mux, c.peer, c.protocol, c.sink = ctx, m, peer, ownProtocol, s
	return c
}

// decode reads a frame into c.req.
func (c *Call) decode(frame []byte) error {
	c.req.Fields = c.reqFields[:0]
	err := protocol.Decode(frame, &c.req)
	c.headerBytes = int64(len(frame) - len(c.req.Body))
	if c.req.Fields != nil {
		c.reqFields = c.req.Fields[:0]
	}
	return err
}

// begin prepares the call for the request that was decoded into c.req.
func (c *Call) begin(r *route) {
	c.route, c.user, c.origin, c.exempt = r, "", "", false
	c.inline = r != nil && r.lane.inline
	c.resp, c.meter = protocol.Command{Code: protocol.Success}, nil
	c.attachment, c.Note, c.continuation, c.recheck = nil, nil, nil, nil
	c.held, c.intercepted, c.lost, c.claimed, c.rejected = 0, false, false, false, false
	c.translation, c.translating = nil, untranslated
	c.state.Store(callOpen)
}

// recycle returns a call to the pool. No reference to the call may remain.
func (c *Call) recycle() {
	clear(c.reqFields[:cap(c.reqFields)])
	clear(c.fields[:cap(c.fields)])
	c.req, c.resp = protocol.Command{}, protocol.Command{}
	c.ctx, c.mux, c.peer, c.sink, c.route, c.Note, c.continuation = nil, nil, nil, nil, nil, nil, nil
	c.recheck, c.translation, c.translating = nil, nil, untranslated
	calls.Put(c)
}

// Inline reports whether the handler runs on the reader's goroutine, where it must not block.
func (c *Call) Inline() bool { return c.inline }

// Peer returns the sender of the request. It is nil if the caller of Mux.Handle passed none.
func (c *Call) Peer() Peer {
	if c.Translated() {
		return c.translation.Peer
	}
	return c.peer
}

// RemoteAddr is the peer's address as text, empty without a peer.
func (c *Call) RemoteAddr() string {
	if c.peer == nil {
		return ""
	}
	return c.peer.RemoteAddr()
}

// FromLocalhost reports whether the request came over a direct loopback connection. It is false for a request forwarded
// by a proxy, a load balancer or another server, whatever client address that names.
func (c *Call) FromLocalhost() bool {
	conn, ok := c.peer.(*conn)
	return ok && conn.addr.Addr().IsLoopback() && (conn.slot == nil || !conn.slot.forwarded)
}

// PeerID returns the peer's ID, or 0 without a peer.
func (c *Call) PeerID() uint64 {
	if c.peer == nil {
		return 0
	}
	return c.peer.ID()
}

// Request returns the request as received, or its Translation. It is valid until the handler returns, or until the response
// if the call is parked, has left the reader or is on a lane that is not inline. Its strings may be retained, its body may
// not. A parked call may have lost its body, and a parked long poll its fields too.
func (c *Call) Request() *protocol.Command { return &c.req }

// SetStatus sets the response code and remark that are sent with the handler's header.
func (c *Call) SetStatus(code int32, remark string) {
	c.resp.Code, c.resp.Remark = code, remark
}

// SetField adds an extension field to the response, in addition to those of the header.
func (c *Call) SetField(key, value string) {
	c.resp.Fields = append(c.responseFields(), protocol.Field{Key: key, Value: value})
}

// SetBody sets the response body. b must not change until the response is written, unless the handler is inline.
func (c *Call) SetBody(b []byte) { c.resp.Body = b }

// SetJSONBody sets the response body to the JSON encoding of v.
func (c *Call) SetJSONBody(v any) error {
	body, err := fastjson.Marshal(v)
	if err != nil {
		return err
	}
	c.SetBody(body)
	return nil
}

// ResponseBody returns the body that SetBody or SetJSONBody has set.
func (c *Call) ResponseBody() []byte { return c.resp.Body }

// Attach appends a zero-copy body, sent after that of SetBody from its owner's memory. The call releases it.
func (c *Call) Attach(a Attachment) {
	if c.attachment != nil {
		c.attachment.Release()
	}
	c.attachment = a
}

// responseFields returns the response's field list. It is never nil, so an empty header is encoded as an empty object.
func (c *Call) responseFields() []protocol.Field {
	if c.resp.Fields != nil {
		return c.resp.Fields
	}
	if c.fields == nil {
		c.fields = make([]protocol.Field, 0, 8)
	}
	return c.fields[:0]
}

// Reply responds to a parked call: header is a *Resp or nil, and err is as a handler would return it. Reply never
// blocks. Only the first reply takes effect.
func (c *Call) Reply(header any, err error) {
	if c.complete(header, err) != callDone {
		c.sink.kick()
	}
}

// complete queues the response, unless the call is already done, and returns the call's previous state.
func (c *Call) complete(header any, err error) (was int32) {
	c.claim()
	was = c.state.Swap(callDone)
	if was == callDone {
		return was
	}
	c.respond(c.putHeader(header, err), true, was == callParked)
	if was == callParked {
		c.sink.unpark(c.headerBytes)
	}
	return was
}

// Response is a call together with the arguments for its Reply.
type Response struct {
	Call   *Call
	Header any
	Err    error

	sink sink
}

// maxDirectReplies is the most responses that ReplyAll writes itself: a few writes cost less than waking other threads.
const maxDirectReplies = 4

// ReplyAll responds to parked calls, with one write per connection, and never blocks. It recycles the calls, so no
// reference to them may remain.
func ReplyAll(responses []Response) {
	for i := range responses {
		a := &responses[i]
		a.sink = a.Call.sink
		if a.Call.complete(a.Header, a.Err) == callParked { // a call whose handler is still running must not be recycled
			a.Call.recycle()
		}
		a.Call = nil
	}
	for i := range responses {
		if i == len(responses)-1 || len(responses) <= maxDirectReplies {
			responses[i].sink.writeNow()
		} else if responses[i].sink != responses[i+1].sink {
			responses[i].sink.kick()
		}
	}
}

// Resume continues a parked call by running fn on a goroutine, without checking the lane's limit again. The result of
// fn is the response, unless it is Parked again. If the connection is closed or the function of SetRecheck rejects the
// call, fn does not run and the call is finished.
func (c *Call) Resume(fn func() (any, error)) { c.TryResume(fn) }

// TryResume is like Resume and reports whether fn runs.
func (c *Call) TryResume(fn func() (any, error)) bool { return c.resume(fn, false) }

// ResumeInline is like Resume, but runs the fn of a connection's call on the caller's goroutine, which saves waking another
// thread. fn must not block. The caller never waits for the peer to read the response.
func (c *Call) ResumeInline(fn func() (any, error)) { c.resume(fn, true) }

func (c *Call) resume(fn func() (any, error), inline bool) bool {
	if c.state.Load() == callDone || !c.claim() {
		return false
	}
	if c.recheck != nil {
		if err := c.recheck(); err != nil {
			c.Reply(nil, err)
			return false
		}
	}
	started := c.sink.spawn(func() {
		header, err := c.runRecovered(fn)
		if err == Parked { //nolint:errorlint // never wrapped
			return
		}
		switch {
		case c.complete(header, err) == callDone:
		case inline:
			c.sink.writeNow()
		default:
			c.sink.flush()
		}
	}, inline)
	if !started {
		c.Reply(nil, ErrClosed)
	}
	return started
}

// runRecovered runs a handler or its continuation on a goroutine that may block, and turns a panic into an error.
func (c *Call) runRecovered(fn func() (any, error)) (header any, err error) {
	defer func() {
		if p := recover(); p != nil {
			header, err = nil, c.mux.panicked(c, p)
		}
	}()
	for {
		header, err = fn()
		if err == Batched { //nolint:errorlint // never wrapped
			return c.serveOffReader()
		}
		off, ok := err.(*offReader) //nolint:errorlint // never wrapped
		if !ok || off.rest == nil {
			return header, err
		}
		fn = off.rest
	}
}

// claim hands the request to the code that responds to a parked call. That code may run on another goroutine before the
// handler has returned Parked, so trim must not change the request afterwards. It returns false after reject.
func (c *Call) claim() bool {
	c.trimMu.Lock()
	defer c.trimMu.Unlock()
	c.claimed = true
	return !c.rejected
}

// reject reserves the response for parkNow. It returns false after claim, because resumed code may be writing the response.
func (c *Call) reject() bool {
	c.trimMu.Lock()
	defer c.trimMu.Unlock()
	c.rejected = !c.claimed
	return c.rejected
}

// trim drops the body, and the fields of a long poll, to keep waiting calls small.
func (c *Call) trim() {
	c.trimMu.Lock()
	defer c.trimMu.Unlock()
	if c.claimed {
		return
	}
	c.req.Body = nil
	if c.route != nil && c.route.longPoll {
		c.req.Fields, c.reqFields = nil, nil
	}
}

// parkNow marks the call as parked after its handler returned Parked, unless it has a reply already. From then on the
// call belongs to the code that will respond to it.
func (c *Call) parkNow() {
	c.trim()
	c.unreserve()
	sink, size := c.sink, c.headerBytes
	fits := sink.park(size) || !c.reject()
	if fits && c.state.CompareAndSwap(callOpen, callParked) {
		return
	}
	sink.unpark(size)
	if !fits {
		c.Reply(nil, &protocol.Error{Code: protocol.SystemBusy, Remark: Overload})
	}
}

// finish completes a call whose handler has returned. It returns false if another goroutine has already responded and
// may still refer to the call.
func (c *Call) finish(err error) bool {
	if c.state.Swap(callDone) == callDone {
		return false
	}
	c.respond(err, false, false)
	return true
}

// putHeader encodes the header of a deferred response. It returns err, or an error if the header has the wrong type.
func (c *Call) putHeader(header any, err error) error {
	if header == nil || c.route == nil {
		return err
	}
	if wrong := c.route.encode(c, header); wrong != nil {
		return wrong
	}
	return err
}

// respond passes the response to the sink. The caller must have set the state to callDone, to exclude other responders.
func (c *Call) respond(err error, late, parked bool) {
	if err == nil && c.Translated() {
		err = c.translateResponse(parked)
	}
	if err != nil {
		c.fail(err)
	}
	if c.intercepted && c.route.hooked {
		c.mux.responseHook(c, &c.resp)
	}
	if c.resp.Code != protocol.Success && c.mux.rejections != nil {
		c.recordRejection(err)
	}
	if c.resp.Code != protocol.Success && c.route != nil {
		c.err = err
		for _, hook := range c.mux.failureHooks {
			hook(c, &c.resp, c.intercepted)
		}
		c.err = nil
	}
	if c.meter != nil {
		c.meter(c.bodyBytes())
	}
	if c.req.IsOneway() {
		c.releaseAttachment()
		c.unreserve()
		c.sink.completed(c, c.latency(oneway, parked), late)
		return
	}
	if c.route != nil {
		c.route.observeResponse(int64(len(c.resp.Body)))
	}
	a := &c.resp
	a.Language = protocol.LangJava
	a.Version = compat.Version
	a.Opaque = c.req.Opaque
	a.Flag = protocol.FlagResponse
	c.sink.deliver(c)
	c.unreserve() // the queued response is now charged to the memory budget instead
	if a.Fields != nil {
		c.fields = a.Fields[:0]
	}
	how := delivered
	if c.lost {
		how = undelivered
	}
	c.sink.completed(c, c.latency(how, parked), late)
}

// latency returns the histogram in which the completed call is counted.
func (c *Call) latency(how delivery, parked bool) *latency {
	r := c.route
	if r == nil {
		r = &c.mux.unserved
	}
	return r.latencies.of(outcome{c.resp.Code, how, parked && r.longPoll, c.protocol})
}

// fail turns the response into an error response. It keeps the handler's header and drops the body.
func (c *Call) fail(err error) {
	c.releaseAttachment()
	c.resp.Body = nil
	e := c.mux.codeOf(c, err)
	c.resp.Code, c.resp.Remark = e.Code, e.Remark
}

func (c *Call) releaseAttachment() {
	if c.attachment != nil {
		c.attachment.Release()
		c.attachment = nil
	}
}
