// SPDX-License-Identifier: Apache-2.0

// pending.go: the page of messages that are not deliverable yet: delayed, scheduled (timer) and half messages.

package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// dueWithin are the histogram buckets for the time until delivery. One more bucket holds everything later.
var dueWithin = [...]time.Duration{time.Minute, 5 * time.Minute, time.Hour, 24 * time.Hour}

const (
	maxTimersRead    = 20_000 // newest timer messages read per Broker; no request lists only the pending ones
	nextOfLevel      = 5
	maxListedPending = 10 * pageRows
)

// pendingMessages summarizes the pending messages on one Broker.
type pendingMessages struct {
	topic          string // if set, readTimers counts only the messages of this topic
	levels, timers [len(dueWithin) + 1]int64
	next           []pendingMessage
	undecided      []*adminclient.Undecided
	partial        bool // the counts may be too low, because there were too many messages to read
	failed         bool
}

type pendingMessage struct {
	dueMs       int64
	topic       string
	link, cause cell
}

func (rq *request) pending() (*page, error) {
	brokers := rq.cluster.AllServing()
	all := make([]pendingMessages, len(brokers))
	adminclient.Each(brokers, func(i int, b *doctor.Broker) {
		w := &all[i]
		undecided, complete, err := rq.UndecidedAt(b.Holder)
		rq.failed(b.Name, err)
		w.undecided, w.partial = undecided, !complete
		w.failed = rq.failed(b.Name, cmp.Or(b.Err, rq.readLevels(b, w), rq.readTimers(b, w)))
	})
	p := &page{Nav: "waiting", Title: i18n.T("Pending messages"), Findings: rq.findings(func(f *doctor.Finding) bool { return f.Page == "waiting" })}
	open := section{Title: i18n.T("Unresolved transactions"), Empty: i18n.T("Nothing to show."), Columns: []column{
		textColumn(i18n.T("Producer group")), textColumn(i18n.T("Broker")), numberColumn(i18n.T("Messages")), numberColumn(i18n.T("Oldest")), numberColumn(i18n.T("Producers")),
	}}
	var total pendingMessages
	var unreachable, partial []string
	for i, w := range all {
		for bucket := range w.levels {
			total.levels[bucket] += w.levels[bucket]
			total.timers[bucket] += w.timers[bucket]
		}
		if total.next = append(total.next, w.next...); w.failed {
			unreachable = append(unreachable, brokers[i].Name)
		} else if w.partial {
			partial = append(partial, brokers[i].Name)
		}
		if more := len(w.undecided) - pageRows; more > 0 {
			open.Links = append(open.Links, text(i18n.T("{1}: {2}", brokers[i].Name, i18n.T("and {1} more", more))))
		}
		for _, u := range first(pageRows, w.undecided) {
			producers := text(u.Producers)
			if u.Producers == 0 {
				producers = cell{Text: i18n.T("none"), Level: doctor.Critical}
			}
			open.add(text(u.Group), text(brokers[i].Name), text(u.Count), rq.age(u.OldestMs), producers)
		}
	}
	if partial != nil {
		p.notice(doctor.Warning, i18n.T("{1} has too many scheduled messages or transactions to read, so these counts may be low. The metrics have the totals.", strings.Join(partial, ", ")))
	}
	due := section{Title: i18n.T("Due within"), Columns: []column{textColumn(i18n.T("Type"))}}
	levels, timers := []cell{text(i18n.T("delayed or retry"))}, []cell{text(i18n.T("scheduled"))}
	for bucket := range total.levels {
		heading := numberColumn(i18n.T("later"))
		if bucket < len(dueWithin) {
			heading.Label = []i18n.Phrase{i18n.T("{1} min", 1), i18n.T("{1} min", 5), i18n.T("{1} h", 1), i18n.T("{1} h", 24)}[bucket]
		}
		due.Columns, levels, timers = append(due.Columns, heading), append(levels, sum(total.levels[bucket], unreachable)), append(timers, sum(total.timers[bucket], unreachable))
	}
	due.add(levels...)
	due.add(timers...)
	next := section{Title: i18n.T("Next to be delivered"), Empty: i18n.T("Nothing to show."), Columns: []column{textColumn(i18n.T("Due")), textColumn(i18n.T("Message")), textColumn(i18n.T("Topic")), textColumn(i18n.T("Type"))}}
	for _, w := range paged(rq, &next, soonest(total.next)) {
		topic := topicLink(w.topic)
		if rq.cluster.Topic(w.topic) == nil {
			topic = cell{Text: w.topic, Note: i18n.T("The topic {1} does not exist on any reachable Broker.", w.topic)}
		}
		next.add(text(time.UnixMilli(w.dueMs)), w.link, topic, w.cause)
	}
	if len(next.Rows) > 0 {
		next.Lead = i18n.T("At most {1} messages are listed, and only the first {2} of each delay level.", maxListedPending, nextOfLevel)
	}
	p.add(due, open)
	p.add(append(rq.discardedPending(), next)...)
	return p, nil
}

