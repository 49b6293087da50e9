// SPDX-License-Identifier: Apache-2.0

// correlate.go: outbound requests, matched to their responses by opaque. Either side of a connection may send requests
// and numbers its own. Java: NettyRemotingAbstract.invokeSyncImpl, invokeOnewayImpl, processResponseCommand.

package remoting

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"rocketd/protocol"
)

// Call sends a request and waits for the response.
func (c *conn) Call(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	if _, ok := ctx.Deadline(); !ok {
		bounded, cancel := context.WithTimeout(ctx, DefaultCallTimeout)
		defer cancel()
		ctx = bounded
	}
	opaque, waiter, err := c.expect()
	if err != nil {
		return nil, c.callError(req, err)
	}
	if err := c.request(req, opaque, 0); err != nil {
		c.forget(opaque)
		return nil, c.callError(req, err)
	}
	select {
	case resp := <-waiter:
		return resp, nil
	case <-ctx.Done():
		c.forget(opaque)
		return nil, c.callError(req, ctx.Err())
	case <-c.done:
	case <-c.drainBegan: // nobody reads the response, and the drain may be waiting for the caller
	}
	c.forget(opaque)
	select {
	case resp := <-waiter: // the response arrived just before the close
		return resp, nil
	default:
		return nil, c.callError(req, ErrClosed)
	}
}

// Oneway sends a one-way request.
func (c *conn) Oneway(req *protocol.Command) error {
	c.mu.Lock()
	c.opaque++
	opaque := c.opaque
	c.mu.Unlock()
	if err := c.request(req, opaque, protocol.FlagOneway); err != nil {
		return c.callError(req, err)
	}
	return nil
}

func (c *conn) callError(req *protocol.Command, err error) error {
	return fmt.Errorf("%s to %s: %w", protocol.RequestName(req.Code), c.remote, err)
}

// request queues a copy of req and starts the writer.
func (c *conn) request(req *protocol.Command, opaque, flag int32) error {
	if c.held.Load() > c.limits.maxPending {
		return ErrTooManyPending
	}
	cmd := *req
	cmd.Opaque = opaque
	cmd.Flag = flag
	cmd.Serialize = c.limits.serialize
	if len(c.extraFields) > 0 || c.signer != nil {
		cmd.Fields = slices.Concat(cmd.Fields, c.extraFields)
	}
	if c.signer != nil {
		c.signer.Sign(&cmd)
	}
	if err := c.queue(&cmd, nil, false); err != nil {
		return err
	}
	c.startWriter(true)
	return nil
}

// expect assigns an opaque and registers a channel for the response.
func (c *conn) expect() (int32, chan *protocol.Command, error) {
	waiter := make(chan *protocol.Command, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, nil, ErrClosed
	}
	if c.waiters == nil {
		c.waiters = make(map[int32]chan *protocol.Command)
	}
	c.opaque++
	for c.waiters[c.opaque] != nil { // the opaque has wrapped around after 2^32 calls
		c.opaque++
	}
	c.waiters[c.opaque] = waiter
	return c.opaque, waiter, nil
}

func (c *conn) forget(opaque int32) {
	c.mu.Lock()
	delete(c.waiters, opaque)
	c.mu.Unlock()
}

// dispatchResponse passes a response to the call that waits for it, or drops it if there is none.
func (c *conn) dispatchResponse(call *Call) {
	cmd := &call.req
	c.mu.Lock()
	waiter := c.waiters[cmd.Opaque]
	delete(c.waiters, cmd.Opaque)
	c.mu.Unlock()
	if waiter == nil {
		c.counts.unmatched.Add(1)
		return
	}
	resp := *cmd
	resp.Body = bytes.Clone(cmd.Body)
	call.reqFields = nil // the response now owns the field slice, so do not reuse it
	waiter <- &resp
}
