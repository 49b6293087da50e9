// SPDX-License-Identifier: Apache-2.0

// write.go: the write side of a connection. Frames queued during a write are coalesced into the next one. The first
// goroutine to find no write in progress does the writing: the reader after a read, a lane goroutine after its
// response, one that must not block (writeNow), or one started for the purpose. Java: NettyEncoder, Channel.writeAndFlush.

package remoting

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"runtime/debug"
	"syscall"

	"rocketd/internal/base/rawconn"
	"rocketd/protocol"
)

const (
	// copyBelow is the body size up to which copying is cheaper than one more slice in the write.
	copyBelow = 8 << 10
	// piecesBelow is the amount of pending output up to which an attachment is copied. Above it, a vectored write is as
	// cheap and needs no memory.
	piecesBelow = 16 << 10
	// writeStep is the chunk that must be written within the write timeout.
	writeStep = 256 << 10
)

// deliver queues the response of a call without writing it.
func (c *conn) deliver(call *Call) {
	a := &call.resp
	a.Serialize = c.limits.serialize
	switch err := c.queue(a, call.attachment, call.inline); {
	case err == nil:
		call.attachment = nil
	case errors.Is(err, ErrClosed):
		call.lost = true
		call.reportUndelivered()
		call.releaseAttachment()
	default:
		call.releaseAttachment()
		c.log.Error().Err(err).Int32("code", call.req.Code).Str("peer", c.remote).Msg("failed to write the response")
		short := protocol.Command{
			Code: protocol.SystemError, Remark: clip("failed to write the response: "+err.Error(), maxRemark), Language: a.Language, Version: a.Version,
			Opaque: a.Opaque, Flag: a.Flag, Serialize: a.Serialize,
		}
		if c.queue(&short, nil, false) != nil {
			c.shut() // otherwise the peer would wait until it times out
		}
	}
}

