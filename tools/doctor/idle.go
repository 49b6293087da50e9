// SPDX-License-Identifier: Apache-2.0

// idle.go: topics that receive nothing, groups that have never consumed, and names that no Broker knows.

package doctor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol/message"
	"rocketd/tools/i18n"
	"rocketd/tools/resources"
)

// maxSilence is how long a topic may receive nothing before it counts as idle.
const maxSilence = time.Minute

// isStarved reports whether a topic has never received a message, although consumers have been connected for MessageAge.
func (s *Snapshot) isStarved(t *Topic) bool {
	waits := func(r *Reading) bool {
		return r.Group.Online != nil && !r.Group.Broadcasts() && millis(r.Group.seen.ConnectedMs) >= s.limits.MessageAge
	}
	mayHaveMessages := func(r *Reading) bool { return r.end > 0 || len(r.Group.Silent) > 0 || r.Group.ReadsLiteParent() }
	return !t.System && slices.ContainsFunc(t.Readers, waits) && !slices.ContainsFunc(t.Readers, mayHaveMessages) &&
		!slices.ContainsFunc(s.recentTransactions(), func(x diagnostics.Transactions) bool { return x.Topic == t.Name })
}

func (s *Snapshot) isIdle(topic string) bool {
	got, known := s.inspected.arrivals[topic]
	return known && s.At.Sub(time.UnixMilli(got.newestMs)) >= maxSilence
}

func topicIdle(s *Snapshot, t *Topic) *Finding {
	in := &s.inspected
	if (!s.isIdle(t.Name) && !s.isStarved(t)) || !in.delayed[t.Name].IsZero() {
		return nil
	}
	got, b := in.arrivals[t.Name], t.Parts[0].Broker
	since := i18n.T("{1} has received no message since {2}.", t.Name, time.UnixMilli(got.newestMs))
	if got.count == 0 {
		since = i18n.T("{1} has never received a message on this cluster, not counting half and delayed messages.", t.Name)
	} else if got.newestMs <= 0 {
		since = i18n.T("All messages of {1} have expired.", t.Name)
	}
	f := note(i18n.T("receives no messages"), since, i18n.T("If it should, check the producers' logs and their NameServer address."))
	remoting := namesWhere(slices.Sorted(maps.Keys(in.producers)), func(group string) (string, bool) { return group, s.topics[group] == nil })
	var producers i18n.Phrase
	switch vip, closed := b.explainVIP(); {
	case in.halfMessages[t.Name] > 0:
		producers = i18n.T("{1} half {1|message waits|messages wait} for a commit.", in.halfMessages[t.Name])
	case in.producers == nil:
		return f
	case in.producers[t.Name] && b.consume.types[t.Name] != "MIXED":
		producers = i18n.T("A gRPC producer is connected. It sends only what matches message.type={1}.", cmp.Or(b.consume.types[t.Name], "NORMAL"))
	case remoting == nil:
		producers = i18n.T("No remoting producer is connected.")
	case closed:
		producers, f.Remedy, f.isNote = vip.cause, vip.advice, got.count > 0
	default:
		producers = i18n.T("Producers of {1} are connected.", remoting)
	}
	f.Evidence = join(since, producers, s.similarNames(t.Name))
	return f
}

func messagesDelayed(s *Snapshot, t *Topic) *Finding {
	evidence, waiting := s.inspected.delayed[t.Name]
	if !waiting {
		return nil
	}
	return note(i18n.T("delayed messages are not due yet"), evidence, i18n.T("If that is too late, correct the delay."))
}

// groupUnused is an observation only if a consumer has tried to start.
func groupUnused(s *Snapshot, g *Group) *Finding {
	if g.Online != nil || g.Unasked || g.seen.Pulls || g.Readings != nil || resources.IsSystemGroup(g.Name) || s.RouteTo(g) != "" {
		return nil
	}
	what := i18n.T("has no consumer")
	if g.seen.leftAtStart() && millis(g.seen.Left.AgoMs) < lookBack {
		return observation(what, s.departure(g.seen.Left, g.seen.LeftCleanly), failsToStart)
	}
	return note(what, i18n.T("The group has no offsets."), i18n.T("If it should get messages, check its consumer's group name and NameServer address."))
}

// unknownName looks for traces of a group that no Broker has. A consumer contacts only the Brokers of its topics.
func unknownName(s *Snapshot) *Finding {
	name := s.inspected.name
	if _, known := s.About(name); known || name == "" {
		return nil
	}
	f := observation(i18n.T("no Broker knows this name"), s.similarNames(name), i18n.T("Correct the name, or create the group and its topic."))
	f.Subject = name
	isOwn := func(q diagnostics.Rejection) bool {
		return q.Topic == message.RetryTopic(name) && s.recent(rejection{Rejection: q})
	}
	if slices.ContainsFunc(s.noRetryRoute, isOwn) {
		f.Evidence = join(i18n.T("A consumer of {1} is running and queries the NameServer, but no Broker has registered it.", name), f.Evidence)
		for _, r := range s.otherRejections() {
			if (r.Group == name && r.Kind != diagnostics.RejectedQuery) || (r.Group == "" && r.Kind == diagnostics.RejectedHeartbeat) {
				cause, remedy, _ := r.explain()
				f.What, f.Evidence, f.Remedy = r.effect(cause), join(f.Evidence, r.evidence()), remedy
				return f
			}
		}
	}
	if missing := namesWhere(topicsMissing(s), func(other *Finding) (string, bool) { return other.Topic, true }); missing != nil {
		f.Evidence = join(f.Evidence, i18n.T("Clients request topics that do not exist: {1}.", missing))
	}
	if f.Evidence.IsZero() {
		return nil
	}
	return f
}

// similarNames is empty if no topic has nearly this name. For the name of a review it also searches the groups.
func (s *Snapshot) similarNames(name string) i18n.Phrase {
	similar := namesWhere(s.Topics, func(t *Topic) (string, bool) { return t.Name, !t.System && nearMiss(name, t.Name) })
	if name == s.inspected.name {
		similar = append(similar, namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, nearMiss(name, g.Name) })...)
	}
	if similar == nil {
		return i18n.Phrase{}
	}
	return i18n.T("These names differ from {1} only in namespace or spelling: {2}.", name, similar)
}
