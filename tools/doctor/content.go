// SPDX-License-Identifier: Apache-2.0

// content.go: what the sampled messages of a topic show about their producers. Results name messages by their IDs, because
// a support bundle must not contain their keys or property values.

package doctor

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// maxClockSkew is the difference between two hosts' clocks that counts as none.
const maxClockSkew = 2 * time.Second

// delayProperty matches the names with which other products and frameworks delay a message.
var delayProperty = regexp.MustCompile(`(?i)delay|deliver.?(time|at|ms)|consume.?start`)

// propertyLike returns the first name of a message's properties that matches, or "".
func (m *sampled) propertyLike(matches func(name string) bool) string {
	names := where(slices.Sorted(maps.Keys(message.ParseProperties(m.Properties))), matches)
	return cmp.Or(names...)
}

// observe returns an observation about some of the sampled messages, or nil if there are none.
func (t *sample) observe(some []*sampled, what, advice i18n.Phrase) *Finding {
	if len(some) == 0 {
		return nil
	}
	return observation(what, i18n.T("This applies to {1} of the newest {2} messages of {3}, such as {4}.", len(some), len(t.messages), t.Name, some[0]), advice)
}

func (t *sample) note(some []*sampled, what, advice i18n.Phrase) *Finding {
	return t.observe(some, what, advice).noteIf(len(some) > 0)
}

func (t *sample) messageType() string { return t.Parts[0].Broker.consume.types[t.Name] }

func delayMissing(_ *Snapshot, t *sample) *Finding {
	direct, advice := where(t.messages, (*sampled).direct), i18n.T("Delay a message with DELAY, TIMER_DELAY_SEC, TIMER_DELAY_MS or TIMER_DELIVER_MS.")
	isForeign := func(name string) bool {
		return delayProperty.MatchString(name) && name != message.PropDelay && !strings.HasPrefix(name, "TIMER_")
	}
	if some := where(direct, func(m *sampled) bool { return m.propertyLike(isForeign) != "" }); len(some) > 0 {
		return t.observe(some, i18n.T("the property {1} does not delay messages", some[0].propertyLike(isForeign)), advice).noteIf(t.messageType() != "DELAY")
	}
	if t.messageType() != "DELAY" {
		return nil
	}
	return t.observe(direct, i18n.T("has message.type=DELAY, but gets messages without a delay"), advice)
}

func transactionMissing(_ *Snapshot, t *sample) *Finding {
	plain := where(t.messages, func(m *sampled) bool {
		return t.messageType() == "TRANSACTION" && m.SysFlag&message.TranMask != message.TranCommit
	})
	return t.observe(plain, i18n.T("has message.type=TRANSACTION, but gets messages without a transaction"), i18n.T("Use sendMessageInTransaction."))
}

func keysUnindexed(s *Snapshot, t *sample) *Finding {
	keyed := where(t.messages, func(m *sampled) bool {
		return m.Keys() != "" && s.serving[m.queue.BrokerName].Config["messageIndexEnable"] == "false"
	})
	return t.note(keyed, i18n.T("queries by key or ID do not find its messages"), i18n.T("Set messageIndexEnable=true."))
}

func emptyBodies(_ *Snapshot, t *sample) *Finding {
	return t.note(where(t.messages, func(m *sampled) bool { return m.empty }), i18n.T("messages have an empty body"), i18n.T("Check the producer."))
}

func (m *sampled) isLate() bool { return millis(m.StoreTimestampMs-m.BornTimestampMs) > maxClockSkew }

func slowCommits(_ *Snapshot, t *sample) *Finding {
	slow := where(t.messages, func(m *sampled) bool { return m.transactional() && m.isLate() && !m.committedAsAnnounced() })
	return t.note(slow, i18n.T("transactions are committed {1} after their send", millis(medianTransitMs(slow))), commitSooner)
}

func timestampsDiffer(_ *Snapshot, t *sample) *Finding {
	direct := where(t.messages, (*sampled).direct)
	if ahead := -millis(medianTransitMs(direct)); ahead > maxClockSkew {
		return t.observe(direct, i18n.T("its producers' clock is {1} ahead, which makes scheduled messages late", ahead), i18n.T("Synchronize the clocks."))
	}
	late := where(direct, (*sampled).isLate) // also those that were resent, or replicated from another cluster
	return t.note(late, i18n.T("messages are stored {1} after their born timestamp", millis(medianTransitMs(late))),
		i18n.T("Check the producer's clock and its send latency."))
}

// repeats returns the messages whose identity an earlier one has.
func repeats(messages []*sampled, identity func(*sampled) string) (later []*sampled) {
	seen := map[string]bool{}
	for _, m := range messages {
		if seen[identity(m)] {
			later = append(later, m)
		}
		seen[identity(m)] = true
	}
	return later
}

// duplicatesSent counts equal bodies without a key only if others differ.
func duplicatesSent(_ *Snapshot, t *sample) *Finding {
	if sameID := repeats(t.messages, (*sampled).ID); sameID != nil {
		return t.observe(sameID, i18n.T("messages have the ID of an earlier one"), i18n.T("Use a new message object for each send, and deduplicate retried sends."))
	}
	copies := repeats(t.messages, func(m *sampled) string { return m.Keys() + "\x00" + m.Tags() + "\x00" + string(m.digest[:]) })
	if copies == nil || (copies[0].Keys() == "" && len(t.messages)-len(copies) < minSampled) {
		return nil
	}
	return t.note(copies, i18n.T("messages have the key, tag and body of an earlier one"), i18n.T("Check whether the application sends them twice."))
}

func (t *sample) describeQueues() i18n.Phrase {
	used := map[string]int64{}
	for mq, n := range t.counts {
		if n > 0 {
			used[queueName(mq)] = n
		}
	}
	if len(used) == 0 {
		return i18n.Phrase{}
	}
	return i18n.T("Recent messages are in {1} of its {2} readable {2|queue|queues}: {3}.", len(used), len(t.counts), ranked(used))
}

func (t *sample) describeDelays() i18n.Phrase {
	delayed := where(t.messages, (*sampled).delayed)
	if len(delayed) == 0 {
		return i18n.Phrase{}
	}
	settings := tally(delayed, func(m *sampled) string {
		if level, _ := m.Property(message.PropDelay); !m.has(message.PropTimerOutMs) {
			return "DELAY=" + level
		}
		return "TIMER"
	})
	return i18n.T("The delayed ones became visible after {1} (median). The delay in effect: {2}.", millis(medianTransitMs(delayed)), ranked(settings))
}

// isUneven allows for the differences that arise by chance.
func isUneven(least, most int64) bool { return most >= 3*least+2*minSampled }

func queuesUneven(_ *Snapshot, t *sample) *Finding {
	counts := slices.Collect(maps.Values(t.counts))
	if counts == nil || !isUneven(slices.Min(counts), slices.Max(counts)) {
		return nil
	}
	advice := i18n.T("Check how the producers select queues.")
	if closed := namesWhere(adminclient.SortQueues(t.counts), func(mq protocol.MessageQueue) (string, bool) { return queueName(mq), !t.open[mq] }); closed != nil {
		advice = i18n.T("Check writeQueueNums and the permissions: {1} accept no sends.", closed)
	}
	return note(i18n.T("messages are distributed unevenly"), t.describeQueues(), advice)
}
