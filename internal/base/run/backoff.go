// SPDX-License-Identifier: Apache-2.0

// backoff.go: the pauses between retries.

package run

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"
)

// Backoff is the sequence of pauses between retries: the first is Min, and each further one doubles, up to Max. It has
// no jitter, so that the simulator can repeat a run.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration // the result of the last Next since a Reset, or 0
}

// Peek returns what Next would return.
func (b *Backoff) Peek() time.Duration { return min(max(2*b.last, b.Min), b.Max) }

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = b.Peek()
	return b.last
}

// Sleep waits for the next pause, or until ctx ends.
func (b *Backoff) Sleep(ctx context.Context, clock clockwork.Clock) { Sleep(ctx, clock, b.Next()) }

// Reset makes Min the next pause.
func (b *Backoff) Reset() { b.last = 0 }
