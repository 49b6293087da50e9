// SPDX-License-Identifier: Apache-2.0

// clock_test.go: virtual time and a fake clock, which make tests independent of the machine's speed.

package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
)

// withVirtualTime runs a parallel test in a synctest bubble, whose time advances only while all goroutines are blocked.
// A busy machine then never causes a timeout or an election, and the test can use the default timeouts.
//
// A goroutine that waits for a mutex or a real socket does not count as blocked, so a test that depends on one hangs.
func withVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

// steppedClock is a fake clock that never runs ahead of the Broker's goroutines. Unlike a sleep in virtual time, it
// skips hours in one step, without running each periodic task thousands of times.
type steppedClock struct {
	*clockwork.FakeClock
	noWait bool // set by a test that runs outside withVirtualTime
}

func newSteppedClock(now time.Time) *steppedClock {
	return &steppedClock{FakeClock: clockwork.NewFakeClockAt(now)}
}

// Advance waits until all goroutines have set their timers, advances the clock, and waits until the work that became
// due is done. It panics outside withVirtualTime, unless noWait is set.
func (c *steppedClock) Advance(d time.Duration) {
	if !c.noWait {
		synctest.Wait()
		defer synctest.Wait()
	}
	c.FakeClock.Advance(d)
}

// advance is steppedClock.Advance, for tests that run some of a bare Broker's goroutines.
func (b *bareBroker) advance(d time.Duration) { (&steppedClock{FakeClock: b.clock}).Advance(d) }
