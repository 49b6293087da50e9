// SPDX-License-Identifier: Apache-2.0

// summary.go: the short form of an answer, which has one line for each message and consumer group.

package messagetrack

import (
	"cmp"
	"slices"
	"time"

	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// Line returns the summary, with the time of the next delivery and whether the state is uncertain.
func (o Outcome) Line() i18n.Phrase {
	line := o.Summary
	if o.DueMs > 0 {
		line = i18n.T("{1} (due {2})", line, time.UnixMilli(o.DueMs))
	}
	if o.Uncertain && o.State != Unknown && o.State != Consumed { // their summaries say so
		line = i18n.T("{1} (uncertain)", line)
	}
	return line
}

// FollowAll traces the newest of some records, which are sorted newest first.
func (t *Tracer) FollowAll(records []*adminclient.Message) (r Result) {
	if len(records) > maxMessages {
		r.Notes = []i18n.Phrase{i18n.T("Only the newest {1} messages are shown.", maxMessages)}
	}
	for _, m := range slices.Backward(first(maxMessages, records)) {
		r.Traces = append(r.Traces, t.Follow(m))
	}
	r.sort()
	return r
}

// sort orders the traces by their first record, because a commit or a delivery time stores a message again later.
func (r Result) sort() {
	slices.SortStableFunc(r.Traces, func(a, b Trace) int { return byStoreTime(a.first, b.first) })
}

// Findings returns the problems that may hold any of the messages up, each once and the most severe first.
func (r Result) Findings() (all []doctor.Finding) {
	listed := map[string]bool{}
	for _, trace := range r.Traces {
		for _, o := range trace.Outcomes {
			for _, f := range o.Findings {
				if !listed[f.ID] {
					all, listed[f.ID] = append(all, f), true
				}
			}
		}
	}
	slices.SortStableFunc(all, func(a, b doctor.Finding) int { return cmp.Compare(b.Level, a.Level) })
	return all
}

// ArrivedMs returns when a Broker first stored the message. Unlike the send time, it does not depend on the producer's clock.
func (t Trace) ArrivedMs() int64 { return t.first.StoreTimestampMs }
