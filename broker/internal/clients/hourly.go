// SPDX-License-Identifier: Apache-2.0

// hourly.go: rate limiting of repeated log messages to one per hour.

package clients

import (
	"maps"
	"sync"
	"time"
)

const (
	hourMs    = int64(time.Hour / time.Millisecond)
	maxHourly = 1000 // the maximum number of distinct log messages that are remembered
)

// Hourly remembers which messages were logged in the last hour. The zero value is ready to use.
type Hourly struct {
	mu       sync.Mutex
	loggedMs map[string]int64
}

// News reports whether the message with this key should be logged now, and if so records it.
func (h *Hourly) News(key string, nowMs int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, logged := h.loggedMs[key]; logged || len(h.loggedMs) == maxHourly {
		return false
	}
	if h.loggedMs == nil {
		h.loggedMs = map[string]int64{}
	}
	h.loggedMs[key] = nowMs
	return true
}

// Forget expires the keys that were logged an hour ago or earlier.
func (h *Hourly) Forget(nowMs int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.loggedMs, func(_ string, loggedMs int64) bool { return nowMs-loggedMs >= hourMs })
}
