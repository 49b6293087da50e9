// SPDX-License-Identifier: Apache-2.0

// read.go: the read side of a connection, which splits the input into frames and dispatches them. All frames from one
// read are served before the next read, and their responses share one write. Java: NettyDecoder, NettyServerHandler.

package remoting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

const (
	prefixBytes = 4 // the length prefix of a frame, which does not count itself
	wordBytes   = 4 // size of a frame's header format and length field, and so the smallest frame

	// aliasBytes is the body size from which a request keeps the read buffer instead of a copy of its body.
	aliasBytes = 64 << 10
	// shrinkAfter is how many small reads in a row make a buffer smaller.
	shrinkAfter = 16
	// goAwayAbove is the last client version (5.3.1) that does not understand GO_AWAY.
	goAwayAbove  = 475
	goAwayRemark = "please go away"
)

// input is the read buffer: block.b[start:end] is received and not yet served.
type input struct {
	block       *block
	start, end  int
	borrowed    bool  // a request still refers to the block, so it must not be overwritten or pooled
	smallReads  int   // number of consecutive small reads, used to shrink the buffer
	began       int64 // coarse time at which the unfinished frame began; 0 if there is none
	long        int64 // bytes of the block charged to longFrames.growing
	reserved    int64 // bytes reserved in longFrames.whole for the frame at the start of the block
	reservedLen int   // length of that frame
}

// free returns the space for the next read. A reservation covers one frame, so the read ends with that frame.
func (in *input) free() []byte {
	if in.reserved > 0 {
		return in.block.b[in.end:in.reservedLen]
	}
	return in.block.b[in.end:]
}

// readLoop reads until EOF, an error or a drain. It reports whether the peer has disconnected.
func (c *conn) readLoop() (peerClosed bool) {
	in := &c.in
	if in.block == nil {
		in.block = getBlock(minBlock)
	}
	c.call = newCall(c.ctx, c.mux, c, c)
	for n, err := c.handshakeBytes, error(nil); ; n, err = c.read(in.free()) {
		if n > 0 {
			c.lastRead.Store(c.monitor.now.Load())
			c.batch.readNs = c.monitor.sinceStart()
			in.end += n
			if !c.serveInput(n) {
				return false
			}
		}
		if err != nil || c.draining.Load() {
			if peerClosed = err != nil && !errors.Is(err, os.ErrDeadlineExceeded); !peerClosed {
				c.keepUnread()
			}
			return peerClosed
		}
	}
}

// serveInput serves the buffer after a read of n bytes, and prepares it for the next read. It returns false if the
// connection must close.
func (c *conn) serveInput(n int) bool {
	if !c.serveReceived() {
		c.serveBatch()
		return false
	}
	c.serveWatchedBatch(nil)
	c.call.req.Body, c.call.resp.Body = nil, nil // an idle connection must not keep a long frame in memory
	c.flush()
	c.endBatch()
	if c.awaitCapacity() {
		c.in.began = 0 // restart the frame timeout: the server caused the wait
	}
	if !c.fitInput(n) {
		return false
	}
	c.trackPartialFrame()
	return true
}

// dropInput releases the read buffer.
func (c *conn) dropInput() {
	c.long.growing.Add(-c.in.long)
	c.unreserveFrame()
	c.flush() // a drain ends the loop with responses still unwritten
	c.endBatch()
	if !c.in.borrowed {
		putBlock(c.in.block)
	}
	c.in.block = nil
	c.call = nil
}

// trackPartialFrame publishes the start time and declared length of a partly received frame, for the frame timeout.
func (c *conn) trackPartialFrame() {
	in := &c.in
	if in.end == in.start {
		in.began = 0
		return
	}
	if in.began == 0 {
		in.began = c.monitor.now.Load()
	}
	size := int64(prefixBytes)
	if in.end-in.start >= prefixBytes {
		size += int64(binary.BigEndian.Uint32(in.block.b[in.start:]))
	}
	c.frameBytes.Store(size)
	c.frameSince.Store(in.began)
}

