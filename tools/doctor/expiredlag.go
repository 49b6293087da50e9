// SPDX-License-Identifier: Apache-2.0

// expiredlag.go: messages that retention has deleted are no lag, although a stopped group's offset is still before them.

package doctor

import (
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// dropExpiredLag queries only the topics in which a Broker has recorded that a group's messages expired.
func (l *collector) dropExpiredLag() {
	type place struct {
		broker *Broker
		topic  string
	}
	expired := map[*Group][]place{}
	var groups []*Group
	for _, b := range l.AllServing() {
		if b.Err != nil || b.report == nil {
			continue
		}
		for _, d := range b.report.Discards {
			if g := l.groups[d.Group]; d.Cause == diagnostics.CauseExpired && g != nil && g.Lag > 0 {
				if expired[g] == nil {
					groups = append(groups, g)
				}
				expired[g] = append(expired[g], place{b, d.Topic})
			}
		}
	}
	adminclient.Each(groups, func(_ int, g *Group) {
		for _, p := range expired[g] {
			if stats, err := l.TopicStatsAt(p.broker.Addr, p.topic); err == nil { // otherwise the lag stays as the Broker has reported it
				for mq, offsets := range stats.OffsetTable {
					g.expireBefore(mq, offsets.MinOffset)
				}
			}
		}
	})
}

func (g *Group) expireBefore(mq protocol.MessageQueue, minOffset int64) {
	q := g.Behind[mq]
	if q == nil || q.Offset >= minOffset {
		return
	}
	if g.ExpiredBefore == nil {
		g.ExpiredBefore = map[protocol.MessageQueue]int64{}
	}
	n, r := min(minOffset-q.Offset, q.Lag), g.reading(mq.Topic)
	g.ExpiredBefore[mq], g.Lag, r.Lag, q.Lag = minOffset, g.Lag-n, r.Lag-n, q.Lag-n
	if q.Lag == 0 {
		delete(g.Behind, mq)
	}
}