// queue appends a frame to the pending output. With copyBody the caller may modify the body afterwards. queue takes
// ownership of the attachment only if it returns nil.
func (c *conn) queue(cmd *protocol.Command, a Attachment, copyBody bool) error {
	body := len(cmd.Body)
	var pieces [][]byte
	if a != nil {
		pieces = a.Buffers()
	}
	for _, p := range pieces {
		body += len(p)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.peerClosed {
		return ErrClosed
	}
	o := c.pending
	if o == nil {
		o = outboxes.Get().(*outbox)
	}
	from, before := len(o.buf), o.size
	if err := o.addFrame(max(c.limits.maxFrame, protocol.MaxFrameBytes), cmd, body, a, pieces, copyBody); err != nil {
		o.buf, o.size = o.buf[:from], before
		if c.pending == nil {
			o.release()
		}
		return err
	}
	if a != nil {
		o.attached = append(o.attached, a)
	}
	c.pending = o
	if own := int64(len(o.buf) + o.bodies); own > freeBytes {
		c.memory.add(own - o.counted)
		o.counted = own
	}
	c.hold(int64(o.size - before))
	return nil
}

// flush writes the pending output, or leaves it to a write in progress.
func (c *conn) flush() {
	c.mu.Lock()
	if c.pending == nil || c.writing {
		c.mu.Unlock()
		return
	}
	c.writing = true
	c.writeOut() // releases mu
}

// kick starts writing the pending output without blocking.
func (c *conn) kick() { c.startWriter(false) }

// writeNow writes short output on the caller's goroutine, and leaves what the socket does not accept to a new one.
func (c *conn) writeNow() {
	c.mu.Lock()
	o := c.pending
	if o == nil || c.writing || len(o.splices) > 0 || len(o.buf) > writeStep {
		c.mu.Unlock()
		c.kick()
		return
	}
	c.pending, c.writing = nil, true
	c.ref()
	c.mu.Unlock()
	if o.sent = rawconn.TryWrite(c.socket, o.buf); o.sent < len(o.buf) {
		go func() {
			c.writeAndLock(o)
			c.writeOut()
			c.unref()
		}()
		return
	}
	c.lastWrite.Store(c.monitor.now.Load())
	c.drop(o)
	c.mu.Lock()
	c.writing = false
	c.mu.Unlock()
	c.kick() // for frames that were queued meanwhile
	c.closeIfDone()
	c.unrefElsewhere()
}

// startWriter writes the pending output on a new goroutine. With yield that goroutine first lets others run, so that
// their frames share the write.
func (c *conn) startWriter(yield bool) {
	c.mu.Lock()
	if c.pending == nil || c.writing {
		c.mu.Unlock()
		return
	}
	c.writing = true
	c.ref()
	c.mu.Unlock()
	go func() {
		if yield {
			runtime.Gosched()
		}
		c.mu.Lock()
		c.writeOut()
		c.unref()
	}()
}

// writeOut writes until nothing is queued. The caller holds mu and has set writing; mu is released.
func (c *conn) writeOut() {
	for {
		o := c.pending
		if o == nil || c.closed {
			c.writing = false
			c.mu.Unlock()
			break
		}
		c.pending = nil
		c.mu.Unlock()
		c.writeAndLock(o)
	}
	c.closeIfDone()
}

// writeAndLock writes and releases an outbox, and returns with mu held.
func (c *conn) writeAndLock(o *outbox) {
	err := c.write(o)
	c.drop(o)
	gone := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if err != nil && !gone {
		c.shut()
	}
	c.mu.Lock()
	c.peerClosed = c.peerClosed || gone // stay open: the reader still serves what the peer sent, then exits
}

// drop releases an outbox and its accounted bytes.
func (c *conn) drop(o *outbox) {
	size, counted := int64(o.size), o.counted
	o.release()
	c.memory.add(-counted)
	c.unhold(size)
}

func (c *conn) beginChunk() {
	c.chunks.Add(1)
	c.writeSince.Store(c.monitor.now.Load())
}

// write sends an outbox in chunks, so that the write timeout applies to each chunk rather than to the whole.
func (c *conn) write(o *outbox) error {
	defer func() {
		c.lastWrite.Store(c.monitor.now.Load())
		c.writeSince.Store(0)
	}()
	c.beginChunk()
	if len(o.splices) == 0 && len(o.buf) <= writeStep {
		_, err := c.socket.Write(o.buf[o.sent:])
		return err
	}
	for v := o.gather(); len(v) > 0; {
		c.beginChunk()
		var err error
		if v, err = c.writePiece(o, v); err != nil {
			return err
		}
	}
	return nil
}

// writePiece writes the first writeStep bytes of v and returns the rest.
func (c *conn) writePiece(o *outbox, v [][]byte) ([][]byte, error) {
	if c.wrapped {
		return c.writeCopy(o, v)
	}
	n, size := 0, 0
	for n < len(v) && size+len(v[n]) <= writeStep {
		size += len(v[n])
		n++
	}
	if n == 0 {
		piece := v[0][:writeStep]
		v[0] = v[0][writeStep:]
		_, err := c.nc.Write(piece)
		return v, err
	}
	o.rest = net.Buffers(v[:n])
	_, err := o.rest.WriteTo(c.nc)
	return v[n:], err
}

// writeCopy is writePiece for TLS. The copy fills the TLS records, and keeps crypto/tls from reading a mapped file, which
// can fault. At most freeBytes are copied at a time, so the copy needs no reservation.
func (c *conn) writeCopy(o *outbox, v [][]byte) ([][]byte, error) {
	step := getBlock(min(o.size, freeBytes))
	defer putBlock(step)
	size, v, err := copyMapped(step.b, v)
	if err != nil {
		c.log.Error().Err(err).Str("peer", c.remote).Msg("failed to read the body of a response, closing the connection")
		return nil, err
	}
	_, err = c.nc.Write(step.b[:size])
	return v, err
}

// copyMapped fills dst from the start of v, and returns the number of bytes and the rest of v. A memory fault is an error.
func copyMapped(dst []byte, v [][]byte) (size int, rest [][]byte, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			err = fmt.Errorf("I/O error on a memory-mapped page: %v", fault)
		}
	}()
	for len(v) > 0 && size < len(dst) {
		n := copy(dst[size:], v[0])
		if size, v[0] = size+n, v[0][n:]; len(v[0]) == 0 {
			v = v[1:]
		}
	}
	return size, v, nil
}