// serveReceived serves all complete frames in the buffer. It returns false if the connection must close.
func (c *conn) serveReceived() bool {
	in := &c.in
	if c.frameSince.Load() != 0 {
		c.frameSince.Store(0) // suspend the frame timeout while the server is busy
	}
	for {
		have := in.block.b[in.start:in.end]
		if len(have) < prefixBytes {
			return true
		}
		size := int64(binary.BigEndian.Uint32(have))
		if size < wordBytes || size > int64(c.limits.maxFrame-prefixBytes) || len(have) >= prefixBytes+wordBytes && !plausible(have[prefixBytes:], size) {
			c.rejectFrame(have, size)
			return false
		}
		frameLen := prefixBytes + int(size)
		if len(have) < frameLen {
			return true
		}
		in.start += frameLen
		in.began = 0
		if !c.serveFrame(have[prefixBytes:frameLen:frameLen]) {
			return false
		}
		if c.held.Load() > maxBatch {
			c.flush()
			c.awaitCapacity()
		}
		if c.draining.Load() {
			return true
		}
	}
}

// plausible validates a frame's header format and length, so that a bad frame is rejected before the rest arrives.
func plausible(b []byte, size int64) bool {
	header := int64(b[1])<<16 | int64(b[2])<<8 | int64(b[3])
	return b[0] <= byte(protocol.SerializeBinary) && header <= size-wordBytes
}

// reject records why a connection is closed, or logs it on a client. It sends no response.
func (s *shared) reject(nc net.Conn, peer, cause, reason string, detail error) {
	if cause != diagnostics.CauseConnLimit && cause != diagnostics.CauseTimeout && cause != diagnostics.CauseUntrusted {
		s.counts.badFrames.Add(1)
	}
	if s.rejections == nil {
		s.log.Warn().Err(detail).Str("peer", peer).Msg("closing connection: " + reason)
	}
	s.rejections.Record(diagnostics.Connection(nc.LocalAddr(), peer, cause, reason, detail))
}

// rejectFrame rejects the input that starts with have. It tells an oversized frame from the bytes of another protocol.
func (c *conn) rejectFrame(have []byte, size int64) {
	cause, reason := diagnostics.Sniff(have)
	if size > int64(c.limits.maxFrame-prefixBytes) && size <= MaxFrameLimit && (len(have) < prefixBytes+wordBytes || plausible(have[prefixBytes:], size)) {
		cause, reason = diagnostics.CauseFrameSize, fmt.Sprintf("a frame of %d bytes is longer than the limit of %d; raise serverMaxFrameBytes to accept it", prefixBytes+size, c.limits.maxFrame)
	}
	c.reject(c.nc, c.remote, cause, reason, nil)
}

// serveFrame decodes and serves one frame. False means that the connection must close.
func (c *conn) serveFrame(frame []byte) bool {
	call := c.call
	if err := call.decode(frame); err != nil {
		c.reject(c.nc, c.remote, diagnostics.CauseMalformed, "a frame with an invalid header", err)
		return false
	}
	if call.req.IsResponse() {
		c.dispatchResponse(call)
		return true
	}
	call.begin(c.mux.lookup(call.req.Code))
	if !c.canJoinBatch(call.route) {
		c.serveWatchedBatch(call)
	}
	c.serveRequest(call)
	return true
}

// serveRequest serves a decoded request.
func (c *conn) serveRequest(call *Call) {
	call.readNs = c.batch.readNs
	c.open.Add(1)
	if c.goAway.Load() && call.req.Version > goAwayAbove {
		call.finish(&protocol.Error{Code: protocol.GoAway, Remark: goAwayRemark})
		return
	}
	if err := c.awaitBlockedBatch(call.route); err != nil {
		call.finish(err)
		return
	}
	if need := call.route.memoryNeeded(&call.req, c.memory.limit); need > 0 && !c.reserve(call, need) {
		return
	}
	if call.route == nil || call.inline {
		c.serveInline(call)
	} else {
		c.serveAdmitted(call)
	}
}

// serveAdmitted serves a call on its lane, or rejects it if the lane or the memory budget is full.
func (c *conn) serveAdmitted(call *Call) {
	call.held = call.headerBytes + int64(len(call.req.Body))
	// A handler that called Detach has already started, so it does not wait for a memory reservation.
	if call.continuation == nil && !c.reserve(call, call.held) {
		return
	}
	if !call.route.lane.admit() {
		call.finish(&protocol.Error{Code: protocol.SystemBusy, Remark: Overload})
		return
	}
	c.serveOnLane(call)
}

