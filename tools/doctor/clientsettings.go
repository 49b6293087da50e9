// SPDX-License-Identifier: Apache-2.0

// clientsettings.go: settings of clients that have no effect, or decide which consumer gets a message, and when.

package doctor

import (
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

func tracesLost(s *Snapshot) *Finding {
	if !s.inspected.tracing {
		return nil
	}
	f := note(i18n.T("clients record message traces, but none is stored here"), i18n.T("RMQ_SYS_TRACE_TOPIC does not exist."),
		i18n.T("Set traceOn=true and, unless clients use another trace topic, traceTopicEnable=true."))
	f.Subject = message.TraceTopic
	if untraced := namesWhere(s.AllServing(), func(b *Broker) (string, bool) { return b.Name, b.Config["traceOn"] == "false" }); untraced != nil {
		f.Evidence = i18n.T("{1} has traceOn=false.", untraced)
	} else if s.topics[message.TraceTopic] != nil {
		return nil
	}
	return f
}

func retriesOverridden(s *Snapshot, g *Group) *Finding {
	usual, set := int64(defaultSettings.RetryMaxTimes), int64(s.settingsOf(g).RetryMaxTimes)
	for _, m := range s.reportsOf(g).members {
		if own := string(m.Properties["maxReconsumeTimes"]); own != "" && set != usual && m.number("maxReconsumeTimes", usual) != set && len(m.MQTable) > 0 {
			return observation(i18n.T("a consumer overrides the group's retryMaxTimes={1}", set), i18n.T("{1} has {2}={3}.", m.id, "maxReconsumeTimes", own),
				i18n.T("Set maxReconsumeTimes in the consumer.")).noteIf(g.failures.Failed == 0)
		}
	}
	return nil
}

func batchesConsumed(s *Snapshot, g *Group) *Finding {
	const key = "consumeMessageBatchMaxSize"
	for _, m := range s.reportsOf(g).members {
		if size := m.number(key, 1); size > 1 {
			return note(i18n.T("one result acknowledges a whole batch"), i18n.T("{1} has {2}={3}.", m.id, key, size),
				i18n.T("Process every message of a batch. pullBatchSize and maxTransferCountOnMessageInMemory limit its size."))
		}
	}
	return nil
}

func pullsPaused(s *Snapshot, g *Group) *Finding {
	for _, m := range s.reportsOf(g).members {
		if ms := m.number("pullInterval", 0); millis(ms) >= time.Second {
			return note(i18n.T("a consumer pauses for {1} after each pull", millis(ms)), i18n.T("{1} has {2}={3}.", m.id, "pullInterval", ms),
				i18n.T("Lower it if messages arrive too late."))
		}
	}
	return nil
}

func broadcastCopies(_ *Snapshot, g *Group) *Finding {
	if !g.storesOwnOffsets() || g.Consumers() < 2 {
		return nil
	}
	return note(i18n.T("each of its {1} consumers receives every message", g.Consumers()), i18n.T("The group uses BROADCASTING."),
		i18n.T("To process each message once, use CLUSTERING."))
}

func topicShared(s *Snapshot, t *Topic) *Finding {
	names := namesWhere(t.Readers, func(r *Reading) (string, bool) {
		return r.Group.Name, r.Group.reads(t.Name) && s.RouteTo(r.Group) == ""
	})
	if len(names) < 2 || t.System {
		return nil
	}
	return note(i18n.T("several groups each get its messages"), i18n.T("Connected groups: {1}.", names),
		i18n.T("Give consumers that should share the work the same group name."))
}

func applicationsMixed(s *Snapshot, g *Group) *Finding {
	var evidence i18n.Phrase
	if a, b := s.reportsOf(g).twoWith(func(m *member) string { return m.listener }); a != nil {
		evidence = i18n.T("{1} uses {2}, but {3} uses {4}.", a.id, a.listener, b.id, b.listener)
	}
	for i := range g.Consumers() {
		if a, b := g.Online.ConnectionSet[0], g.Online.ConnectionSet[i]; a.ClientID != b.ClientID && (a.Language != b.Language || a.Version != b.Version) {
			evidence = i18n.T("{1} and {2} differ in language or version.", a.ClientID, b.ClientID)
		}
	}
	if evidence.IsZero() || g.Broadcasts() {
		return nil
	}
	return note(i18n.T("consumers with different code share its messages"), evidence, i18n.T("Give each application its own group."))
}

// queueCounts returns the number of queues that each member holds, or nil unless several members all report theirs.
func (s *Snapshot) queueCounts(g *Group) map[string]int64 {
	reports := s.reportsOf(g)
	if len(reports.members) < 2 || !reports.complete || g.Broadcasts() {
		return nil
	}
	counts := map[string]int64{}
	for _, m := range reports.members {
		counts[m.id] = int64(len(where(adminclient.SortQueues(m.MQTable), func(mq protocol.MessageQueue) bool { return !message.IsRetryTopic(mq.Topic) })))
	}
	return counts
}

func (s *Snapshot) describeShares(g *Group) i18n.Phrase {
	if counts := s.queueCounts(g); counts != nil {
		return i18n.T("The consumers and their queues: {1}.", ranked(counts))
	}
	return i18n.T("Consumers: {1}.", namesWhere(slices.Compact(g.clientIDs()), func(id string) (string, bool) { return id, true }))
}

func consumersIdle(s *Snapshot, g *Group) *Finding {
	if s.hasIdleConsumers(g) {
		return note(i18n.T("has more consumers than queues, so some get no messages"), s.describeShares(g), i18n.T("Add queues with updateTopic --keep -r and -w."))
	}
	held := slices.Collect(maps.Values(s.queueCounts(g)))
	if held == nil || slices.Max(held) <= slices.Min(held)+1 || 2*slices.Max(held) < 3*slices.Min(held) {
		return nil
	}
	return note(i18n.T("its queues are assigned unevenly"), s.describeShares(g), i18n.T("Check the allocation strategy, which divides each topic separately."))
}

// queuesEmpty names the consumers whose queues of a topic have received nothing, while the others have.
func queuesEmpty(s *Snapshot, r reader) *Finding {
	var most int64
	idle := namesWhere(s.reportsOf(r.group).members, func(m *member) (string, bool) {
		var queues, messages int64
		for mq := range m.MQTable {
			if n, counted := r.counts[mq]; counted {
				queues, messages = queues+1, messages+n
			}
		}
		most = max(most, messages)
		return m.id, queues > 0 && messages == 0
	})
	if idle == nil || !isUneven(0, most) {
		return nil
	}
	return note(i18n.T("some consumers get no messages of {1}", r.Name), i18n.T("Producers send nothing to their queues: {1}.", idle),
		i18n.T("Check how the producers select queues."))
}

// startIgnored explains why new consumers get earlier messages. A pull consumer's heartbeat lacks its setting.
func startIgnored(s *Snapshot, r reader) *Finding {
	g := r.group
	connected, from := millis(g.seen.ConnectedMs), g.Online.ConsumeFromWhere
	earlier := where(r.messages, func(m *sampled) bool { return s.At.Sub(time.UnixMilli(m.StoreTimestampMs)) > connected+maxClockSkew })
	skipped := slices.ContainsFunc(s.DiscardsOf(g), func(d Discards) bool { return d.Cause == diagnostics.CauseStartOffset })
	hasSetting := from != "" && !g.Broadcasts() && slices.ContainsFunc(s.reportsOf(g).members, (*member).Pushes)
	if connected == 0 || connected > lookBack || len(earlier) < minSampled || skipped || !hasSetting {
		return nil
	}
	evidence := i18n.T("A group with offsets continues from them.")
	if g.seen.Left.ClientID == "" && from != protocol.ConsumeFromFirstOffset {
		evidence = join(evidence, i18n.T("A new group starts at its creation, or at offset 0 while a queue's first message is recent."))
	}
	return note(i18n.T("its consumers connected with {1} when {2} already had messages", from, r.Name), evidence,
		i18n.T("To start elsewhere, use resetOffsetByTime."))
}
