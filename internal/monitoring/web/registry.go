// SPDX-License-Identifier: Apache-2.0

// registry.go: tells collectors whether anybody still waits for a scrape. Prometheus's Collector has no context.

package web

import (
	"context"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Registry is the registry of a Server.
type Registry struct {
	*prometheus.Registry
	callers atomic.Int64
}

// Abandoned reports, during a scrape, whether all callers have disconnected or timed out.
func (r *Registry) Abandoned() bool { return r.callers.Load() == 0 }

// await counts a caller until ctx ends or done is called.
func (r *Registry) await(ctx context.Context) (done func()) {
	r.callers.Add(1)
	stop := context.AfterFunc(ctx, func() { r.callers.Add(-1) })
	return func() {
		if stop() {
			r.callers.Add(-1)
		}
	}
}
