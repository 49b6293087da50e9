// SPDX-License-Identifier: Apache-2.0

// flow.go: measures and limits the replication rate of one connection. Java: FlowMonitor.

package ha

import (
	"sync"
	"time"
)

// flowMonitor counts bytes per second.
type flowMonitor struct {
	mu       sync.Mutex
	second   time.Time // the start of the current second
	bytes    int64
	previous int64 // the bytes of the previous second
}

// roll starts a new second if the current one is over. The caller holds mu.
func (s *flowMonitor) roll(now time.Time) {
	switch age := now.Sub(s.second); {
	case age >= 2*time.Second:
		s.second, s.previous, s.bytes = now, 0, 0
	case age >= time.Second:
		s.second, s.previous, s.bytes = s.second.Add(time.Second), s.bytes, 0
	}
}

// add counts n bytes. It returns how long the transfer must pause to stay within the rate limit.
func (s *flowMonitor) add(now time.Time, n int, settings *Settings) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roll(now)
	s.bytes += int64(n)
	if !settings.HAFlowControlEnable || s.bytes < settings.MaxHATransferByteInSecond {
		return 0
	}
	return s.second.Add(time.Second).Sub(now)
}

func (s *flowMonitor) lastSecond(now time.Time) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roll(now)
	return s.previous
}
