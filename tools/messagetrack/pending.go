// SPDX-License-Identifier: Apache-2.0

// pending.go: the state of a message that is not in its topic: a half, delayed or scheduled message.

package messagetrack

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	maxOpRecords = 4096            // op records that are read to find the decision of one transaction
	overdueAfter = 5 * time.Second // delivery takes up to a timer slot, and clocks differ
)

// PendingState returns the state of a half, delayed or scheduled record. pending is false if the message is in its topic by now.
func (t *Tracer) PendingState(m *adminclient.Message) (o Outcome, pending bool) {
	from := t.originOf(m)
	if from.m.Topic == from.topic {
		return o, false
	}
	return t.trace(from, "").Outcomes[0], true
}

func (t *Tracer) pendingOutcome(h *history) Outcome {
	held := h.waitingFor(h.topic)
	last := h.m
	for _, m := range held {
		if !isRecall(m) {
			last = m
		}
	}
	b := t.brokers[last.Holder.Name]()
	unsearched := !h.complete || !h.searched || b.config["messageIndexEnable"] == "false"
	recorded := slices.IndexFunc(b.discards(), func(d diagnostics.Discarded) bool { return d.Group == "" && d.Topic == h.topic && d.HasID(last.ID()) })
	resumed := slices.ContainsFunc(held, func(m *adminclient.Message) bool { return m.Topic == message.TransCheckMaxTimeTopic && m != last })
	var o Outcome
	switch {
	case slices.ContainsFunc(held, func(m *adminclient.Message) bool { return isRecall(m) && SlotMs(m) == SlotMs(last) }):
		return outcome(Recalled, doctor.Warning, i18n.T("Recalled before its delivery time"))
	case last.Topic == message.TransCheckMaxTimeTopic:
		checks := number(property(last, message.PropTransactionChecks))
		o = outcome(Discarded, doctor.Critical, i18n.T("Discarded: its transaction was neither committed nor rolled back after {1} {1|check|checks}", checks),
			i18n.T("The limits are transactionCheckMax={1} and fileReservedTime={2}. Check the transaction listener of the producer group {3}.",
				b.config["transactionCheckMax"], b.config["fileReservedTime"], property(last, message.PropProducerGroup)))
		if recorded >= 0 {
			o.Cause = b.discards()[recorded].Cause
		}
	case recorded >= 0 && b.discards()[recorded].Cause == RolledBack:
		return rolledBack(last)
	case recorded >= 0 && !resumed && b.discards()[recorded].Cause != Recalled: // a recall is recorded even if it comes too late
		o = discarded(b.discards()[recorded])
	case last.Topic == message.HalfTopic:
		o = t.transactionOutcome(last, h.attemptedChecks())
	default:
		o = t.scheduledOutcome(last, Scheduled, i18n.T("Not delivered yet: it is a delayed or scheduled message"))
		unsearched = unsearched && o.DueMs <= t.Admin.Clock.Now().UnixMilli()
	}
	if t.Cluster.Topic(h.topic) == nil {
		o.addCaveat(i18n.T("No reachable Broker has the topic {1}.", h.topic))
	} else if unsearched {
		o.addCaveat(i18n.T("Not all of its copies could be searched, so it may be in {1} by now.", h.topic))
	}
	if o.Uncertain && o.State == RolledBack {
		o.State, o.Summary = Unknown, i18n.T("Its transaction was committed or rolled back")
	}
	if o.State == Scheduled || o.State == Uncommitted {
		o.Held = last
	}
	return o
}

// attemptedChecks returns how many transaction checks have left a record. Each stores a copy of the half message, but the count
// in the copies omits the checks that reached no producer.
func (h *history) attemptedChecks() (checks int64) {
	for _, m := range h.waitingFor(h.topic) {
		if counted := property(m, message.PropTransactionChecks); m.Topic == message.HalfTopic && counted != "" {
			checks = max(checks+1, number(counted))
		}
	}
	return checks
}

// scheduledOutcome describes a record that waits for its delivery time.
func (t *Tracer) scheduledOutcome(m *adminclient.Message, state string, summary i18n.Phrase) Outcome {
	o := outcome(state, doctor.OK, summary)
	o.DueMs = t.dueMs(m)
	due := time.UnixMilli(o.DueMs)
	switch late := t.Admin.Clock.Since(due); {
	case o.DueMs == 0:
		o.Level = doctor.Critical
		o.add(i18n.T("Its delay level {1} is not in the messageDelayLevel of {2}.", m.QueueID+1, m.Holder.Name))
	case late > overdueAfter:
		o.Level, o.Findings = doctor.Warning, t.findings(m.Holder.Name)
		o.addCaveat(i18n.T("It was due at {1}, {2} ago, but no delivered copy was found.", due, late))
	default:
		o.add(i18n.T("It is due at {1}, in {2}.", due, -late))
	}
	return o
}

// transactionOutcome describes the latest half record of a message that has no committed copy.
func (t *Tracer) transactionOutcome(half *adminclient.Message, checks int64) Outcome {
	group := property(half, message.PropProducerGroup)
	decided, complete := t.isDecided(half)
	if decided {
		return rolledBack(half)
	}
	o := outcome(Uncommitted, doctor.Warning, i18n.T("Not delivered yet: its transaction is not committed, and the Broker has attempted {1} {1|check|checks}", checks))
	if half.QueueID == message.SlowHalfQueue {
		o.Summary = i18n.T("Not delivered yet: its transaction is not committed, and the Broker checks it with a backoff")
	}
	if complete {
		o.add(i18n.T("A rollback takes a few seconds to appear here."))
	} else {
		o.addCaveat(i18n.T("Not all transaction records could be read, so it may have been rolled back."))
	}
	if producers, err := t.Admin.ProducersAt(half.Holder.Addr); !t.failed(half.Holder.Name, err) && len(producers.Data[group]) == 0 {
		o.add(i18n.T("No producer of the group {1} is connected to respond to transaction checks.", group))
	}
	return o
}

func rolledBack(half *adminclient.Message) Outcome {
	return outcome(RolledBack, doctor.Warning, i18n.T("Rolled back by the producer group {1}", property(half, message.PropProducerGroup)))
}

// isDecided searches the op records for a half record's commit or rollback, which they do not distinguish.
func (t *Tracer) isDecided(half *adminclient.Message) (decided, complete bool) {
	mq := protocol.MessageQueue{Topic: message.OpHalfTopic, BrokerName: half.Holder.Name, QueueID: half.QueueID}
	from, end, err := t.Admin.Span(half.Holder.Addr, mq, half.StoreTimestampMs, 0)
	if err == nil {
		offset := strconv.FormatInt(half.QueueOffset, 10)
		err = t.Admin.Read(half.Holder.Addr, mq, from, min(end, from+maxOpRecords), func(op *adminclient.Message) bool {
			decided = slices.Contains(strings.Split(string(op.Body), ","), offset)
			return !decided
		})
	}
	return decided, !t.failed(half.Holder.Name, err) && end-from <= maxOpRecords
}
