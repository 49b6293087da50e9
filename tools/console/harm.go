// SPDX-License-Identifier: Apache-2.0

// harm.go: counts, for a preview, the messages that a change of settings would expire or strand.

package console

import (
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// harm is a number of messages on one Broker.
type harm struct {
	messages   int64
	unconsumed int64 // the part of messages that a consumer group still needs
	partial    bool  // a query failed or time ran out, so there may be more
}

// firstUnconsumed returns the lowest offset in [from, end] that a consumer group has not passed.
func (rq *request) firstUnconsumed(mq protocol.MessageQueue, from, end int64) int64 {
	lowest := end
	if message.IsDLQTopic(mq.Topic) {
		return from
	}
	if t := rq.cluster.Topic(mq.Topic); t != nil {
		for _, r := range t.Readers {
			if q := r.Group.Behind[mq]; q != nil {
				lowest = min(lowest, q.Offset)
			}
		}
	}
	return max(lowest, from)
}

// countExpiring adds the messages of a topic that are older than the retention r.
func (rq *request) countExpiring(h *harm, b *doctor.Broker, topic string, r retention) {
	if !rq.planning.inTime() {
		h.partial = true
		return
	}
	stats, err := rq.TopicStatsAt(b.Addr, topic)
	if rq.failed(b.Name, err) {
		h.partial = true
		return
	}
	now := rq.Clock.Now()
	for _, mq := range adminclient.SortQueues(stats.OffsetTable) {
		q := stats.OffsetTable[mq]
		firstKept := func(hours float64) int64 {
			switch ms := cutoffMs(now, hours); {
			case ms == 0 || q.MinOffset >= q.MaxOffset:
			case q.LastUpdateTimestampMs > 0 && q.LastUpdateTimestampMs < ms:
				return q.MaxOffset
			case !rq.planning.inTime():
				h.partial = true
			default:
				offset, _, err := rq.Span(b.Addr, mq, ms, 0)
				h.partial = rq.failed(b.Name, err) || h.partial
				return min(max(offset, q.MinOffset), q.MaxOffset)
			}
			return q.MinOffset
		}
		needed := rq.firstUnconsumed(mq, q.MinOffset, q.MaxOffset)
		kept := min(firstKept(r.consumed), needed)
		if kept == needed && needed < q.MaxOffset {
			kept = max(kept, firstKept(r.unconsumed))
		}
		h.messages, h.unconsumed = h.messages+kept-q.MinOffset, h.unconsumed+max(kept-needed, 0)
	}
}

// countStored returns the messages in the queues from firstID up to, but excluding, endID.
func (rq *request) countStored(b *doctor.Broker, topic string, firstID, endID int32) (h harm) {
	for id := firstID; id < endID && !h.partial; id++ {
		mq := protocol.MessageQueue{Topic: topic, BrokerName: b.Name, QueueID: id}
		from, end, err := rq.Span(b.Addr, mq, 0, 0) // a 4.x Broker's topic statistics lack the queues that are no longer written
		if h.partial = rq.failed(b.Name, err) || !rq.planning.inTime(); !h.partial {
			h.messages, h.unconsumed = h.messages+end-from, h.unconsumed+end-rq.firstUnconsumed(mq, from, end)
		}
	}
	return h
}

// showHarm adds a row to the preview's table of affected messages. The confirmation affects no more than it shows.
func (rq *request) showHarm(p *plan, b *doctor.Broker, effect i18n.Phrase, h harm) {
	title := i18n.T("Affected messages")
	at := slices.IndexFunc(p.Sections, func(s section) bool { return i18n.English.Text(s.Title) == i18n.English.Text(title) })
	if at < 0 {
		at = len(p.Sections)
		p.add(section{Title: title, Columns: []column{
			textColumn(i18n.T("Broker")), textColumn(i18n.T("Effect")), numberColumn(i18n.T("Messages")), numberColumn(i18n.T("Not yet consumed")),
		}})
	}
	key := b.Addr + "/" + i18n.English.Text(effect)
	partial := pinned(rq, key+"/partial", h.partial)
	if h.partial && !partial {
		rq.exceedPreview()
	}
	count := func(name string, n int64, level doctor.Level) cell {
		c := text(rq.atMost(key+name, n))
		if c.Text != int64(0) {
			c.Level, p.destructive = level, p.destructive || level == doctor.Critical
		}
		if partial {
			c.Text = i18n.T("at least {1}", c.Text)
		}
		return c
	}
	p.Sections[at].add(text(brokerLabel(b)), text(effect), count("/all", h.messages, doctor.Warning), count("/unconsumed", h.unconsumed, doctor.Critical))
}

// previewTopicHarm counts the messages that a topic's new settings expire or make unreadable on one Broker.
func (rq *request) previewTopicHarm(p *plan, b *doctor.Broker, old, next *protocol.TopicConfig) {
	if was, now := retentionOn(b, old.Attributes), retentionOn(b, next.Attributes); now.shorterThan(was) {
		var h harm
		rq.countExpiring(&h, b, old.TopicName, now)
		rq.showExpiring(p, b, was, now, h)
	}
	readable := func(cfg *protocol.TopicConfig) int32 {
		if cfg.Perm&protocol.PermRead == 0 {
			return 0
		}
		return cfg.ReadQueueNums
	}
	if first, end := readable(next), readable(old); first < end {
		rq.showHarm(p, b, i18n.T("stranded: queues {1} to {2} are no longer read", first, end-1), rq.countStored(b, old.TopicName, first, end))
	}
}

func (rq *request) showExpiring(p *plan, b *doctor.Broker, was, now retention, h harm) {
	if now.unconsumed < was.unconsumed {
		p.notice(doctor.Warning, i18n.T("From now on, consumer groups can miss the messages that they have not consumed within {1}.", hoursText(now.unconsumed)))
	} else {
		p.notice(doctor.Warning, i18n.T("From now on, consumed messages can be replayed for only {1}.", hoursText(now.consumed)))
	}
	rq.showHarm(p, b, i18n.T("expired: older than the new retention"), h)
}

// previewGroupHarm counts the retries that a group no longer reads once it is ordered, on Apache RocketMQ and rocketd 0.3.
func (rq *request) previewGroupHarm(p *plan, b *doctor.Broker, old, next *protocol.GroupConfig) {
	g := rq.cluster.Group(old.GroupName)
	readsRetries := rocketdVersion(b) != "" && !strings.HasPrefix(rocketdVersion(b), "0.3.")
	if g == nil || readsRetries || old.ConsumeMessageOrderly || !next.ConsumeMessageOrderly {
		return
	}
	p.notice(doctor.Warning, i18n.T("An ordered group does not read its POP retry topic. Switch only when no messages are in flight or waiting for a retry."))
	var waiting int64
	for mq, q := range g.Behind {
		if mq.BrokerName == b.Name && message.IsRetryTopic(mq.Topic) && mq.Topic != message.RetryTopic(g.Name) {
			waiting += q.Lag
		}
	}
	rq.showHarm(p, b, i18n.T("stranded: waiting for a POP retry"), harm{messages: waiting, unconsumed: waiting})
}
