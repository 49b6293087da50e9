// SPDX-License-Identifier: Apache-2.0

// consumers.go: findings about the members of a group that need no stalled queue: settings that do not fit together,
// constant rebalancing, late acknowledgements and stalled broadcasting consumers.

package doctor

import (
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// minStreak is how many short memberships or late acknowledgements are reported.
const minStreak = 3

func modelsDiffer(_ *Snapshot, g *Group) *Finding {
	broadcaster, clusterer := g.seen.Broadcaster, g.seen.Clusterer
	if a, b := g.reported.twoWith(func(m *member) string { return string(m.Properties["messageModel"]) }); broadcaster == "" && a != nil {
		if broadcaster, clusterer = a.id, b.id; b.Properties["messageModel"] == protocol.Broadcasting {
			broadcaster, clusterer = b.id, a.id
		}
	}
	if broadcaster == "" {
		return nil
	}
	return &Finding{
		Level: Critical, What: i18n.T("consumers mix clustering and broadcasting, so the clustering ones miss queues"),
		Evidence: i18n.T("{1} uses broadcasting, but {2} clustering.", broadcaster, clusterer),
		Remedy:   i18n.T("Use the same message model in all consumers, or a separate group for each."), Command: i18n.Command("consumerStatus", "-g", g.Name),
	}
}

func listenersDiffer(_ *Snapshot, g *Group) *Finding {
	orderly, concurrent := g.reported.twoWith(func(m *member) string { return string(m.Properties["PROP_CONSUMEORDERLY"]) })
	if orderly == nil || g.Broadcasts() {
		return nil
	}
	if concurrent.Ordered() {
		orderly, concurrent = concurrent, orderly
	}
	return &Finding{
		Level: Warning, What: i18n.T("consumers mix orderly and concurrent listeners, so some queues are consumed out of order"),
		Evidence: i18n.T("{1} has an orderly listener, but {2} a concurrent one.", orderly.id, concurrent.id),
		Remedy:   i18n.T("Use the same kind of listener in all consumers."), Command: i18n.Command("consumerStatus", "-g", g.Name),
	}
}

// allocationDiffers reports members that hold the same queue or use different strategies, even before messages wait.
func allocationDiffers(s *Snapshot, g *Group) *Finding {
	mq, shared := g.reported.sharedQueue()
	a, b := g.reported.twoWith((*member).strategy)
	if !shared && a == nil || g.Broadcasts() || modelsDiffer(s, g) != nil || sameClientID(s, g) != nil {
		return nil
	}
	f := &Finding{Level: Warning, Remedy: sameAllocation(), Command: i18n.Command("consumerStatus", "-g", g.Name)}
	if shared {
		f.What, f.Evidence = i18n.T("two consumers hold queue {1}/{2} of {3}, so both get its messages", mq.BrokerName, mq.QueueID, mq.Topic), g.reported.allocation(mq.Topic)
	} else {
		f.What, f.Evidence = i18n.T("consumers use different allocation strategies"), i18n.T("{1} uses {2}, but {3} uses {4}.",
			a.id, a.strategy(), b.id, b.strategy())
	}
	return f
}

// ongoing reports whether events have repeated for a while, and still do.
func (s *Snapshot) ongoing(events diagnostics.Streak) bool {
	return events.Count >= minStreak && millis(events.FirstMs-events.LastMs) >= s.limits.FailureDuration && millis(events.LastMs) <= s.limits.FailureWindow+millis(events.TookMs)
}

func rebalancing(s *Snapshot, g *Group) *Finding {
	flaps := g.seen.Flaps
	if flaps.Count < 2 || g.Broadcasts() {
		return nil
	}
	f := &Finding{
		Level: Warning, Since: s.ago(flaps.FirstMs), What: i18n.T("consumers keep joining and leaving, so the group rebalances and repeats messages"),
		Evidence: i18n.T("In {1}, {2} consumers left soon after they had joined; the last one, {3}, after {4}.", millis(flaps.FirstMs), flaps.Count, flaps.Name, millis(flaps.TookMs)),
		Remedy:   i18n.T("Check whether a consumer crashes, loses its connection, or is created for each request."), Command: i18n.Command("consumerConnection", "-g", g.Name),
	}
	return f.noteIf(!s.ongoing(flaps))
}

func acksLate(s *Snapshot, g *Group) *Finding {
	late := g.seen.LateAcks
	if late.Count == 0 {
		return nil
	}
	f := &Finding{
		Level: Warning, Since: s.ago(late.FirstMs), What: i18n.T("processing takes longer than the invisible time, so messages are redelivered"),
		Evidence: i18n.T("{1} acknowledgements came too late; the last one, in {2}, {3} after the delivery.", late.Count, late.Name, millis(late.TookMs)),
		Remedy:   raiseInvisibleTime(), Command: i18n.Command("consumerProgress", "-g", g.Name),
	}
	if !s.ongoing(late) {
		f.Level = OK
	}
	return f
}

func raiseInvisibleTime() i18n.Phrase {
	return i18n.T("Raise the invisible time, extend it while processing, or receive fewer messages at a time.")
}

// broadcastStalled reports a broadcasting consumer that has stopped pulling, or whose listener finishes nothing.
func broadcastStalled(s *Snapshot, g *Group) *Finding {
	if !g.Broadcasts() {
		return nil
	}
	if len(g.Clients) > 0 {
		return clientsStalled(g)
	}
	f := &Finding{
		Level: Warning, cause: "broadcast", What: i18n.T("a broadcasting consumer is stalled"), Remedy: checkThreads(),
		Command: i18n.Command("consumerStatus", "-g", g.Name, "-s"),
	}
	for _, m := range g.reported.members {
		if mq, stuck := m.stuckQueue(s.limits); stuck {
			f.Evidence = i18n.T("In {1}, queue {2}/{3}: {4}", mq.Topic, mq.BrokerName, mq.QueueID, m.cache(m.MQTable[mq], &Queue{}))
			return f
		}
	}
	for _, mq := range adminclient.SortQueues(g.seen.queues) {
		if p := g.seen.queues[mq]; millis(min(p.AgeMs, p.StillMs)) >= s.limits.MessageAge {
			f.Evidence = i18n.T("In {1}, queue {2}/{3}, the message at offset {4} has waited for {5}.", mq.Topic, mq.BrokerName, mq.QueueID, p.Next, millis(p.AgeMs))
			f.Remedy = i18n.T("A consumer does not pull it. Check whether one is suspended, or its listener hangs.")
			return f
		}
	}
	return nil
}

// stuckQueue returns a queue of which a member holds several messages, and has finished none for MessageAge.
func (m *member) stuckQueue(limits Thresholds) (protocol.MessageQueue, bool) {
	for _, mq := range adminclient.SortQueues(m.MQTable) {
		if held := m.MQTable[mq]; held.CachedMsgCount+held.TransactionMsgCount > 1 && m.idle(held) >= limits.MessageAge && m.StatusTable[mq.Topic].ConsumeOKTPS == 0 {
			return mq, true
		}
	}
	return protocol.MessageQueue{}, false
}

// hasIdleConsumers reports whether some members get no queue, because the group has more members than any topic has queues.
func (s *Snapshot) hasIdleConsumers(g *Group) bool {
	if g.Consumers() < 2 || g.Broadcasts() || !g.reported.listsQueues || g.reported.differ != nil {
		return false
	}
	for topic := range g.Online.SubscriptionTable {
		queues := 0
		for _, p := range s.Parts(topic) {
			queues += int(p.Queues)
		}
		if queues >= g.Consumers() && !message.IsRetryTopic(topic) {
			return false
		}
	}
	return true
}
