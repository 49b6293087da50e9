// SPDX-License-Identifier: Apache-2.0

// pendingscan.go: finds the delayed, scheduled and half messages of one Broker by reading its system topics.

package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
	"rocketd/tools/messagetrack"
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
	topic    string   // if set, only the messages of this topic count
	criteria criteria // further conditions; its topic is ignored
	lists    bool     // next and open are wanted

	levels, timers [len(dueWithin) + 1]int64
	next, open     []pendingMessage // the delayed and scheduled messages that are due first, and the half messages
	transactions   []adminclient.OpenTransaction
	partial        bool            // the counts may be too low, because there were too many messages to read
	readable       map[string]bool // by topic: the user may read its messages
}

// pendingMessage is a row of pendingTable.
type pendingMessage struct {
	ms  int64 // when it is due, or when its transaction began
	row row
}

func newPendingMessages(c criteria) *pendingMessages {
	return &pendingMessages{topic: cmp.Or(c.topic, &doctor.Topic{}).Name, criteria: c, lists: true, readable: map[string]bool{}}
}

func (w *pendingMessages) isFiltered() bool { return w.topic != "" || w.criteria != criteria{} }

// mayList reports whether the user may read the message's own topic, which a Broker does not check for a system topic.
func (rq *request) mayList(w *pendingMessages, m *adminclient.Message) bool {
	if !w.lists {
		return false
	}
	topic := realTopic(m)
	if _, known := w.readable[topic]; !known {
		w.readable[strings.Clone(topic)] = rq.maySearch(topic)
	}
	return w.readable[topic]
}

// selects reports whether a pending message counts. Only a readable one can match a key or text, or the count would reveal it.
func (rq *request) selects(w *pendingMessages, m *adminclient.Message) bool {
	return (w.topic == "" || realTopic(m) == w.topic) && (w.criteria == criteria{} || (rq.mayList(w, m) && rq.matches(w.criteria, m)))
}

// pendingTable is messageTable with a state.
func pendingTable(title i18n.Phrase) section {
	s := messageTable()
	s.Title, s.Empty, s.Columns = title, i18n.T("Nothing to show."), append(s.Columns, textColumn(i18n.T("State")))
	return s
}

func (rq *request) pendingRow(m *adminclient.Message, state cell) row {
	r := rq.messageRow(m)
	state.More = rq.pendingActions(m)
	r.Cells = append(r.Cells, state)
	return r
}

// listDue adds a delayed or scheduled message to the list.
func (rq *request) listDue(w *pendingMessages, m *adminclient.Message, dueMs int64, kind i18n.Phrase) {
	if !rq.mayList(w, m) {
		return
	}
	w.next = append(w.next, pendingMessage{dueMs, rq.pendingRow(m, cell{Text: i18n.T("due {1}", time.UnixMilli(dueMs)), Note: kind})})
	if len(w.next) > 2*maxListedPending {
		w.next = soonest(w.next)
	}
}

func soonest(all []pendingMessage) []pendingMessage {
	slices.SortStableFunc(all, func(a, b pendingMessage) int { return cmp.Compare(a.ms, b.ms) })
	return slices.Clone(first(maxListedPending, all))
}

func rowsOf(all []pendingMessage) (rows []row) {
	for _, m := range all {
		rows = append(rows, m.row)
	}
	return rows
}

// readTransactions finds the open transactions.
func (rq *request) readTransactions(b *doctor.Broker, w *pendingMessages) error {
	rows := map[int64]row{} // by commit log offset
	open, complete, err := rq.SelectTransactions(b.Holder, func(m *adminclient.Message) bool {
		selected := rq.selects(w, m)
		if selected && rq.mayList(w, m) {
			t := adminclient.TransactionOf(m)
			r := rq.pendingRow(m, cell{Text: i18n.T("not committed"), Note: i18n.T("producer group {1}", t.Group)})
			r.Cells[1] = text(i18n.Instant(t.BornMs)) // each check stores the half message again
			rows[m.PhyOffset] = r
		}
		return selected
	})
	for _, t := range open {
		if r, listed := rows[t.PhyOffset]; listed {
			w.open = append(w.open, pendingMessage{t.BornMs, r})
		}
	}
	w.transactions, w.partial = open, w.partial || !complete
	return err
}

// levelQueue is the queue of a delay level, with the offsets [from, end) of its undelivered messages.
type levelQueue struct {
	name      string
	mq        protocol.MessageQueue
	from, end int64
}

func (l levelQueue) label() i18n.Phrase { return i18n.T("level {1} ({2})", l.mq.QueueID+1, l.name) }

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

// countDelayed counts one topic's delayed messages. partial means that time ran out.
func (rq *request) countDelayed(b *doctor.Broker, topic string) (count int64, partial bool, err error) {
	w := pendingMessages{topic: topic}
	err = rq.readLevels(b, &w)
	for _, n := range w.levels {
		count += n
	}
	return count, w.partial, err
}

// filterLevels reads the delayed messages of all topics until time runs out.
func (rq *request) filterLevels(b *doctor.Broker, w *pendingMessages, levels []levelQueue) (err error) {
	inTime := rq.searchBudget()
	for _, level := range levels {
		delay := delayOfLevel(level.name)
		err = cmp.Or(err, rq.Read(b.Addr, level.mq, level.from, level.end, func(m *adminclient.Message) bool {
			due := time.UnixMilli(m.StoreTimestampMs).Add(delay)
			if left := rq.Clock.Until(due); left > 0 && rq.selects(w, m) {
				bucket, _ := slices.BinarySearch(dueWithin[:], left)
				w.levels[bucket]++
				rq.listDue(w, m, due.UnixMilli(), level.label())
			}
			more := inTime()
			w.partial = w.partial || !more
			return more
		}))
	}
	return err
}

// readLevels needs only offsets to count all delayed messages, because each delay level's queue is ordered by due time.
func (rq *request) readLevels(b *doctor.Broker, w *pendingMessages) error {
	levels, err := rq.levelQueues(b)
	if err != nil {
		return err
	}
	if w.isFiltered() {
		return rq.filterLevels(b, w, levels)
	}
	for _, level := range levels {
		delay, mq, from, end := delayOfLevel(level.name), level.mq, level.from, level.end
		err = rq.Read(b.Addr, mq, from, min(from+nextOfLevel, end), func(m *adminclient.Message) bool {
			rq.listDue(w, m, m.StoreTimestampMs+delay.Milliseconds(), level.label())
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
			batch = append(batch, m)
			return true
		})
		for _, m := range slices.Backward(batch) {
			_, recalls := m.Property(message.PropTimerDelUniqKey)
			key, topic, left := i18n.Shorten(m.ID(), 80)+decimal(dueMs(m)), realTopic(m), time.UnixMilli(dueMs(m)).Sub(now)
			known := seen[key] // the timer re-enqueues long delays, so a message can occur twice
			if seen[key] = true; known || recalls || left <= 0 || strings.HasPrefix(topic, message.ReviveTopicPrefix) || !rq.selects(w, m) {
				continue
			}
			bucket, _ := slices.BinarySearch(dueWithin[:], left)
			w.timers[bucket]++
			rq.listDue(w, m, messagetrack.TimerDueMs(m), i18n.T("scheduled"))
		}
	}
	w.partial = w.partial || (end > begin && b.Number("timerCongestNum") > 0)
	return err
}
