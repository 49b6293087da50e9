// SPDX-License-Identifier: Apache-2.0

// discards.go: a bounded table of the messages that a consumer group will never get.

package diagnostics

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// MaxDiscards limits the entries of a table. Beyond it the oldest intended or outdated entry is dropped. If there is
	// none, further topics and groups share one entry for each cause.
	MaxDiscards = 1000
	// maxPlaces is how many of its most recent discards an entry can locate.
	maxPlaces = 32
	// outdatedAfter is how long a full table keeps a loss, so that a weekly check sees it.
	outdatedAfter = 8 * 24 * time.Hour
	// logInterval is the least time between two log lines about one entry.
	logInterval = time.Minute
)

// Causes of a Discard. The doctor also shows a cause that is not listed here.
const (
	CauseReset         = "offset-reset"         // an admin request has moved the group's offset past the messages
	CauseExpired       = "retention"            // the messages were deleted before the group consumed them
	CauseSubscriptions = "subscriptions-differ" // a live member subscribes to the messages, but another one owns their queue
	CauseUnsubscribed  = "subscription-removed" // subscription.hold has released the messages, because their last subscriber is gone

	CauseStartOffset   = "start-offset"           // the messages precede the offset at which a new group has started
	CauseClientSkip    = "client-skip"            // a consumer has moved past messages that it was never given
	CauseNoRetryQueue  = "no-retry-queue"         // a consumer has failed the messages, and the group has retryQueueNums=0
	CauseRedelivery    = "redelivery-failed"      // popped messages were not acknowledged and cannot be delivered again
	CauseFilterError   = "filter-error"           // the group's SQL92 expression cannot be evaluated for the messages
	CauseUnreadable    = "unreadable"             // the consume queue lists the messages, but their records are damaged
	CauseUnresolved    = "transaction-unresolved" // the transactions were neither committed nor rolled back
	CauseUndeliverable = "undeliverable"          // delayed or scheduled messages cannot be written to their topic
	CauseLiteExpired   = "lite-expired"           // lite topics have expired with unconsumed messages
	CauseLightExpired  = "light-retention"        // as CauseExpired, in lite topics or light message queues
	CausePossibleLoss  = "possible-loss"          // the commit log may lack acknowledged messages; their number is unknown
	CauseTruncated     = "truncated"              // a replica has removed what a new master does not have
	CauseQueuesRemoved = "queues-removed"         // the messages are in queues beyond readQueueNums
	CauseTopicDeleted  = "topic-deleted"
	CauseGroupDeleted  = "group-deleted"
	CauseRolledBack    = "rolled-back"
	CauseRecalled      = "recalled"
)

// Discard describes messages that a consumer group, or every group of a topic, will never get.
type Discard struct {
	Topic  string `json:"topic"`           // the topic that the producer sent to; empty if it is unknown
	Group  string `json:"group,omitempty"` // empty if no group gets the messages
	Cause  string `json:"cause"`
	Client string `json:"client,omitempty"` // the client that caused the discard, if any
	Remark string `json:"remark,omitempty"` // one sentence for an operator, with the setting if there is one
	Count  int64  `json:"count"`            // 0 if the number of messages is unknown
}

// Intended reports whether an operator or application has requested the discard, or accepts it by design.
func (d Discard) Intended() bool {
	switch d.Cause {
	case CauseReset, CauseStartOffset, CauseQueuesRemoved, CauseTopicDeleted, CauseGroupDeleted, CauseRolledBack, CauseRecalled, CauseTruncated:
		return true
	}
	return false
}

// Unreadable describes count damaged records from a queue offset on.
func Unreadable(topic, group string, queueID int32, from, count int64) (Discard, Place) {
	return Discard{Topic: topic, Group: group, Cause: CauseUnreadable, Remark: UnreadableRemark, Count: count},
		Place{QueueID: queueID, From: from, End: from + count}
}

// UnreadableRemark is the remark of CauseUnreadable.
const UnreadableRemark = "the commit log has a damaged record"

// DiscardFunc is how a component reaches its Broker's table.
type DiscardFunc func(d Discard, at Place)

// Record calls f unless it is nil.
func (f DiscardFunc) Record(d Discard, at Place) {
	if f != nil {
		f(d, at)
	}
}

// Place locates discarded messages: by the queue offsets From to End (exclusive) in their topic, or by one message ID.
type Place struct {
	QueueID   int32  `json:"queueId"`
	From      int64  `json:"from"`
	End       int64  `json:"end"`
	MessageID string `json:"messageId,omitempty"` // the UNIQ_KEY
}

// Discarded sums the discards with the same topic, group and cause. Client and Remark are those of the most recent one.
type Discarded struct {
	Discard
	Places  []Place `json:"places,omitempty"` // oldest first
	FirstMs int64   `json:"firstMs"`          // age of the first discard
	LastMs  int64   `json:"lastMs"`           // age of the most recent discard
}

type discardKey struct{ topic, group, cause string }

type discardEntry struct {
	Discard
	places              []Place
	first, last, logged time.Time
	restored            int64 // the part of Count that an earlier Broker has recorded, less what Rewind and Withdraw have removed
	undone              bool  // Rewind or Withdraw has removed all its messages
}

// Discards counts discarded messages by topic, consumer group and cause. The zero value is ready to use.
type Discards struct {
	mu      sync.Mutex
	entries map[discardKey]*discardEntry
}

