// SPDX-License-Identifier: Apache-2.0

// notify.go: NOTIFY_CONSUMER_IDS_CHANGED(40) makes the members of a group rebalance after its members or subscriptions
// have changed. Java: DefaultConsumerIdsChangeListener.

package clients

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/notify"
	"rocketd/protocol"
)

// After each round, the sender pauses in proportion to the number of notifications sent.
const (
	pausePerNotification = 50 * time.Microsecond
	maxPause             = 100 * time.Millisecond
)

// Notify sends rebalance notifications. It merges the changes of a group that occur during a round or the pause after
// it; otherwise a thousand members joining one by one would cause half a million messages.
type Notify struct {
	consumers *Consumers
	clock     clockwork.Clock
	wake      notify.Signal

	mu      sync.Mutex
	pending map[string]bool
}

// NewNotify returns a Notify that sends nothing until Run.
func NewNotify(consumers *Consumers, clock clockwork.Clock) *Notify {
	return &Notify{consumers: consumers, clock: clock, wake: notify.NewSignal(), pending: map[string]bool{}}
}

// NotifyChanged schedules a notification to every member of the group.
func (n *Notify) NotifyChanged(group string) {
	n.mu.Lock()
	n.pending[group] = true
	n.mu.Unlock()
	n.wake.Notify()
}

// Run sends notifications until ctx ends.
func (n *Notify) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.wake:
		}
		n.mu.Lock()
		groups := slices.Sorted(maps.Keys(n.pending))
		clear(n.pending)
		n.mu.Unlock()
		sent := 0
		for _, group := range groups {
			sent += n.send(group)
		}
		select {
		case <-ctx.Done():
		case <-n.clock.After(min(time.Duration(sent)*pausePerNotification, maxPause)):
		}
	}
}

// send notifies each member of a group. It ignores errors: a broken connection is closed elsewhere, which notifies the
// group again.
func (n *Notify) send(group string) (sent int) {
	g, ok := n.consumers.Group(group)
	if !ok {
		return 0
	}
	req := protocol.NewRequest(protocol.NotifyConsumerIDsChanged, &protocol.NotifyConsumerIDsChangedHeader{ConsumerGroup: group})
	req.Flag |= protocol.FlagOneway
	g.mu.RLock()
	// Copy the members directly: g.Channels would also sort them.
	members := slices.AppendSeq(make([]Client, 0, len(g.members)), maps.Values(g.members))
	g.mu.RUnlock()
	for _, c := range members {
		_ = c.Peer.Oneway(req)
	}
	return len(members)
}
