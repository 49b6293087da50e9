// SPDX-License-Identifier: Apache-2.0

// pulled.go: subscriptions that are known only from pull requests. Pull consumers do not list them in heartbeats, and
// some send no heartbeats at all, but admin tools must see them. Java: ConsumerManager.compensateSubscribeData.

package clients

import (
	"sync"
	"sync/atomic"

	"rocketd/protocol"
)

// pulls holds the subscription of the last pull, by group and topic.
type pulls struct {
	mu   sync.RWMutex
	last map[groupTopic]*pulled
}

type pulled struct {
	subscription atomic.Pointer[protocol.SubscriptionData]
	atMs         atomic.Int64
}

// Pulled records the subscription that a pull request carried. sub must not be modified afterwards.
func (t *Consumers) Pulled(group, topic string, sub *protocol.SubscriptionData, atMs int64) {
	key := groupTopic{group, topic}
	t.pulls.mu.RLock()
	p := t.pulls.last[key]
	t.pulls.mu.RUnlock()
	if p == nil {
		t.pulls.mu.Lock()
		if p = t.pulls.last[key]; p == nil {
			p = new(pulled)
			t.pulls.last[key] = p
		}
		t.pulls.mu.Unlock()
	}
	p.subscription.Store(sub)
	p.atMs.Store(atMs)
}

// PulledSince returns, by group, the topics whose last pull with a subscription was at or after sinceMs.
func (t *Consumers) PulledSince(sinceMs int64) map[string][]string {
	topics := map[string][]string{}
	t.pulls.mu.RLock()
	defer t.pulls.mu.RUnlock()
	for key, p := range t.pulls.last {
		if p.atMs.Load() >= sinceMs {
			topics[key.group] = append(topics[key.group], key.topic)
		}
	}
	return topics
}

// ForgetPulls expires the subscriptions whose last pull is older than beforeMs.
func (t *Consumers) ForgetPulls(beforeMs int64) {
	t.pulls.mu.Lock()
	defer t.pulls.mu.Unlock()
	for key, p := range t.pulls.last {
		if p.atMs.Load() < beforeMs {
			delete(t.pulls.last, key)
		}
	}
}

// Subscription returns a group's subscription to a topic, from heartbeats or else from pulls. The result must not be
// modified.
func (t *Consumers) Subscription(group, topic string) (*protocol.SubscriptionData, bool) {
	if g, ok := t.Group(group); ok {
		if sub, ok := g.Subscription(topic); ok {
			return sub, true
		}
	}
	t.pulls.mu.RLock()
	p := t.pulls.last[groupTopic{group, topic}]
	t.pulls.mu.RUnlock()
	if p == nil || p.subscription.Load() == nil {
		return nil, false
	}
	sub := *p.subscription.Load()
	sub.Topic, sub.SubVersion = topic, p.atMs.Load()
	return &sub, true
}
