// SPDX-License-Identifier: Apache-2.0

// drain.go: a Broker changes its role only after its handlers have returned, so they must not keep waiting for a server that is down.

package clientrelay

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
)

// DrainTimeout is the age up to which a stopping Broker waits for the response to its request. A master that is changing its
// role rejects a write only after its restart.
const DrainTimeout = time.Second

// WithTimeouts returns a context that ends after timeout or, once draining is canceled, at the age of drainTimeout.
func WithTimeouts(ctx, draining context.Context, clock clockwork.Clock, timeout, drainTimeout time.Duration) (context.Context, context.CancelFunc) {
	began := clock.Now()
	ctx, cancel := clockwork.WithTimeout(ctx, clock, timeout)
	stop := context.AfterFunc(draining, func() {
		run.Sleep(ctx, clock, drainTimeout-clock.Since(began))
		cancel()
	})
	return ctx, func() {
		stop()
		cancel()
	}
}