func soonest(all []pendingMessage) []pendingMessage {
	slices.SortStableFunc(all, func(a, b pendingMessage) int { return cmp.Compare(a.dueMs, b.dueMs) })
	return slices.Clone(first(maxListedPending, all))
}

// levelQueue is the queue of a delay level, with the offsets [from, end) of its undelivered messages.
type levelQueue struct {
	name      string
	mq        protocol.MessageQueue
	from, end int64
}

func (rq *request) levelQueues(b *doctor.Broker) (levels []levelQueue, err error) {
	stats, err := rq.TopicStatsAt(b.Addr, message.ScheduleTopic)
	if err != nil {
		return nil, err
	}
	for i, name := range strings.Fields(b.Config["messageDelayLevel"]) {
		mq := protocol.MessageQueue{Topic: message.ScheduleTopic, BrokerName: b.Name, QueueID: int32(i)}
		q, listed := stats.OffsetTable[mq]
		from, end := q.MinOffset, q.MaxOffset
		if !listed { // more delay levels are configured than the topic has queues
			if from, end, err = rq.Span(b.Addr, mq, 0, 0); err != nil {
				return nil, err
			}
		}
		progress, _, _ := strings.Cut(b.Status["scheduleMessageOffset_"+decimal(i+1)], ",")
		delivered, _ := strconv.ParseInt(progress, 10, 64) // 0 if the level has delivered nothing yet
		levels = append(levels, levelQueue{name, mq, max(from, delivered), end})
	}
	return levels, nil
}

// countDelayed counts one topic's delayed messages by reading those of all topics. partial means that time ran out.
func (rq *request) countDelayed(b *doctor.Broker, topic string) (count int64, partial bool, err error) {
	levels, err := rq.levelQueues(b)
	inTime := rq.searchBudget()
	for _, level := range levels {
		dueIfBefore := rq.Clock.Now().Add(-delayOfLevel(level.name)).UnixMilli()
		err = cmp.Or(err, rq.Read(b.Addr, level.mq, level.from, level.end, func(m *adminclient.Message) bool {
			if realTopic(m) == topic && m.StoreTimestampMs > dueIfBefore {
				count++
			}
			partial = !inTime()
			return !partial
		}))
	}
	return count, partial, err
}

