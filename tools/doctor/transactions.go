// SPDX-License-Identifier: Apache-2.0

// transactions.go: how producers resolve their transactions, from the Brokers' counts.

package doctor

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol/message"
	"rocketd/tools/i18n"
)

// recentTransactions sums the transactions of each topic and producer group over the Brokers.
func (s *Snapshot) recentTransactions() []diagnostics.Transactions {
	sums := map[[2]string]diagnostics.Transactions{}
	for _, b := range s.Brokers {
		if b.Err != nil || b.report == nil {
			continue
		}
		for _, t := range b.report.Transactions {
			key := [2]string{t.Topic, t.Group}
			if sum, known := sums[key]; known {
				t.TransactionCounts, t.FirstMs, t.LastMs = t.Plus(sum.TransactionCounts), max(t.FirstMs, sum.FirstMs), min(t.LastMs, sum.LastMs)
			}
			sums[key] = t
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b diagnostics.Transactions) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group))
	})
}

// explainChecks names the most frequent way in which checks have left transactions open.
func explainChecks(t diagnostics.Transactions) (cause string, what, remedy i18n.Phrase) {
	switch max(t.CheckUnknown, t.CheckUnanswered, t.CheckNoProducer) {
	case t.CheckUnknown:
		return "unknown", i18n.T("the producer group {1} answers transaction checks with UNKNOWN", t.Group),
			i18n.T("UNKNOWN is correct only while the local transaction runs. Then checkLocalTransaction must commit or roll back, or the message is discarded.")
	case t.CheckUnanswered:
		return "unanswered", i18n.T("the producer group {1} does not answer transaction checks", t.Group),
			i18n.T("Give every producer of the group a transaction listener, and check whether it hangs. A gRPC producer also sends no answer if its checker returns UNKNOWN or fails.")
	}
	return "no-producer", i18n.T("no producer of {1} was connected for its transaction checks", t.Group),
		i18n.T("Start a producer soon: the Broker discards the half messages after fileReservedTime, or sooner with transactionCheckMax.")
}

func (s *Snapshot) describeTransactions(t diagnostics.Transactions) i18n.Phrase {
	var parts i18n.List
	for _, part := range []struct {
		count int64
		text  i18n.Phrase
	}{
		{t.Committed, i18n.T("{1} committed after the local transaction", t.Committed)},
		{t.CheckCommitted, i18n.T("{1} committed after a check", t.CheckCommitted)},
		{t.RolledBack, i18n.T("{1} rolled back after the local transaction or an unconfirmed send", t.RolledBack)},
		{t.CheckRolledBack, i18n.T("{1} rolled back after a check", t.CheckRolledBack)},
		{t.CheckUnknown, i18n.T("{1} {1|check|checks} answered with UNKNOWN", t.CheckUnknown)},
		{t.CheckUnanswered, i18n.T("{1} {1|check|checks} not answered", t.CheckUnanswered)},
		{t.CheckNoProducer, i18n.T("{1} {1|check|checks} without a connected producer", t.CheckNoProducer)},
		{t.ListenerFailures, i18n.T("{1} {1|exception|exceptions} in the transaction listener", t.ListenerFailures)},
	} {
		if part.count > 0 {
			parts = append(parts, part.text)
		}
	}
	return i18n.T("Transactions of the producer group {1} in {2} since {3}: {4}.", t.Group, t.Topic, s.ago(t.FirstMs), parts)
}

// staysUndecided is false for long local transactions once the first of them is decided. producersGone reports missing producers.
func (s *Snapshot) staysUndecided(t diagnostics.Transactions) bool {
	return t.Decided() == 0 && t.CheckUnknown+t.CheckUnanswered >= max(minFailures, t.CheckNoProducer+1) &&
		millis(t.FirstMs-t.LastMs) >= s.limits.MessageAge && millis(t.LastMs) <= s.limits.FailureWindow
}

