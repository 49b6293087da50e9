// SPDX-License-Identifier: Apache-2.0

// discards.go: the messages that the Brokers have discarded, and the findings about them.

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/routestate"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// discardCriticalFor is how long after the last discard its finding is critical. Afterwards it is a warning.
const discardCriticalFor = time.Hour

// Discards sums the discards with one topic, group and cause over all Brokers. Without a topic they are those of one Broker.
type Discards struct {
	diagnostics.Discard                   // Client and Remark are those of the most recent discard
	Broker              string            // the Broker of the most recent discard
	MessageID           string            // of a recently discarded message, if known
	Place               diagnostics.Place // of the most recent discard, if known
	First, Last         time.Time         // when the first and the most recent message were discarded

	group *Group // nil if Group is empty or unknown
}

func (s *Snapshot) sumDiscards() {
	s.Discards = s.sumByCause(func(report *diagnostics.BrokerReport) []diagnostics.Discarded { return report.Discards })
}

// sumByCause reads masters and slaves, because a former master keeps its record.
func (s *Snapshot) sumByCause(of func(*diagnostics.BrokerReport) []diagnostics.Discarded) (all []Discards) {
	sums := map[[4]string]*Discards{}
	lossRemarks := map[[4]string]string{} // only the master's remark has the command that resets the consumers
	for _, b := range s.Brokers {
		if b.Err != nil || b.report == nil {
			continue
		}
		for _, d := range of(b.report) {
			key := [4]string{d.Group, d.Topic, d.Cause}
			if d.Topic == "" && d.Group == "" {
				key[3] = b.Name
			}
			sum := cmp.Or(sums[key], &Discards{group: s.groups[d.Group]})
			d.Count += sum.Count
			if last := s.ago(d.LastMs); last.After(sum.Last) {
				sum.Discard, sum.Broker, sum.Last, sum.Place = d.Discard, b.Name, last, diagnostics.Place{}
				if n := len(d.Places); n > 0 {
					sum.MessageID, sum.Place = d.Places[n-1].MessageID, d.Places[n-1]
				}
			}
			if d.Cause == diagnostics.CausePossibleLoss && b.ID == 0 {
				lossRemarks[key] = d.Remark
			}
			sum.Remark = cmp.Or(lossRemarks[key], sum.Remark)
			sums[key], sum.Count, sum.First = sum, d.Count, earliest(sum.First, s.ago(d.FirstMs))
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(sums), func(a, b [4]string) int { return slices.Compare(a[:], b[:]) }) {
		all = append(all, *sums[key])
	}
	return all
}

// DiscardsOf returns the discards of a group, and those that concern every group of its topics.
func (s *Snapshot) DiscardsOf(g *Group) []Discards {
	return slices.DeleteFunc(slices.Clone(s.Discards), func(d Discards) bool {
		return d.Group != g.Name && (d.Group != "" || !slices.ContainsFunc(g.Readings, func(r *Reading) bool { return r.Topic == d.Topic }))
	})
}

// discardFindings reports each discard that nobody has requested, until it is dismissed or its group is deleted.
func (s *Snapshot) discardFindings() (found []*Finding) {
	for _, d := range s.Discards {
		g := s.groups[d.Group]
		stillDiffer := d.Cause == diagnostics.CauseSubscriptions && g != nil && g.mismatch.broker != nil // subscriptionsDiffer reports them
		if stillDiffer || (d.Intended() && !s.isStranded(d, g)) || s.isDeleted(d.Group) {
			continue
		}
		f := &Finding{Kind: "messages-discarded", Subject: cmp.Or(d.Group, d.Topic, d.Broker), Group: g, Since: d.First, Evidence: d.evidence(),
			detail: d.Cause, cause: d.Cause, recurred: d.Last}
		if d.explain(f); s.At.Sub(d.Last) > discardCriticalFor {
			f.Level = Warning
		}
		if b := s.serving[d.Broker]; d.Cause == diagnostics.CauseExpired && b != nil {
			s.adviseOnRetention(f, b, d.Topic)
		}
		if g == nil && d.Topic != "" {
			f.Topic, f.Page = d.Topic, cmp.Or(f.Page, "topics")
		}
		if f.ServerSide = d.Group == ""; d.Group != "" {
			f.detail += "/" + d.Topic
		}
		if t := s.topics[d.Topic]; g != nil && t != nil && !t.System {
			f.topics = []string{d.Topic}
		}
		if d.Cause == diagnostics.CauseUndeliverable {
			f.Kind, f.detail = "scheduled-lost", ""
		}
		found = append(found, f)
	}
	return found
}

// isDeleted reports whether every Broker has responded, and none has the group.
func (s *Snapshot) isDeleted(group string) bool {
	if group == "" || s.groups[group] != nil || message.IsSystemGroup(group) || strings.HasPrefix(group, message.LMQPrefix) { // a snapshot omits the last two
		return false
	}
	return s.NamesErr == nil && !slices.ContainsFunc(s.AllServing(), func(b *Broker) bool { return b.Err != nil })
}

// messagesSkipped reports the discards that are by design. A truncation removes only unacknowledged messages.
func messagesSkipped(s *Snapshot, d Discards) *Finding {
	if !d.Intended() || d.Count == 0 || d.Cause == diagnostics.CauseRolledBack || s.At.Sub(d.Last) > discardCriticalFor {
		return nil
	}
	what := i18n.T("{1} {1|message was|messages were} not delivered ({2})", d.Count, d.Cause)
	advice := i18n.T("If they are needed, reset the group's offset or send them again.")
	return observation(what, d.evidence(), advice).noteIf(d.Cause != diagnostics.CauseStartOffset) // the others were requested
}

// isStranded reports whether a group still has messages in queues that were removed, and no other rule says so.
func (s *Snapshot) isStranded(d Discards, g *Group) bool {
	if d.Cause != diagnostics.CauseQueuesRemoved || g == nil || g.blocked != nil {
		return false
	}
	for mq := range g.Behind {
		if mq.Topic == d.Topic && slices.ContainsFunc(s.Parts(mq.Topic), func(p Part) bool { return p.Broker.Name == mq.BrokerName && mq.QueueID >= p.Queues }) {
			return true
		}
	}
	return false
}

func (d Discards) evidence() i18n.Phrase {
	evidence := i18n.T("Last on {1} at {2}: {3}.", d.Broker, d.Last, strings.TrimSuffix(cmp.Or(d.Remark, d.Cause), "."))
	if d.Group != "" && d.Topic != "" {
		evidence = i18n.T("{1} Topic: {2}.", evidence, d.Topic)
	}
	return d.withOrigin(evidence)
}

// offsetsOf returns a place's only offset, or its first and last.
func offsetsOf(at diagnostics.Place) string {
	if at.End == at.From+1 {
		return strconv.FormatInt(at.From, 10)
	}
	return fmt.Sprintf("%d-%d", at.From, at.End-1)
}

func (d Discards) withOrigin(evidence i18n.Phrase) i18n.Phrase {
	if d.Client != "" {
		evidence = i18n.T("{1} Client: {2}.", evidence, d.Client)
	}
	if d.MessageID != "" {
		evidence = i18n.T("{1} Message ID: {2}.", evidence, d.MessageID)
	}
	return evidence
}

// explain sets a finding's level and texts. The level is Warning if the messages may have been unwanted, or may not be lost.
func (d Discards) explain(f *Finding) {
	switch f.Level = Critical; d.Cause {
	case diagnostics.CauseExpired:
		f.What = i18n.T("retention deleted {1} {1|message|messages} before the group received {1|it|them}", d.Count)
		f.Remedy = i18n.T("Keep the consumers running and caught up, raise fileReservedTime, or add disk space. Delete the group if it is unused.")
	case diagnostics.CauseNoRetryQueue:
		f.What = i18n.T("{1} failed {1|message was|messages were} discarded, because the group has no retry queue", d.Count)
		f.Remedy = i18n.T("Set retryQueueNums with updateSubGroup --keep -q 1. Reset the offset to consume the messages again.")
	case diagnostics.CauseRedelivery:
		f.What = i18n.T("unacknowledged messages could not be redelivered")
		f.Remedy = i18n.T("The Broker's logs name the cause. Reset the offset to consume the remaining messages again.")
	case diagnostics.CauseUnresolved:
		f.What, f.Page = i18n.T("{1} {1|transaction was|transactions were} discarded without a commit or rollback", d.Count), "waiting"
		f.Remedy = i18n.T("Make the producer's transaction check return commit or rollback, and keep a producer of its group running. The messages are in TRANS_CHECK_MAX_TIME_TOPIC.")
	case diagnostics.CauseUndeliverable:
		f.What, f.Remedy, f.Page = i18n.T("has lost delayed or scheduled messages"), resendScheduled, "waiting"
	case diagnostics.CauseUnreadable:
		f.What = i18n.T("{1} unreadable {1|message was|messages were} skipped", d.Count)
		f.Remedy = i18n.T(
			"Check the Broker's disk, and send the messages again; a replica or backup may have them. Do not run store repair --cut: it drops all later messages.")
		if d.Remark == diagnostics.CheckpointRemark {
			reset := i18n.T("The popped messages are intact. Reset the group to a time before them with resetOffsetByTime, and check the Broker's disk.")
			if d.Count == 0 {
				f.What, f.Remedy = i18n.T("unacknowledged messages could not be redelivered"), reset
			} else { // the group has also skipped unreadable messages
				f.Remedy = join(f.Remedy, reset)
			}
		}
		if at := d.Place; at.End > at.From {
			f.Evidence = i18n.T("{1} Queue: {2}. Offset: {3}.", f.Evidence, fmt.Sprint(at.QueueID), offsetsOf(at))
		}
	case diagnostics.CauseClientSkip:
		f.Level, f.What = Warning, i18n.T("a consumer skipped {1} {1|message|messages} that the group never received", d.Count)
		f.Remedy = i18n.T("Check where the application seeks or commits offsets. Reset the offset to consume the messages.")
	case diagnostics.CauseSubscriptions:
		f.Level, f.What = Warning, i18n.T("{1} {1|message was|messages were} skipped while consumers had different subscriptions", d.Count)
		f.Remedy = i18n.T("Reset the offset to consume the messages. Set the group attribute subscription.hold before the next deployment.")
	case diagnostics.CauseUnsubscribed:
		f.Level, f.What = Warning, i18n.T("{1} {1|message was|messages were} filtered out, because the last subscriber had left", d.Count)
		f.Remedy = i18n.T("If the group needs them, subscribe to them again and reset the offset.")
	case diagnostics.CauseFilterError:
		f.Level, f.What = Warning, i18n.T("the SQL92 filter failed on {1} {1|message|messages}, which the group did not receive", d.Count)
		f.Remedy = i18n.T("Correct the expression or the producer's property. Then reset the offset to consume the messages.")
	case diagnostics.CauseLiteExpired:
		f.Level, f.What = Warning, i18n.T("lite topics expired with {1} unconsumed {1|message|messages}", d.Count)
		f.Remedy = i18n.T("Raise the topic's lite.topic.expiration, or consume its lite topics sooner.")
	case diagnostics.CauseLightExpired:
		f.Level, f.What = Warning, i18n.T("retention deleted {1} {1|message|messages} before the group received {1|it|them}", d.Count)
		f.Remedy = i18n.T("Consume lite topics and light message queues sooner, raise fileReservedTime, or add disk space.")
	case diagnostics.CauseQueuesRemoved:
		f.Level, f.What = Warning, i18n.T("unconsumed messages are in queues that were removed from the topic")
		f.Remedy = i18n.T("Raise readQueueNums with updateTopic --keep -r.")
	case diagnostics.CausePossibleLoss:
		f.Level, f.What = Warning, i18n.T("may have lost acknowledged messages")
		f.Remedy = i18n.T("Compare with the producers' logs, and resend what is missing. Reset groups that the Broker did not know with resetOffsetByTime -f false.")
	default:
		f.Level, f.What = Warning, i18n.T("{1} {1|message was|messages were} discarded: {2}", d.Count, d.Cause)
		f.Remedy = i18n.T("The Broker's logs name the cause.")
	}
	if d.Count > 0 && (d.Cause == diagnostics.CauseRedelivery || d.Cause == diagnostics.CauseUndeliverable) {
		f.Evidence = i18n.T("Discarded messages: {1}. {2}", d.Count, f.Evidence)
	}
}

// routeCounter is the number of a topic's messages that a route has not replicated into this cluster.
type routeCounter struct {
	key, from, topic string
	count            int64
}

func routeCounters(kv map[string]string) (all []routeCounter) {
	for _, key := range slices.Sorted(maps.Keys(kv)) {
		parts := strings.SplitN(key, ":", 3)
		count, err := strconv.ParseInt(kv[key], 10, 64)
		if prefix := parts[0] + ":"; err == nil && len(parts) == 3 && (prefix == diagnostics.RouteLostKey || prefix == diagnostics.RouteRefusedKey) {
			all = append(all, routeCounter{key, parts[1], parts[2], count})
		}
	}
	return all
}

// routeSkips reports the counters of inbound routes, until an operator deletes them.
func routeSkips(s *Snapshot) (found []*Finding) {
	for _, c := range s.routeCounters {
		f := &Finding{
			Kind: "messages-discarded", Level: Warning, Subject: c.topic, Topic: c.topic, ServerSide: true, Page: "routes", cause: "route-lost",
			What:     i18n.T("{1} {1|message was|messages were} not replicated from {2}", c.count, c.from),
			Evidence: i18n.T("Retention in the source cluster deleted them first."),
			Remedy:   i18n.T("Send the messages again if they are needed. Then delete the route's counter."),
			Command:  i18n.Command("deleteKvConfig", "-s", routestate.Namespace, "-k", c.key),
		}
		if strings.HasPrefix(c.key, diagnostics.RouteRefusedKey) {
			f.cause, f.Evidence = "route-refused", i18n.T("This cluster rejected them as invalid or above maxMessageSize, and the route has refused=skip. Its log has their IDs.")
		}
		f.detail = f.cause + "/" + c.from
		found = append(found, f)
	}
	return found
}

var resendScheduled = i18n.T("Send them again, and keep disk usage below diskSpaceCleanForciblyRatio. The Broker's logs name the cause.")

// scheduledLost reports scheduled messages that will be discarded when they are due.
func scheduledLost(_ *Snapshot, b *Broker) *Finding {
	if b.report == nil || b.ID != adminclient.MasterID || !b.report.ScheduledDeleted {
		return nil
	}
	return &Finding{
		Level: Critical, What: i18n.T("has lost delayed or scheduled messages"), Remedy: resendScheduled, Page: "waiting",
		Evidence: i18n.T("Retention has deleted scheduled messages that are not due yet."),
	}
}
