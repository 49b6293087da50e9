// SPDX-License-Identifier: Apache-2.0

// departures.go: what the Brokers know about the last member that has left a group.

package doctor

import (
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

var failsToStart = i18n.T("It left right after it had started, so its application probably fails to start: check its log.")

// leftAtStart reports whether the last member to leave was a push consumer that had only just joined.
func (o *observed) leftAtStart() bool {
	return o.Left.ClientID != "" && millis(o.Left.StayedMs) < firstCommit/2 && !o.LeftPuller
}

func (s *Snapshot) departure(left diagnostics.Departure, cleanly bool) i18n.Phrase {
	at := s.ago(left.AgoMs)
	if cleanly {
		return i18n.T("The consumer {1} shut down at {2}, {3} after it had connected.", left.ClientID, at, millis(left.StayedMs))
	}
	return i18n.T("The consumer {1} disconnected at {2} without shutting down, {3} after it had connected.", left.ClientID, at, millis(left.StayedMs))
}

// ConsumerOf names the client that has received a consumed message, and gives the evidence. holder reads its queue now.
func (s *Snapshot) ConsumerOf(g *Group, m *adminclient.Message, holder string) (clientID string, evidence []i18n.Phrase) {
	if b := s.serving[m.Holder.Name]; b != nil && b.progressOf(g.Name) != nil {
		p := b.progressOf(g.Name)
		before := s.ago(p.Left.AgoMs).Sub(time.UnixMilli(m.StoreTimestampMs))
		i := slices.IndexFunc(p.Left.Committed, func(q diagnostics.QueueProgress) bool { return q.Topic == m.Topic && q.QueueID == m.QueueID })
		switch passed := i >= 0 && p.Left.Committed[i].Committed > m.QueueOffset; {
		case p.Left.ClientID == "" || before < 0:
		case passed && before <= millis(p.Left.AloneMs):
			return p.Left.ClientID, []i18n.Phrase{s.departure(p.Left, p.LeftCleanly),
				i18n.T("Its offset had passed this message by then. Unless the message was filtered out, skipped or retried, it had received and acknowledged it, so a missing message was lost in the application.")}
		case passed:
			return "", nil
		default:
			evidence = append(evidence, s.departure(p.Left, p.LeftCleanly))
		}
	}
	if holder != "" {
		evidence = append(evidence, i18n.T("{1} reads its queue now, and has received it unless the queue was reassigned since.", holder))
	}
	return holder, evidence
}