func transactionsUndecided(s *Snapshot, t diagnostics.Transactions) *Finding {
	if t.Undecided() == 0 {
		return nil
	}
	cause, what, remedy := explainChecks(t)
	f := &Finding{
		Level: Warning, cause: cause, Page: "waiting",
		Since: s.ago(t.FirstMs), What: i18n.T("transactional messages are not committed: {1}", what), Evidence: s.describeTransactions(t), Remedy: remedy,
	}
	if !s.staysUndecided(t) {
		f.Level, f.What = OK, what
		f.noteIf(t.Decided() > 0 || t.Undecided() < minFailures)
	}
	return f
}

// transactionsContradicted reports the commits and rollbacks that came after the opposite outcome was final.
func transactionsContradicted(_ *Snapshot, a Discards) *Finding {
	var what i18n.Phrase
	switch a.Cause {
	case diagnostics.RollbackAfterCommit:
		what = i18n.T("{1} {1|message was|messages were} delivered although the producer rolled the transaction back", a.Count)
	case diagnostics.CommitAfterRollback:
		what = i18n.T("{1} {1|commit|commits} had no effect, because the producer had already rolled the transaction back", a.Count)
	default:
		return nil
	}
	return &Finding{
		Level: Critical, Since: a.First, recurred: a.Last, What: what, Evidence: a.lastSeen(),
		Remedy: i18n.T("Compare these messages with your data. A check must return UNKNOWN while the local transaction runs, and then its outcome."),
	}
}

func commitsOverChecks(_ *Snapshot, a Discards) *Finding {
	if a.Cause != diagnostics.CommitOverCheck {
		return nil
	}
	return observation(i18n.T("{1} {1|transaction was|transactions were} committed and delivered although a check got a rollback", a.Count), a.lastSeen(),
		i18n.T("Return UNKNOWN while the local transaction runs, or a lost commit request loses the message."))
}

var commitSooner = i18n.T("Finish the local transaction sooner, and return COMMIT_MESSAGE from it.")

// committedAsAnnounced reports whether a transaction has ended within the time for which its producer has postponed the first check.
// Flink's sink does that, and commits at its next checkpoint.
func (m *sampled) committedAsAnnounced() bool {
	text, _ := m.Property(message.PropCheckImmunity)
	seconds, err := strconv.ParseInt(text, 10, 64)
	return err == nil && (m.StoreTimestampMs-m.BornTimestampMs)/1000 < seconds
}

func transactionOutcomes(s *Snapshot, t diagnostics.Transactions) *Finding {
	mostly := func(n int64) bool { return n >= minFailures && 100*n >= int64(s.limits.FailurePercent)*t.Decided() }
	switch rollbacks := t.RolledBack + t.CheckRolledBack; {
	case mostly(t.CheckCommitted):
		return observation(i18n.T("most transactions are committed only after a check"), s.describeTransactions(t), commitSooner)
	case rollbacks > 0:
		return observation(i18n.T("{1} {1|transaction was|transactions were} rolled back", rollbacks), s.describeTransactions(t),
			i18n.T("Check what executeLocalTransaction and checkLocalTransaction return.")).noteIf(!mostly(rollbacks))
	}
	return nil
}

// countHalfMessages covers the transactions that the Brokers' counts lack, because they have not been checked yet.
func (r *reviewer) countHalfMessages() {
	const maxTopics = 10 // each query reads the pending half messages of all topics
	idle := where(r.Topics, func(t *Topic) bool { return r.isIdle(t.Name) })
	r.inspected.halfMessages = map[string]int{}
	for _, t := range idle[:min(len(idle), maxTopics)] {
		for _, p := range where(t.Parts, func(p Part) bool { return len(p.Broker.Undecided) > 0 }) {
			undecided, _, _ := r.admin.UndecidedIn(p.Broker.Holder, t.Name) // the snapshot reports a failure of this query
			for _, u := range undecided {
				r.inspected.halfMessages[t.Name] += u.Count
			}
		}
	}
}
