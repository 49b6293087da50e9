// SPDX-License-Identifier: Apache-2.0

// colddata.go: cold-data flow control, which limits the bytes of old messages that a consumer group pulls.
// UPDATE_COLD_DATA_FLOW_CTR_CONFIG(2001), REMOVE_COLD_DATA_FLOW_CTR_CONFIG(2002), GET_COLD_DATA_FLOW_CTR_INFO(2003).
// Java: ColdDataCgCtrService. Deviations: the ledger entry code-cold-data.

package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	coldPeriodMs      = 5000   // the thresholds apply to each such period
	coldIdleMs        = 60_000 // a group is forgotten so long after its last cold read
	maxColdThresholds = 10_000

	coldReason = "This consumer group is reading cold data. It has been flow control" // Java's text
)

// ColdRules holds the configuration of ColdData.
type ColdRules struct {
	GroupBytes, TotalBytes int64
	Adaptive               bool // GroupBytes does not apply
}

type coldQueue struct {
	topic string
	id    int32
}

type coldGroup struct {
	Bytes      int64 `json:"coldAcc"` // in this period
	CreatedMs  int64 `json:"createTimeMills"`
	LastReadMs int64 `json:"lastColdReadTimeMills"`

	queues map[coldQueue]bool // whose last pull was cold
}

// ColdData counts cold reads and says which pulls must wait. As in Java, the groups' thresholds last until a restart.
type ColdData struct {
	deps *Deps

	mu         sync.Mutex
	rules      ColdRules
	thresholds map[string]int64
	groups     map[string]*coldGroup
	period     int64
	totalBytes int64
}

// Set applies a new configuration.
func (d *ColdData) Set(rules ColdRules) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rules = rules
}

// Inherit copies the groups' thresholds from the Broker of the previous epoch.
func (d *ColdData) Inherit(previous *ColdData) {
	previous.mu.Lock()
	thresholds := maps.Clone(previous.thresholds)
	previous.mu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.thresholds = thresholds
}

// advance starts a new period if one is due, and returns the time. The caller holds mu.
func (d *ColdData) advance() (nowMs int64) {
	nowMs = d.deps.Clock.Now().UnixMilli()
	if period := nowMs / coldPeriodMs; period != d.period {
		d.period, d.totalBytes = period, 0
		for name, g := range d.groups {
			if g.Bytes = 0; nowMs-g.LastReadMs >= coldIdleMs {
				delete(d.groups, name)
			}
		}
	}
	return nowMs
}

// Pulled records a pull that has returned messages.
func (d *ColdData) Pulled(h *protocol.PullHeader, bytes int, cold bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	nowMs := d.advance()
	g := d.groups[h.ConsumerGroup]
	if !cold || message.IsSystemGroup(h.ConsumerGroup) {
		if g != nil {
			delete(g.queues, coldQueue{h.Topic, h.QueueID})
		}
		return
	}
	if g == nil {
		g = &coldGroup{CreatedMs: nowMs, queues: map[coldQueue]bool{}}
		d.groups[strings.Clone(h.ConsumerGroup)] = g
	}
	g.queues[coldQueue{strings.Clone(h.Topic), h.QueueID}], g.LastReadMs = true, nowMs
	g.Bytes += int64(bytes)
	d.totalBytes += int64(bytes)
}

// Throttle returns how long to delay a pull, which then gets no messages, and why.
func (d *ColdData) Throttle(h *protocol.PullHeader, pollMs int64) (wait time.Duration, reason string) {
	if wait = min(d.untilAdmitted(h), maxThrottleOf(pollMs)); wait == 0 {
		return 0, ""
	}
	d.deps.Throttled(h.ConsumerGroup, h.Topic, coldReason+" (coldDataFlowControlEnable)")
	return wait, coldReason
}

func (d *ColdData) untilAdmitted(h *protocol.PullHeader) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	nowMs := d.advance()
	g := d.groups[h.ConsumerGroup]
	if g == nil || !g.queues[coldQueue{h.Topic, h.QueueID}] {
		return 0
	}
	threshold, own := d.thresholds[h.ConsumerGroup]
	switch {
	case own:
	case d.rules.Adaptive:
		threshold = d.rules.TotalBytes
	default:
		threshold = d.rules.GroupBytes
	}
	if g.Bytes < threshold && d.totalBytes < d.rules.TotalBytes {
		return 0
	}
	return time.Duration(coldPeriodMs-nowMs%coldPeriodMs) * time.Millisecond
}

// Update sets the thresholds in the body, which has lines of GROUP=BYTES. It sets all or none.
func (d *ColdData) Update(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	properties, err := compat.ParseProperties(c.Request().Body)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "string2Properties error")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	next := maps.Clone(d.thresholds)
	for _, p := range properties {
		bytes, err := strconv.ParseInt(p.Value, 10, 64)
		if err != nil || len(p.Key) > 255 {
			return nil, protocol.Errorf(protocol.InvalidParameter, "%.255s=%.30s is not a consumer group with a number of bytes", p.Key, p.Value)
		}
		if next[strings.Clone(p.Key)] = bytes; len(next) > maxColdThresholds {
			return nil, protocol.Errorf(protocol.InvalidParameter, "at most %d consumer groups can have a cold read threshold", maxColdThresholds)
		}
	}
	d.thresholds = next
	return nil, nil
}

// Remove deletes the threshold of the group in the body.
func (d *ColdData) Remove(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.thresholds, string(c.Request().Body))
	return nil, nil
}

// Info responds with the thresholds and the cold reads of this period.
func (d *ColdData) Info(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.advance()
	groups, groupsErr := fastjson.Marshal(d.groups)
	thresholds, thresholdsErr := fastjson.Marshal(d.thresholds)
	// Java's mqadmin prints the members in the order of the response, and Marshal would sort them.
	c.SetBody(fmt.Appendf(nil, `{"runtimeTable":%s,"configTable":%s,"cgColdReadThreshold":%d,"globalColdReadThreshold":%d,"globalAcc":%d}`,
		groups, thresholds, d.rules.GroupBytes, d.rules.TotalBytes, d.totalBytes))
	return nil, errors.Join(groupsErr, thresholdsErr)
}
