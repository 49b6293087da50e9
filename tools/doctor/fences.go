// SPDX-License-Identifier: Apache-2.0

// fences.go: ordered groups across a change of a topic's queues: what they wait for, and which changes were unsafe.

package doctor

import (
	"cmp"
	"slices"
	"strconv"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/i18n"
)

func (s *Snapshot) reportingBrokers() []*Broker {
	return where(s.respondingBrokers(), func(b *Broker) bool { return b.report != nil })
}

// findFenceWaits marks the queues as blocked, so that their consumers are not blamed for the stall.
func (s *Snapshot) findFenceWaits() {
	for _, b := range s.reportingBrokers() {
		for _, w := range b.report.FenceWaits {
			for _, queueID := range w.Queues {
				if g := s.groups[w.Group]; g != nil {
					if q := g.Behind[protocol.MessageQueue{Topic: w.Topic, BrokerName: b.Name, QueueID: queueID}]; q != nil {
						q.blocked = true
					}
				}
			}
		}
	}
}

// isPlaced reports whether the Brokers keep a topic's message groups in order across changes.
func (s *Snapshot) isPlaced(topic string) bool {
	return slices.ContainsFunc(s.reportingBrokers(), func(b *Broker) bool { return slices.Contains(b.report.PlacedTopics, topic) })
}

// eachFenceWait calls f once for each group, topic and Broker that the group waits for.
func (s *Snapshot) eachFenceWait(f func(w diagnostics.FenceWait, on diagnostics.FenceBlocker)) {
	seen := map[[3]string]bool{}
	for _, b := range s.reportingBrokers() {
		for _, w := range b.report.FenceWaits {
			for _, on := range w.Blockers {
				if key := [3]string{w.Group, w.Topic, on.Broker}; !seen[key] {
					seen[key] = true
					f(w, on)
				}
			}
		}
	}
}

// fencesBlocked finds the groups that wait for a Broker that is down.
func fencesBlocked(s *Snapshot) (found []*Finding) {
	s.eachFenceWait(func(w diagnostics.FenceWait, on diagnostics.FenceBlocker) {
		if on.Error == "" {
			return
		}
		found = append(found, &Finding{
			Level: Critical, Subject: w.Group, Group: s.groups[w.Group], Since: s.ago(w.ForMs), ServerSide: true, cause: "fence", detail: w.Topic + "/" + on.Broker,
			What:     i18n.T("waits for {1}, because it consumes in order", on.Broker),
			Evidence: i18n.T("The queues of {1} have changed, and {2} may have earlier messages. It does not respond: {3}", w.Topic, on.Broker, on.Error),
			Remedy:   i18n.T("Start that Broker. If it is gone for good, release the waiting groups with mqadmin releaseBroker."),
			Command:  i18n.Command("releaseBroker", "-b", on.Broker),
		})
	})
	return found
}

// fencesWaiting finds the groups that are still consuming the messages before a change.
func fencesWaiting(s *Snapshot) (found []*Finding) {
	s.eachFenceWait(func(w diagnostics.FenceWait, on diagnostics.FenceBlocker) {
		if on.Error != "" {
			return
		}
		evidence := i18n.T("In {1}, later messages have waited for {2}, because {3} earlier {3|message is|messages are} left on {4}.",
			w.Topic, millis(w.ForMs), on.Remaining, on.Broker)
		if m := on.Oldest; m != nil {
			evidence = i18n.T("{1} The oldest is {2}, of the message group {3}, at offset {4} of queue {5}.",
				evidence, cmp.Or(m.ID, "-"), strconv.Quote(m.MessageGroup), strconv.FormatInt(m.Offset, 10), m.QueueID)
		}
		f := observation(i18n.T("finishes the messages before a change of the queues"), evidence,
			i18n.T("Let the group consume them, or skip them with mqadmin resetOffsetByTime."))
		f.Subject, f.Group, f.Since, f.detail = w.Group, s.groups[w.Group], s.ago(w.ForMs), w.Topic+"/"+on.Broker
		found = append(found, f)
	})
	return found
}

// placementsDenied finds the Brokers that cannot agree on placements with another.
func placementsDenied(s *Snapshot) (found []*Finding) {
	for _, b := range s.reportingBrokers() {
		if denials := b.report.PlacementDenials; len(denials) > 0 {
			found = append(found, &Finding{
				Level: Warning, Subject: b.Name, ServerSide: true,
				What:     i18n.T("cannot keep message groups in order across a change or an outage"),
				Evidence: i18n.T("{1} also has the topic {2}, and rejects this Broker's requests.", denials[0].Broker, denials[0].Topic),
				Remedy:   i18n.T("Give all Brokers the same innerClientAuthenticationCredentials, and restart them."),
			})
		}
	}
	return found
}

func reorderings(s *Snapshot) (found []*Finding) {
	seen := map[[2]string]bool{}
	for _, b := range s.reportingBrokers() {
		for _, r := range b.report.Reorderings {
			for _, group := range r.Groups {
				if key := [2]string{group, r.Topic}; !seen[key] {
					seen[key] = true
					f := observation(i18n.T("may have consumed {1} out of order", r.Topic),
						i18n.T("The write queues on {1} changed {2} ago, while the topic was in use. Its producers choose their queues themselves.", b.Name, millis(r.AgoMs)),
						i18n.T("Check the affected data. Before the next change, stop the producers and wait until the group has no lag."))
					f.Subject, f.Group, f.Since, f.detail = group, s.groups[group], s.ago(r.AgoMs), r.Topic
					found = append(found, f)
				}
			}
		}
	}
	return found
}