// readLevels counts delayed messages from offsets alone, because each delay level's queue is ordered by due time.
func (rq *request) readLevels(b *doctor.Broker, w *pendingMessages) error {
	levels, err := rq.levelQueues(b)
	if err != nil {
		return err
	}
	for i, level := range levels {
		name, delay, mq, from, end := level.name, delayOfLevel(level.name), level.mq, level.from, level.end
		err = rq.Read(b.Addr, mq, from, min(from+nextOfLevel, end), func(m *adminclient.Message) bool {
			w.next = append(w.next, pendingMessage{m.StoreTimestampMs + delay.Milliseconds(), realTopic(m), messageLink(m), text(i18n.T("level {1} ({2})", i+1, name))})
			return true
		})
		for bucket := 0; from < end && err == nil; bucket++ {
			to := end
			if bucket < len(dueWithin) && dueWithin[bucket] < delay {
				to, _, err = rq.Span(b.Addr, mq, rq.Clock.Now().Add(dueWithin[bucket]-delay).UnixMilli(), 0)
			}
			to = min(max(to, from), end)
			w.levels[bucket], from = w.levels[bucket]+to-from, to
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readTimers reads the timer topic backwards, so that it sees a recall before the message that it cancels.
func (rq *request) readTimers(b *doctor.Broker, w *pendingMessages) error {
	mq := protocol.MessageQueue{Topic: message.TimerTopic, BrokerName: b.Name}
	begin, end, err := rq.Span(b.Addr, mq, 0, 0)
	seen, now, lowest := map[string]bool{}, rq.Clock.Now(), max(begin, end-maxTimersRead)
	for inTime := rq.searchBudget(); err == nil && end > lowest && inTime(); end -= adminclient.PullBatch {
		var batch []*adminclient.Message
		err = rq.Read(b.Addr, mq, max(end-adminclient.PullBatch, begin), end, func(m *adminclient.Message) bool {
			m.Body, batch = nil, append(batch, m)
			return true
		})
		for _, m := range slices.Backward(batch) {
			_, recalls := m.Property(message.PropTimerDelUniqKey)
			key, topic, left := i18n.Shorten(m.ID(), 80)+decimal(dueMs(m)), strings.Clone(realTopic(m)), time.UnixMilli(dueMs(m)).Sub(now)
			known := seen[key] // the timer re-enqueues long delays, so a message can occur twice
			if seen[key] = true; known || recalls || left <= 0 || strings.HasPrefix(topic, message.ReviveTopicPrefix) || w.topic != "" && topic != w.topic {
				continue
			}
			bucket, _ := slices.BinarySearch(dueWithin[:], left)
			w.timers[bucket]++
			cause := text(i18n.T("scheduled"))
			if rq.mayChange() && b.Config["recallMessageEnable"] == "true" {
				cause.More = []cell{{Text: i18n.T("Recall…"), Plan: values("change", "recall", "broker", b.Name, "id", m.MsgID)}}
			}
			if w.next = append(w.next, pendingMessage{dueMs(m), topic, messageLink(m), cause}); len(w.next) > 2*maxListedPending {
				w.next = soonest(w.next)
			}
		}
	}
	w.partial = w.partial || end > begin && b.Number("timerCongestNum") > 0
	return err
}

func (rq *request) planRecall() (*plan, error) {
	m, err := rq.formMessage()
	if err != nil {
		return nil, err
	}
	due, topic := time.UnixMilli(dueMs(m)), realTopic(m)
	if m.Body = nil; m.Topic != message.TimerTopic || m.UniqKey() == "" || !due.After(rq.Clock.Now()) {
		return nil, reject(http.StatusConflict, i18n.T("Only a scheduled message that has an ID and is not due yet can be recalled."))
	}
	p := &plan{title: i18n.T("Recall 1 message for {1}", topic), back: "waiting"}
	p.notice(doctor.Warning, i18n.T("No consumer group will receive the message. This cannot be undone."))
	p.add(section{Facts: []tile{{i18n.T("Message"), messageLink(m)}, {i18n.T("Keys"), text(m.Keys())}, {i18n.T("Due"), text(due)}}})
	p.execute = func(rq *request, o *outcome) error {
		// Rebuild the recall handle that the producer received when it sent the message.
		handle := protocol.RecallHandle{Topic: topic, BrokerName: m.Holder.Name, TimeText: decimal(dueMs(m) + 1), UniqKey: m.UniqKey()}
		o.result, o.details = i18n.T("The message will not be delivered."), m.MsgID
		_, err := rq.CallBroker(m.Holder.Addr, adminclient.Request(protocol.RecallMessage, protocol.RecallMessageHeader{ProducerGroup: producerGroup, Topic: topic, RecallHandle: handle.String()}))
		return err
	}
	return p, nil
}
