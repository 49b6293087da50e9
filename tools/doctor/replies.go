// SPDX-License-Identifier: Apache-2.0

// replies.go: request messages whose reply is late or missing.

package doctor

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/i18n"
)

// maxRequests limits the requests that a review reads from one topic, and the replies from one Broker.
const maxRequests = 2048

// goMessageID matches an IPv4 address, a process ID, the class loader ID that is 0 in the Go client, a time and a counter.
var goMessageID = regexp.MustCompile(`^[[:xdigit:]]{12}0{8}[[:xdigit:]]{12}$`)

// requestTimeout returns 0 if it is unknown. The property TTL has milliseconds, except that the Go client rounds down to seconds.
func (m *sampled) requestTimeout() time.Duration {
	ttl, isRequest := m.Property(message.PropTTL)
	if id, _ := m.Property(message.PropUniqKey); isRequest && goMessageID.MatchString(id) {
		return time.Duration(positive(ttl)+1) * time.Second
	}
	return millis(positive(ttl))
}

// readReplies returns the store time of the recent replies by correlation ID. From completeMs on, none is missing.
func (r *reviewer) readReplies() (storedMs map[string]int64, completeMs int64) {
	storedMs = map[string]int64{}
	for _, b := range r.AllServing() {
		mq := protocol.MessageQueue{Topic: b.Cluster + message.ReplyTopicSuffix, BrokerName: b.Name}
		first, end, err := r.admin.Span(b.Addr, mq, r.At.Add(-lookBack).UnixMilli(), 0)
		replies, oldestMs := r.readNewest(mq, end, min(end-first, maxRequests), maxSampleBytes), r.At.UnixMilli()
		for _, m := range replies {
			id, _ := m.Property(message.PropCorrelationID)
			storedMs[id], oldestMs = min(cmp.Or(storedMs[id], m.StoreTimestampMs), m.StoreTimestampMs), min(oldestMs, m.StoreTimestampMs)
		}
		if err != nil || int64(len(replies)) < end-first {
			completeMs = max(completeMs, oldestMs)
		}
	}
	return storedMs, completeMs
}

// findTimeouts compares a topic's recent requests with the stored replies. It needs one reply, which shows that the
// Brokers store them.
func (r *reviewer) findTimeouts(s *sample) (evidence i18n.Phrase) {
	if !slices.ContainsFunc(s.messages, func(m *sampled) bool { return m.has(message.PropReplyToClient) }) {
		return i18n.Phrase{}
	}
	repliedMs, completeMs := r.replies()
	var failedMs []int64
	slowestMs := int64(-1)
	for mq := range s.counts {
		n := min(r.countSince(mq, s.readable[mq], r.At.Add(-lookBack).UnixMilli()), int64(maxRequests/len(s.counts)))
		for _, m := range r.readNewest(mq, s.readable[mq].MaxOffset, n, maxSampleBytes/len(s.counts)) {
			id, _ := m.Property(message.PropCorrelationID)
			timeoutMs := m.requestTimeout().Milliseconds()
			atMs, replied := repliedMs[id]
			if timeoutMs == 0 || id == "" || (!replied && m.StoreTimestampMs < completeMs) {
				continue
			}
			if replied {
				slowestMs = max(slowestMs, atMs-m.StoreTimestampMs)
			}
			if cmp.Or(atMs, r.At.Add(-maxClockSkew).UnixMilli())-m.StoreTimestampMs > timeoutMs {
				failedMs = append(failedMs, m.StoreTimestampMs)
			}
		}
	}
	if failedMs == nil || slowestMs < 0 {
		return i18n.Phrase{}
	}
	return i18n.T("{1} {1|request|requests} to {2}, sent from {3} to {4}, got a reply only after the timeout, or none. The slowest reply took {5}.",
		len(failedMs), s.Name, time.UnixMilli(slices.Min(failedMs)), time.UnixMilli(slices.Max(failedMs)), millis(slowestMs))
}

func repliesMissing(s *Snapshot, r reader) *Finding {
	var unanswered []*sampled
	for _, m := range r.messages {
		client, isRequest := m.Property(message.PropReplyToClient)
		timeout, stored := m.requestTimeout(), time.UnixMilli(m.StoreTimestampMs)
		if !isRequest || timeout == 0 || s.At.Sub(stored) > lookBack {
			continue
		}
		for _, c := range s.reportsOf(r.group).members {
			if took := millis(int64(c.StatusTable[r.Name].ConsumeRT)); took >= timeout && m == r.messages[len(r.messages)-1] {
				return observation(i18n.T("replies arrive after the requests have timed out"),
					i18n.T("The timeout is {1} ms, but the listener of {2} takes {3} ms.", timeout.Milliseconds(), c.id, took.Milliseconds()),
					i18n.T("Raise the timeout of request()."))
			}
		}
		if s.At.Sub(stored) >= timeout+maxClockSkew && s.hasNoReplySince(client, stored) {
			unanswered = append(unanswered, m)
		}
	}
	if !r.timeouts.IsZero() {
		return observation(i18n.T("requests have timed out"), r.timeouts, i18n.T("Check the consumers' logs."))
	}
	return r.observe(unanswered, i18n.T("requests get no reply"), i18n.T("Send the result of MessageUtil.createReplyMessage with a producer."))
}

// hasNoReplySince is false unless all masters have recorded their replies since then: any of them may pass on a reply.
func (s *Snapshot) hasNoReplySince(client string, since time.Time) bool {
	return !slices.ContainsFunc(s.AllServing(), func(b *Broker) bool {
		if b.Err != nil || b.report == nil || b.report.Replies == nil || b.Number("bootTimestamp") > since.UnixMilli() {
			return true
		}
		return slices.ContainsFunc([]string{client, ""}, func(id string) bool {
			ageMs, replied := b.report.Replies.LastMs[id]
			return replied && millis(ageMs) <= s.At.Sub(since)+maxClockSkew
		})
	})
}
