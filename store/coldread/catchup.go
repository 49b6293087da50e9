// SPDX-License-Identifier: Apache-2.0

// catchup.go: lets replicas read a multiple of what is appended without yielding, so that they catch up under heavy load.

package coldread

import (
	"sync"
	"time"
)

const (
	catchUpFactor   = 4
	maxCatchUpBytes = 4 << 20 // of one read
	// maxCreditBytes limits for how long replicas do not yield after the load has dropped.
	maxCreditBytes = 64 << 20
	// After catchUpIdle without a disk read, no replica is catching up.
	catchUpIdle = 10 * time.Second
)

type catchUp struct {
	mu     sync.Mutex
	credit int64 // bytes that the replicas together may read without yielding
	logEnd int64 // at the last read
	readAt time.Time
}

// take returns the size of a replica's next disk read. Unless that exceeds aheadBytes, the read must yield.
func (u *catchUp) take(now time.Time, logEnd int64) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.readAt) > catchUpIdle {
		u.credit, u.logEnd = 0, logEnd
	}
	credit := min(u.credit+catchUpFactor*(logEnd-u.logEnd), maxCreditBytes)
	bytes := min(max(credit, aheadBytes), maxCatchUpBytes)
	u.credit, u.logEnd, u.readAt = max(credit-bytes, 0), logEnd, now
	return bytes
}
