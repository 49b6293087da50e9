// SPDX-License-Identifier: Apache-2.0

// processqueue.go: finds the cause of a stall in the status of the consumer that holds the queue. Java: ProcessQueueInfo.

package doctor

import (
	"strconv"
	"time"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	maxOrderlyPause = 35 * time.Second // Java retries an orderly message after at most 30 s
	recentAttempt   = 10 * time.Second // a listener that began a stalled message this recently has tried it before
)

// explain finds the cause in the process queue of the member that holds a queue. It returns nil for a pull consumer that
// has handed all messages to its application.
func (m *member) explain(g *Group, mq protocol.MessageQueue, q *Queue) *stall {
	held, rates := m.MQTable[mq], m.StatusTable[mq.Topic]
	cached := int64(held.CachedMsgCount) + int64(held.TransactionMsgCount)
	// An application that commits by itself may just have done so, and its client sends the offset within the next interval.
	justCommitted := m.Properties["autoCommit"] == "false" && millis(m.number("persistConsumerOffsetInterval", 0)) < firstCommit
	switch {
	case held.CommitOffset > q.Next() && justCommitted:
		return &stall{cause: ownOffsets}
	case held.CommitOffset > q.Next():
		return &stall{cause: "uncommitted", what: i18n.T("a consumer's commits have not reached the Broker"), evidence: i18n.T("{1} has reached offset {2}.", m.id, held.CommitOffset),
			remedy: i18n.T("If the Broker's offset does not follow, check the consumer's log and its persistConsumerOffsetInterval.")}
	case !m.Pushes() && cached > 0 && m.finishedWithin(maxOrderlyPause) && m.Properties["autoCommit"] != "false":
		return &stall{cause: "slow", what: i18n.T("the consumers are busy with other messages"), evidence: m.cache(held, q), remedy: addConsumers()}
	case !m.Pushes() && cached > 0 && !m.finishedWithin(maxOrderlyPause) && (cached > 1 || held.CachedMsgMinOffset <= q.Next()) && !m.isGo():
		return &stall{cause: "not-polled", severity: criticalAfterJob, what: i18n.T("the application does not request messages"), evidence: m.cache(held, q), remedy: checkPolling()}
	case !m.Pushes():
		return nil
	case m.Ordered() && !held.Locked:
		return &stall{cause: "locked", severity: criticalAfterJob, what: i18n.T("an orderly consumer cannot lock the queue"), evidence: m.lockEvidence(q), remedy: sameAllocation()}
	case cached == 0 && (2*q.pulled > q.Lag || g.mismatch.broker != nil || g.reported.differ != nil):
		return &stall{cause: "dropped", what: i18n.T("a consumer holds the queue, but keeps none of its messages"), evidence: i18n.T("{1} has no message of it in its cache.", m.id),
			remedy: i18n.T("A client drops messages that do not match its own subscription. Compare the subscriptions of the group's consumers, and check this one's log.")}
	case cached == 0:
		st := &stall{cause: "suspended", severity: criticalNow, what: i18n.T("a consumer holds the queue, but does not pull it"), evidence: i18n.T("{1} has no message of it in its cache.", m.id),
			remedy: i18n.T("Call resume() if the consumer was suspended. Otherwise check its pullInterval, and its log for failed pulls; or stop it, so that another consumer takes over.")}
		if millis(m.number("pullInterval", 0)) >= q.Unmoved {
			st.severity = neverCritical
		}
		return st
	case m.retries(mq):
		return &stall{cause: "retrying", severity: criticalNow, messageIsCause: true, what: i18n.T("an orderly listener keeps failing one message"),
			evidence: withFailures(i18n.T("{1} retries it, and the messages behind it wait.", m.id), rates.ConsumeFailedTPS),
			remedy:   i18n.T("Fix the listener, or skip the message. Set maxReconsumeTimes, so that such a message becomes a dead letter.")}
	case m.Ordered() && int64(held.TransactionMsgCount) > m.number("consumeMessageBatchMaxSize", cached):
		return &stall{cause: "uncommitted", what: i18n.T("an orderly listener does not commit"), evidence: m.cache(held, q), remedy: i18n.T("Return COMMIT from the listener, or leave autoCommit enabled.")}
	}
	st := &stall{cause: "listener", severity: criticalAfterJob, what: i18n.T("a listener has not finished a message"), evidence: m.cache(held, q), remedy: checkThreads()}
	inListener := held.TransactionMsgCount > 0 || !m.Ordered() && cached == 1
	switch laterFinished := !m.Ordered() && 2*cached <= g.reported.inflight[mq]; {
	case laterFinished || inListener && rates.ConsumeOKTPS > 0:
		st.messageIsCause, st.evidence = true, i18n.T("{1} The consumer's other threads have finished other messages.", st.evidence)
		st.remedy = i18n.T("Check that message and the consumer's threads. Restart the consumer, or skip the message.")
	case rates.ConsumeOKTPS > 0:
		st.cause, st.severity, st.what, st.remedy = "slow", neverCritical, i18n.T("the consumers are busy with other messages"), addConsumers()
	}
	if key, _ := m.flowControl(held, q); key != "" && st.cause == "listener" {
		st.what = i18n.T("{1}, and flow control ({2}) limits the pulls", st.what, key)
	}
	if limit := time.Duration(m.number("consumeTimeout", 0)) * time.Minute; limit > 0 && q.Oldest >= limit && !m.Ordered() && g.failures.Failed > 0 {
		st.remedy = i18n.T("If the listener needs longer than its consumeTimeout of {1}, raise that: the client sends such messages back for a retry. {2}", limit, st.remedy)
	}
	st.evidence = withFailures(st.evidence, rates.ConsumeFailedTPS)
	return st
}

