// SPDX-License-Identifier: Apache-2.0

// uncommitted.go: the lag of connected groups in topics for which a Broker has no offset of theirs. Brokers leave those
// topics out of their consume stats, so a group that has never been able to read would seem to have no lag.

package doctor

import (
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// maxUncommitted limits the queries of one snapshot. Further groups are listed as not checked.
const maxUncommitted = 256

// uncommitted is a subscription without an offset on a Broker.
type uncommitted struct {
	reading *Reading
	broker  *Broker
	stats   *protocol.ConsumeStats // nil if they could not be read
}

func (l *collector) findUncommitted() {
	var all []uncommitted
	for _, g := range l.Groups {
		if g.Online == nil || g.Broadcasts() {
			continue
		}
		for _, r := range g.Readings {
			t := l.topics[r.Topic]
			if _, subscribed := g.Online.SubscriptionTable[r.Topic]; !subscribed || t == nil || t.System {
				continue
			}
			for _, p := range t.Parts {
				if p.Broker.Err == nil && !l.committed[readingAt{r, p.Broker}] {
					all = append(all, uncommitted{reading: r, broker: p.Broker})
				}
			}
		}
	}
	adminclient.Each(all[:min(len(all), maxUncommitted)], func(i int, u uncommitted) {
		if stats, err := l.ConsumeStatsAt(u.broker.Addr, u.reading.Group.Name, u.reading.Topic); err == nil {
			all[i].stats = stats
		}
	})
	for _, u := range all {
		l.addUncommitted(u)
	}
}

// addUncommitted counts a queue's messages as lag if a setting blocks the group, or if a push consumer has never pulled
// from it. Otherwise only a rocketd Broker knows the lag: applications that pull may choose their queues, and store offsets elsewhere.
func (l *collector) addUncommitted(u uncommitted) {
	r, b, g := u.reading, u.broker, u.reading.Group
	if u.stats == nil {
		g.lagUnknown, r.end = true, r.end+1
		return
	}
	for mq, at := range u.stats.OffsetTable {
		lag := at.BrokerOffset - at.ConsumerOffset
		mq.BrokerName, r.end = b.Name, r.end+at.BrokerOffset
		if lag <= 0 {
			continue
		}
		if l.readGroupSettings(b); g.Behind[mq] != nil {
			continue
		}
		// Java Brokers do not report the pull offset reliably.
		neverPulled := b.report != nil && b.ID == adminclient.MasterID && at.PullOffset == 0 && g.Online.ConsumeType != protocol.ConsumeActively
		if neverPulled || l.blockingSetting(b, g.Name, mq) != nil {
			g.Lag, r.Lag, g.Behind[mq] = g.Lag+lag, r.Lag+lag, &Queue{Offset: at.ConsumerOffset, Lag: lag}
		} else if g.seen.queues[mq] == nil {
			g.lagUnknown = true
		}
	}
}
