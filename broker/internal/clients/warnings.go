// SPDX-License-Identifier: Apache-2.0

// warnings.go: detects misconfigured consumer groups: members with the same client id, or with inconsistent
// subscriptions. The Java Broker does not detect either.

package clients

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rocketd/protocol"
)

// how long subscriptions may differ, as in a rolling update
const mismatchGraceMs = int64(2 * time.Minute / time.Millisecond)

// Warning is a warning about a misconfigured consumer group, with the remedy.
type Warning struct{ Group, Text string }

// subscriptionMismatch tracks for how long a group's members have had different subscriptions.
type subscriptionMismatch struct {
	topic           string // a topic for which the members' subscriptions differ
	sinceMs, lastMs int64  // times of the first and the latest heartbeat that differed
}

// Warnings returns the current warnings, each at most once an hour.
func (t *Consumers) Warnings(nowMs int64) []Warning {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.warned.Forget(nowMs)
	var all []Warning
	for group, g := range t.groups {
		for kind, text := range g.warnings(nowMs) {
			if text != "" && t.warned.News(fmt.Sprint(kind, " ", group), nowMs) {
				all = append(all, Warning{group, text})
			}
		}
	}
	slices.SortFunc(all, func(a, b Warning) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Text, b.Text)) })
	return all
}

func (g *GroupInfo) warnings(nowMs int64) (texts [2]string) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if len(g.members) < 2 || g.consumeType == protocol.ConsumeActively {
		return texts
	}
	// A duplicate client id is harmless for broadcast consumers, which get all messages anyway.
	if a, b, found := g.duplicateClientID(); found && g.messageModel != protocol.Broadcasting {
		texts[0] = fmt.Sprintf("the consumers at %s and %s have the same client id, %s, so both get the same messages: give each an instanceName of its own",
			a.Peer.RemoteAddr(), b.Peer.RemoteAddr(), a.ClientID)
	}
	if d := &g.mismatch; d.topic != "" && nowMs-d.lastMs < mismatchGraceMs && d.lastMs-d.sinceMs >= mismatchGraceMs {
		texts[1] = fmt.Sprintf("the consumers of this group do not subscribe to the same topics and tags (see %s), so messages are missed: give consumers with different subscriptions separate groups", d.topic)
	}
	return texts
}

// duplicateClientID returns two members with the same client id. It ignores a client's stale connection, which has sent
// no heartbeat since the new one was opened.
func (g *GroupInfo) duplicateClientID() (older, newer Client, found bool) {
	latest := make(map[string]Client, len(g.members))
	for _, c := range g.members {
		if c.Relayed {
			continue
		}
		other, ok := latest[c.ClientID]
		if !ok || c.LastSeenMs > other.LastSeenMs {
			latest[c.ClientID] = c
		}
		if older, newer = other, c; !ok {
			continue
		} else if older.Peer.ID() > newer.Peer.ID() {
			older, newer = newer, older
		}
		if older.LastSeenMs > newer.SinceMs && !older.MovedTo(newer) && !newer.MovedTo(older) {
			return older, newer, true
		}
	}
	return older, newer, false
}

// record stores that a heartbeat's subscription to topic differs from the group's. An empty topic means no difference.
func (d *subscriptionMismatch) record(topic string, nowMs int64) {
	if topic == "" {
		return
	}
	if nowMs-d.lastMs > mismatchGraceMs {
		d.sinceMs = nowMs
	}
	d.topic, d.lastMs = topic, nowMs
}

// differingTopic returns a topic for which subs differ from the group's subscriptions, or "".
func (g *GroupInfo) differingTopic(subs map[string]*protocol.SubscriptionData) string {
	for topic, sub := range subs {
		if have := g.subscriptions[topic]; have == nil || !sameTags(have, sub) {
			return topic
		}
	}
	for topic := range g.subscriptions {
		if subs[topic] == nil {
			return topic
		}
	}
	return ""
}

// sameTags compares two expressions, ignoring the order of tags. It sorts them, because there can be a million.
func sameTags(a, b *protocol.SubscriptionData) bool {
	return a.SubString == b.SubString || len(a.TagsSet) > 0 && len(a.TagsSet) == len(b.TagsSet) &&
		slices.Equal(slices.Sorted(slices.Values(a.TagsSet)), slices.Sorted(slices.Values(b.TagsSet)))
}