// serveInline runs the handler on the reader. If the response is deferred, the reader continues with a new Call.
func (c *conn) serveInline(call *Call) {
	err := c.mux.invoke(c.ctx, call)
	if err == nil || !isDeferred(err) {
		if !call.finish(err) {
			c.abandon(call) // another goroutine has replied and may still refer to the call
		}
		return
	}
	if err == Batched { //nolint:errorlint // never wrapped
		c.addToBatch(call)
		return
	}
	if off, ok := err.(*offReader); ok { //nolint:errorlint // never wrapped
		call.inline, call.continuation = false, off.rest
		c.serveAdmitted(call)
		return
	}
	call.trim() // a parked call needs no body, so the reader keeps its buffer
	c.abandon(call)
	call.parkNow()
}

// abandon hands call over to other code: the reader takes a new Call, and a new buffer if the request has a body.
func (c *conn) abandon(call *Call) {
	if len(call.req.Body) > 0 {
		c.in.borrowed = true
	}
	c.call = newCall(c.ctx, c.mux, c, c)
}

// serveOnLane starts a goroutine for a call that its lane has admitted.
func (c *conn) serveOnLane(call *Call) {
	switch n := len(call.req.Body); {
	case n > 0 && call.continuation != nil: // the continuation may refer to the body in the read buffer
		c.in.borrowed = true
		call.held = call.headerBytes + int64(len(c.in.block.b))
	case n >= aliasBytes:
		c.in.borrowed = true
	case n > 0:
		call.req.Body = slices.Clone(call.req.Body)
	}
	c.hold(call.held)
	c.addInFlight(call.unreserved())
	c.call = newCall(c.ctx, c.mux, c, c)
	c.ref()
	go c.serveCall(call)
}

// serveCall is the goroutine of a call on a lane. It frees the lane slot before the response is written, and yields to
// the connection's other goroutines so that their responses share one write, which halves the CPU time per request.
func (c *conn) serveCall(call *Call) {
	growStack(0)
	lane, held, unreserved := call.route.lane, call.held, call.unreserved()
	lane.start(nil)
	finished := c.mux.serve(c.ctx, call)
	lane.stop()
	if finished {
		call.recycle()
	}
	lane.leave()
	c.addInFlight(-unreserved)
	c.unhold(held)
	if c.refs.Load() > 2 { // other goroutines are serving this connection too
		runtime.Gosched()
	}
	c.flush()
	c.unref()
}

// growStack grows a new goroutine's stack to the size that a typical handler needs while it is still cheap to copy.
// Growing it later costs a fifth of the CPU time of a JSON request on a lane. A handler that needs only the initial 2
// KiB pays about 0.5 us.
//
//go:noinline
func growStack(i int) byte {
	if i == 0 {
		return 0 // entering the function has grown the stack; clearing room would be wasted
	}
	var room [4 << 10]byte
	return room[i]
}

// nextSize returns the buffer size for the next read, after a read of n bytes. The buffer grows only when a read has
// filled it, not by the length that a frame declares, and shrinks when less is needed. More frames per read mean fewer
// system calls in both directions.
//
// If memory is spare, a full buffer grows to maxBurst, which saves a tenth of the CPU time with batches of 32 KiB.
func (in *input) nextSize(n, maxFrame int, spare bool) int {
	size, left := len(in.block.b), in.end-in.start
	want := size
	switch {
	case spare && in.end == size && left < size && size >= maxBatch && size <= maxBurst:
		want = maxBurst
	case left == size, in.end == size && size < maxBatch:
		want = 2 * size
	case left < maxBatch/2 && size > maxBatch:
		want = maxBatch
	case left+n < size/4 && size > minBlock:
		if in.smallReads++; in.smallReads >= shrinkAfter {
			want = size / 2
		}
	default:
		in.smallReads = 0
	}
	if limit := classOf(maxFrame); classOf(want) > limit {
		want = minBlock << limit
	}
	return want
}

// resize moves the unserved bytes to the start of a buffer of at least want bytes.
func (in *input) resize(want int) {
	if want == len(in.block.b) && !in.borrowed {
		if in.start > 0 {
			in.end = copy(in.block.b, in.block.b[in.start:in.end])
			in.start = 0
		}
		return
	}
	next := getBlock(want)
	in.end = copy(next.b, in.block.b[in.start:in.end])
	if !in.borrowed {
		putBlock(in.block)
	}
	in.block, in.start, in.borrowed, in.smallReads = next, 0, false, 0
}
