// SPDX-License-Identifier: Apache-2.0

// A clock for in-process servers that a test can move.

package target

import (
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
)

// MovableClock is the real clock plus an offset. Timers are not affected.
type MovableClock struct {
	clockwork.Clock
	offset atomic.Int64
}

// NewMovableClock returns a clock that shows the real time until it is advanced.
func NewMovableClock() *MovableClock { return &MovableClock{Clock: clockwork.NewRealClock()} }

// Now returns the real time plus the offset.
func (c *MovableClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.offset.Load())) }

// Since returns the time from t until Now.
func (c *MovableClock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }

// Until returns the time from Now until t.
func (c *MovableClock) Until(t time.Time) time.Duration { return t.Sub(c.Now()) }

// Advance adds d to the offset.
func (c *MovableClock) Advance(d time.Duration) { c.offset.Add(int64(d)) }
