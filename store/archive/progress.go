// SPDX-License-Identifier: Apache-2.0

// progress.go: which messages count as consumed. A pop commits its offset before the messages are acknowledged, and a failover
// can move an offset back, so a message counts only when all groups passed it some time ago.

package archive

import (
	"sync"
	"time"
)

const (
	// sampleInterval is the least time for which a consumed message still counts as unconsumed.
	sampleInterval = 15 * time.Minute
	// startMargin replaces the sample from before the start. It is the default of popInflightMessageThreshold.
	startMargin = 10_000
)

type consumerProgress struct {
	mu           sync.Mutex
	at           time.Time
	older, newer map[string]map[int32]int64
	margin       int64 // below older
}

func (p *consumerProgress) sample(now time.Time, log Log, consumed func(topic string) map[int32]int64) {
	if p.newer != nil && now.Sub(p.at) < sampleInterval {
		return
	}
	offsets := map[string]map[int32]int64{}
	for _, topic := range log.Topics() {
		offsets[topic] = consumed(topic)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.older, p.margin = p.newer, 0; p.older == nil {
		p.older, p.margin = offsets, startMargin
	}
	p.newer, p.at = offsets, now
}

// lowest returns the first unconsumed offset of each queue of a topic, given the current offsets.
func (p *consumerProgress) lowest(topic string, current map[int32]int64) func(queueID int32) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	older, newer, margin := p.older[topic], p.newer[topic], p.margin
	return func(id int32) int64 { return min(older[id]-margin, newer[id], current[id]) }
}
