// SPDX-License-Identifier: Apache-2.0

// parallel.go: concurrent requests, and failing fast on servers that have already failed to respond.

package adminclient

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"

	"golang.org/x/sync/errgroup"

	"rocketd/protocol"
)

const maxConcurrentRequests = 16

// Each calls fn for all items, up to 16 at a time, and waits for all calls. A panic in fn is raised again in the
// caller's goroutine, where it can be recovered.
func Each[T any](items []T, fn func(i int, item T)) {
	var g errgroup.Group
	g.SetLimit(maxConcurrentRequests)
	for i, item := range items {
		g.Go(func() error { return Contain(func() { fn(i, item) }) })
	}
	if err := g.Wait(); err != nil {
		panic(err)
	}
}

// Contain runs work and converts a panic into an error that includes the stack trace.
func Contain(work func()) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v\n%s", p, debug.Stack())
		}
	}()
	work()
	return nil
}

// Impatient is a Caller that fails fast: after a transport error, later calls to that server return the same error.
type Impatient struct {
	Caller
	failed sync.Map // the first transport error of each server, keyed by address
}

// Skip makes all later calls to addr fail immediately with cause.
func (c *Impatient) Skip(addr string, cause error) { c.failed.Store(addr, cause) }

func (c *Impatient) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if cause, failed := c.failed.Load(addr); failed {
		return nil, cause.(error)
	}
	resp, err := c.Caller.Call(ctx, addr, req)
	// The Broker forwards GetConsumerRunningInfo to a consumer, so a timeout does not mean that the Broker is down.
	if relayed := req.Code == protocol.GetConsumerRunningInfo; err != nil && !relayed {
		c.Skip(addr, err)
	}
	return resp, err
}