func withFailures(evidence i18n.Phrase, rate float64) i18n.Phrase {
	if rate <= 0 {
		return evidence
	}
	return i18n.T("{1} It reports {2} failures per second.", evidence, rate)
}

// retries reports whether an orderly listener keeps failing the first message of a stalled queue. Between two attempts
// the message is back in the cache, where a Java client also keeps it while no thread is free.
func (m *member) retries(mq protocol.MessageQueue) bool {
	switch held := m.MQTable[mq]; {
	case !m.Ordered():
		return false
	case m.isGo(): // it counts no failures of an orderly listener
		return held.TransactionMsgCount == 0
	case held.TransactionMsgCount == 0:
		return m.StatusTable[mq.Topic].ConsumeFailedTPS > 0 && m.idle(held) < maxOrderlyPause
	default:
		return m.StatusTable[mq.Topic].ConsumeFailedTPS > 0 && m.idle(held) < recentAttempt
	}
}

func addConsumers() i18n.Phrase {
	return i18n.T("Add consumers or threads, or find out what makes them slow.")
}

func (m *member) lockEvidence(q *Queue) i18n.Phrase {
	if q.seen != nil && q.seen.LockedBy != "" {
		return i18n.T("The lock belongs to {1}.", q.seen.LockedBy)
	}
	return i18n.T("{1} has no lock.", m.id)
}

// cache describes what a member holds of a queue, its flow control, and where its listener threads are.
func (m *member) cache(held adminclient.HeldQueue, q *Queue) i18n.Phrase {
	text := i18n.T("{1} holds {2} {2|message|messages} of the queue.", m.id, held.CachedMsgCount+held.TransactionMsgCount)
	if key, limit := m.flowControl(held, q); key != "" {
		text = i18n.T("{1} Flow control limits its pulls: {2}={3} is exceeded.", text, key, limit)
	}
	if m.busyThreads > 0 {
		text = i18n.T("{1} In its process, {2} listener {2|thread is|threads are} in {3}.", text, m.busyThreads, m.frame)
	}
	return text
}

// flowControl returns the client setting whose limit a queue exceeds, or "".
func (m *member) flowControl(held adminclient.HeldQueue, q *Queue) (key string, limit int64) {
	exceeds := func(value int64, name string, goDefault int64) bool {
		key, limit = name, m.number(name, goDefault)
		return value > limit
	}
	span := max(held.CachedMsgMaxOffset-held.CachedMsgMinOffset, q.inflight)
	if exceeds(int64(held.CachedMsgCount), "pullThresholdForQueue", 1024) || exceeds(int64(held.CachedMsgSizeInMiB), "pullThresholdSizeForQueue", 512) ||
		m.Pushes() && !m.Ordered() && exceeds(span, "consumeConcurrentlyMaxSpan", 1000) {
		return key, limit
	}
	return "", 0
}

// number returns a numeric setting of a Java client. The Go client reports none, so fallback is its default.
func (m *member) number(key string, fallback int64) int64 {
	if n, err := strconv.ParseInt(string(m.Properties[key]), 10, 64); err == nil && n >= 0 {
		return n
	}
	return fallback
}

func (m *member) isGo() bool { return m.Properties["PROP_THREADPOOL_CORE_SIZE"] == "-1" }

// idle returns a lower bound for the time since the member last began or finished a message of a queue. The member's
// clock is read from its last pull attempt, which it records even under flow control.
func (m *member) idle(held adminclient.HeldQueue) time.Duration {
	nowMs := held.LastConsumeMs
	for _, other := range m.MQTable {
		nowMs = max(nowMs, other.LastPullMs, other.LastConsumeMs)
	}
	return millis(nowMs - held.LastConsumeMs)
}

func (m *member) finishedWithin(d time.Duration) bool {
	for _, held := range m.MQTable {
		if m.idle(held) < d {
			return true
		}
	}
	return false
}