// Add records a discard, and reports whether a log line is due. at is the zero Place if the messages cannot be located.
func (t *Discards) Add(now time.Time, d Discard, at Place) (log bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entry(now, d)
	e.Count, e.last, e.Client, e.Remark = e.Count+d.Count, now, firstLine(d.Client), firstLine(d.Remark)
	e.undone = false
	e.addPlace(at)
	if log = now.Sub(e.logged).Abs() >= logInterval; log {
		e.logged = now
	}
	return log
}

// Restore adds the entries that Report has returned at an earlier time.
func (t *Discards) Restore(reported time.Time, all []Discarded) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range all {
		e := t.entry(reported, d.Discard)
		if e.last.IsZero() {
			e.last, e.Client, e.Remark = reported.Add(-time.Duration(d.LastMs)*time.Millisecond), firstLine(d.Client), firstLine(d.Remark)
		}
		e.first = reported.Add(-time.Duration(d.FirstMs) * time.Millisecond)
		e.Count, e.restored = e.Count+d.Count, e.restored+d.Count
		for _, at := range d.Places {
			e.addPlace(at)
		}
	}
}

// entry returns the entry that counts d, and creates it if necessary.
func (t *Discards) entry(now time.Time, d Discard) *discardEntry {
	key := discardKey{d.Topic, d.Group, d.Cause}
	if t.entries == nil {
		t.entries = map[discardKey]*discardEntry{}
	}
	if t.entries[key] == nil && len(t.entries) >= MaxDiscards && !t.evict(now) {
		key = discardKey{cause: d.Cause}
	}
	if t.entries[key] == nil {
		key = discardKey{firstLine(key.topic), firstLine(key.group), firstLine(key.cause)}
	}
	if t.entries[key] == nil {
		t.entries[key] = &discardEntry{Topic: key.topic, Group: key.group, Cause: key.cause, first: now}
	}
	return t.entries[key]
}

func (t *Discards) evict(now time.Time) bool {
	var oldest *discardEntry
	for _, e := range t.entries {
		if (e.undone || e.Intended() || now.Sub(e.last) > outdatedAfter) && (oldest == nil || e.last.Before(oldest.last)) {
			oldest = e
		}
	}
	if oldest != nil {
		delete(t.entries, discardKey{oldest.Topic, oldest.Group, oldest.Cause})
	}
	return oldest != nil
}

// addPlace extends an adjacent range of the same queue, or replaces the oldest place.
func (e *discardEntry) addPlace(at Place) {
	if e.Topic == "" && at.MessageID == "" || at == (Place{}) {
		return
	}
	at.MessageID = firstLine(at.MessageID)
	adjacent := func(p Place) bool {
		return p.MessageID+at.MessageID == "" && p.QueueID == at.QueueID && p.End == at.From
	}
	if i := slices.IndexFunc(e.places, adjacent); i >= 0 {
		at.From = e.places[i].From
		e.places = slices.Delete(e.places, i, i+1)
	}
	e.places = append(e.places[max(len(e.places)+1-maxPlaces, 0):], at)
}

// ForgetOffsets drops the queue offsets from the matching entries, because a new topic or group of that name reuses them.
// It reports whether any entry matches.
func (t *Discards) ForgetOffsets(match func(Discard) bool) (found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if match(e.Discard) {
			e.places, found = slices.DeleteFunc(e.places, func(p Place) bool { return p.End > 0 }), true
		}
	}
	return found
}

// Rewind removes the discards from an offset of a queue on, because the group reads these messages again. It reports whether
// there were any.
func (t *Discards) Rewind(topic, group string, queueID int32, offset int64) (found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, cause := range []string{CauseReset, CauseStartOffset, CauseClientSkip, CauseSubscriptions, CauseUnsubscribed, CauseFilterError, CauseNoRetryQueue, CauseRedelivery} {
		e := t.entries[discardKey{topic, group, cause}]
		if e == nil {
			continue
		}
		kept := e.places[:0]
		for _, p := range e.places {
			if p.QueueID == queueID && p.End > offset {
				n := min(p.End-max(p.From, offset), e.Count)
				e.Count, e.restored, e.undone, found = e.Count-n, e.restored-n, n == e.Count, true
				if p.End = offset; p.From >= offset {
					continue
				}
			}
			kept = append(kept, p)
		}
		e.places = kept
	}
	return found
}

// Withdraw removes one message from the discards that concern every group, and reports whether it did. An entry locates only
// its most recent messages, so counted says that the caller knows it to include this one.
func (t *Discards) Withdraw(topic, cause, messageID string, counted bool) (found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[discardKey{topic: topic, cause: cause}]
	if e == nil || e.Count == 0 {
		return false
	}
	if i := slices.Index(e.places, Place{MessageID: firstLine(messageID)}); i >= 0 {
		e.places = slices.Delete(e.places, i, i+1)
	} else if !counted {
		return false
	}
	e.Count--
	e.restored--
	e.undone = e.Count == 0
	return true
}

// firstLine returns a bounded copy of the first line of a text.
func firstLine(text string) string {
	text, _, _ = strings.Cut(text, "\n")
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxRemarkBytes)], ""))
}

// Report returns all entries, sorted by topic, group and cause.
func (t *Discards) Report(now time.Time) (all []Discarded) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if !e.undone {
			all = append(all, Discarded{e.Discard, slices.Clone(e.places), now.Sub(e.first).Milliseconds(), now.Sub(e.last).Milliseconds()})
		}
	}
	slices.SortFunc(all, func(a, b Discarded) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Cause, b.Cause))
	})
	return all
}

// Added returns all entries with the counts that Add has recorded, which never decrease.
func (t *Discards) Added() (all []Discard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		all = append(all, Discard{Topic: e.Topic, Group: e.Group, Cause: e.Cause, Count: e.Count - e.restored})
	}
	return all
}
