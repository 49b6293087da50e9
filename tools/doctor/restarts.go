// SPDX-License-Identifier: Apache-2.0

// restarts.go: a Broker that has restarted without its store, and interruptions that have ended within the last 10 minutes.

package doctor

import (
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const lookBack = diagnostics.KeepRejections

// firstRegistration is how soon a Broker registers after its start. One that joins later may only have reconnected.
const firstRegistration = 10 * time.Second

// storeLost is only a note unless a NameServer knows that the master had messages.
func storeLost(s *Snapshot, b *Broker) *Finding {
	boot := time.UnixMilli(b.Number("bootTimestamp"))
	hadMessages := b.nonEmptyMs > 0 && b.nonEmptyMs <= boot.UnixMilli()
	restarted := b.rejoined && b.registeredFor <= discardCriticalFor && (hadMessages || b.joined.Sub(boot) < firstRegistration)
	startedEmpty := b.Number("commitLogMaxOffset") == 0 || b.Number("earliestMessageTimeStamp") >= boot.UnixMilli()
	if b.ID != adminclient.MasterID || !restarted || !startedEmpty || b.Number("commitLogMinOffset") > 0 {
		return nil
	}
	f := &Finding{
		Level: Critical, ServerSide: true, Since: s.At.Add(-b.registeredFor), recurred: boot,
		What: i18n.T("restarted with an empty store"), Evidence: i18n.T("{1} started at {2}.", b.Addr, boot),
		Remedy: i18n.T("Check that storePathRootDir is unchanged and on a persistent volume."),
	}
	if hadMessages {
		f.Evidence = join(f.Evidence, i18n.T("The messages that it had at {1} are lost.", time.UnixMilli(b.nonEmptyMs)))
	}
	return f.noteIf(!hadMessages)
}

var checkRestart = i18n.T("If that was not planned, check its log.")

func brokerRejoined(s *Snapshot, b *Broker) *Finding {
	if !b.rejoined || b.registeredFor >= lookBack || storeLost(s, b) != nil {
		return nil
	}
	what, boot := i18n.T("registered again at {1}", b.joined), time.UnixMilli(b.Number("bootTimestamp"))
	if b.joined.Sub(boot) < firstRegistration {
		what = i18n.T("has restarted")
	}
	return note(what, i18n.T("{1} started at {2}.", b.Addr, boot), checkRestart)
}

func nameServerRestarted(s *Snapshot, ns *NameServer) *Finding {
	if ns.Err != nil || ns.info.Report == nil || ns.uptime() >= lookBack {
		return nil
	}
	started := s.At.Add(-ns.uptime())
	isOlder := func(b *Broker) bool { return started.Sub(time.UnixMilli(b.Number("bootTimestamp"))) > s.limits.Restart }
	if !slices.ContainsFunc(s.respondingBrokers(), isOlder) {
		return nil
	}
	return note(i18n.T("started later than the Brokers"), i18n.T("{1} started at {2}.", ns.Addr, started), checkRestart)
}

// routesRestored reports failed route queries that have ended.
func routesRestored(s *Snapshot) (found []*Finding) {
	for _, q := range s.noRoute {
		if slices.ContainsFunc(found, func(f *Finding) bool { return f.Topic == q.Topic }) {
			continue // each NameServer has its own record
		}
		if isUserTopic(q.Topic) && (s.topics[q.Topic] != nil || !s.recent(q)) {
			f := note(i18n.T("clients used the topic while it had no route"),
				i18n.T("{1} route {1|query|queries} failed from {2} to {3}.", q.Count, s.ago(q.FirstMs), s.ago(q.LastMs)),
				i18n.T("Create a topic before its clients start: sends can fail, and consumers find it up to a minute late."))
			f.Topic = q.Topic
			found = append(found, f)
		}
	}
	return found
}

func locksAbandoned(s *Snapshot, g *Group) *Finding {
	left := g.seen.Left
	if !left.Locked || millis(left.AgoMs) >= lookBack || g.Online == nil || slices.Contains(g.clientIDs(), left.ClientID) {
		return nil
	}
	return note(i18n.T("a consumer did not release its queue locks"), s.departure(left, false),
		i18n.T("Shut consumers down gracefully, or their queues wait for up to 60 s."))
}
