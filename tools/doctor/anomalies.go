// SPDX-License-Identifier: Apache-2.0

// anomalies.go: observations about messages that the Brokers have delivered again, or without the requested delay,
// filter or namespace.

package doctor

import (
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/i18n"
)

type explanation struct{ cause, advice i18n.Phrase }

var redeliveryCauses = map[string]explanation{
	diagnostics.RedeliveredAfterDisconnect: {i18n.T("A consumer disconnected before it had committed their offsets."),
		i18n.T("Call shutdown() before a consumer exits.")},
	diagnostics.RedeliveredAfterShutdown: {i18n.T("A consumer shut down before it had committed their offsets."),
		i18n.T("Commit before the shutdown. A push consumer needs awaitTerminationMillisWhenShutdown.")},
	diagnostics.RedeliveredAfterRebalance: {i18n.T("A consumer joined, and the rebalance moved their queue."), i18n.T("Make the listener idempotent.")},
	diagnostics.RedeliveredAfterReset:     {i18n.T("An admin request reset the group's offset to an earlier one."), i18n.T("Make the listener idempotent.")},
	diagnostics.RedeliveredAfterCommit: {i18n.T("A consumer committed a lower offset than the group had."),
		i18n.T("Check where the application seeks or stores offsets.")},
	diagnostics.RedeliveredBelowCommit: {i18n.T("A consumer pulled from below the group's committed offset."),
		i18n.T("Check where the application seeks or stores offsets.")},
	diagnostics.RedeliveredToOtherMember: {i18n.T("Several members of the group pull the same queues."),
		i18n.T("Divide the queues with subscribe or fetchMessageQueuesInBalance, and one allocation strategy.")},
	diagnostics.RedeliveredByPull: {i18n.T("A consumer pulled from an earlier offset, although no member had joined or left."),
		i18n.T("Check where the application seeks, and whether its pulls time out.")},
}

var delayCauses = map[string]explanation{
	diagnostics.DelayLevelClamped: {i18n.T("Their delay level is above the last one in messageDelayLevel."),
		i18n.T("Give a position in that list, not a time.")},
	diagnostics.DelayOverridden:       {i18n.T("They have both a delay level and a delivery time, and only the level takes effect."), i18n.T("Set only one.")},
	diagnostics.DelayPast:             {i18n.T("Their delivery time had passed."), i18n.T("Check the producer's clock and time zone.")},
	diagnostics.DelayNotMillis:        {i18n.T("Their delivery time is in seconds or is a duration."), i18n.T("Give a Unix time in milliseconds.")},
	diagnostics.DelayInBatch:          {i18n.T("They were sent in a batch, which cannot be delayed."), i18n.T("Send them singly.")},
	diagnostics.DelayFired:            {i18n.T("They have TIMER_OUT_MS from an earlier delivery."), i18n.T("Send a new message instead of a received one.")},
	diagnostics.DelayStartDeliverTime: {i18n.T("They have __STARTDELIVERTIME."), i18n.T("Set enableStartDeliverTime=true.")},
}

// anomaliesOf corrects the causes that a Broker has guessed before it saw that members share a queue.
func anomaliesOf(report *diagnostics.BrokerReport) []diagnostics.Discarded {
	all := slices.Clone(report.Anomalies)
	for _, shared := range where(all, isShared) {
		for i, a := range all {
			if a.Group == shared.Group && a.Topic == shared.Topic && a.LastMs >= shared.LastMs && a.LastMs <= shared.FirstMs+time.Minute.Milliseconds() && a.Cause != diagnostics.RedeliveredAfterReset {
				all[i].Cause = shared.Cause
			}
		}
	}
	return all
}

func isShared(a diagnostics.Discarded) bool { return a.Cause == diagnostics.RedeliveredToOtherMember }

// wasRedelivered reports whether a Broker has recently delivered messages of a topic to a group again that a commit would have saved.
func (b *Broker) wasRedelivered(group, topic string) bool {
	return slices.ContainsFunc(anomaliesOf(b.report), func(a diagnostics.Discarded) bool {
		return a.Group == group && a.Topic == topic && a.Cause != diagnostics.RedeliveredAfterReset && !isShared(a)
	})
}

func (d Discards) lastSeen() i18n.Phrase { return d.withOrigin(i18n.T("The last was at {1}.", d.Last)) }

func redelivered(s *Snapshot, a Discards) *Finding {
	why, known := redeliveryCauses[a.Cause]
	if !known || a.group == nil || s.RouteTo(a.group) != "" {
		return nil
	}
	if a.Cause == diagnostics.RedeliveredAfterShutdown && a.group.seen.LeftPuller {
		why.advice = i18n.T("Commit before the shutdown.")
	}
	planned := []string{diagnostics.RedeliveredAfterShutdown, diagnostics.RedeliveredAfterRebalance, diagnostics.RedeliveredAfterReset}
	what := i18n.T("{1} {1|message|messages} of {2} {1|was|were} delivered again", a.Count, a.Topic)
	return observation(what, join(why.cause, a.lastSeen()), why.advice).noteIf(slices.Contains(planned, a.Cause) || s.At.Sub(a.Last) > lookBack)
}

func delayIgnored(_ *Snapshot, a Discards) *Finding {
	why, known := delayCauses[a.Cause]
	if !known {
		return nil
	}
	f := observation(i18n.T("{1} {1|message|messages} did not get the requested delay", a.Count), join(why.cause, a.lastSeen()), why.advice)
	return f.noteIf(a.Cause == diagnostics.DelayPast && a.Count < minFailures) // an application may schedule what is already due
}

func settingIgnored(_ *Snapshot, a Discards) *Finding {
	switch a.Cause {
	case diagnostics.IgnoredNamespace: // only from Brokers of 0.3.0
		return observation(i18n.T("a Broker of an earlier release ignores namespaceV2={1}", a.Remark), a.lastSeen(),
			i18n.T("Upgrade all servers, and declare the namespace with mqadmin updateNamespace."))
	case diagnostics.IgnoredFilter: // only from Brokers of 0.3.0
		return observation(i18n.T("gets all messages of {1}, because its filter is invalid", a.Topic), a.evidence(), i18n.T("Correct the expression."))
	}
	return nil
}
