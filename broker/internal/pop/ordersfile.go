// SPDX-License-Identifier: Apache-2.0

// ordersfile.go: reads and writes consumerOrderInfo.json. Java: QueueLevelConsumerManager.OrderInfo.
// Deviation: an unreadable entry is dropped and its messages are redelivered; Java drops the whole file.

package pop

import (
	"bufio"
	"errors"
	"maps"
	"strings"

	"rocketd/compat/fastjson"
)

// batchText is the JSON form of a batch.
type batchText struct {
	AttemptID   string          `json:"a,omitempty"`
	Acked       int64           `json:"cm"` // bit i is set if the i-th message is acknowledged
	InvisibleMs int64           `json:"i"`
	NotedMs     int64           `json:"l"`
	Offsets     []int64         `json:"o"`            // the first message's queue offset, then the others relative to it
	Before      map[int64]int32 `json:"oc,omitempty"` // number of earlier deliveries, by queue offset
	// when a message is visible again, by queue offset, if that was changed
	VisibleMs map[int64]int64 `json:"ot,omitempty"`
	PopMs     int64           `json:"popTime"`
}

var errOffsets = errors.New("its offsets do not ascend")

func readBatch(q Queue, text fastjson.Raw) (*batch, error) {
	var t batchText
	if err := fastjson.Unmarshal(text, &t); err != nil {
		return nil, err
	}
	b := &batch{
		queue: q, attemptID: t.AttemptID, popMs: t.PopMs, invisibleMs: t.InvisibleMs, recordedMs: t.NotedMs,
		messages: make([]heldMessage, len(t.Offsets)), heapIndex: -1,
	}
	if err := fastjson.Unmarshal(text, &b.unknown); err != nil {
		return nil, err
	}
	for _, known := range []string{"a", "cm", "i", "l", "o", "oc", "ot", "popTime"} {
		delete(b.unknown, known)
	}
	for i, offset := range t.Offsets {
		if i > 0 {
			offset += t.Offsets[0]
			if offset <= b.messages[i-1].offset {
				return nil, errOffsets
			}
		}
		m := heldMessage{offset: offset, visibleMs: t.PopMs + t.InvisibleMs, priorDeliveries: t.Before[offset], acked: uint64(t.Acked)>>i&1 != 0}
		if visibleMs, ok := t.VisibleMs[offset]; ok {
			m.visibleMs = visibleMs
		}
		b.messages[i] = m
	}
	return b, nil
}

// content returns the JSON value of b, including unknown members from the file.
func (b *batch) content() (any, error) {
	t := batchText{
		AttemptID: b.attemptID, InvisibleMs: b.invisibleMs, NotedMs: b.recordedMs, PopMs: b.popMs,
		Before: map[int64]int32{}, VisibleMs: map[int64]int64{},
	}
	for i, m := range b.messages {
		distance := m.offset
		if i > 0 {
			distance -= b.messages[0].offset
		}
		t.Offsets = append(t.Offsets, distance)
		if m.acked {
			t.Acked |= 1 << i
		}
		if m.priorDeliveries > 0 {
			t.Before[m.offset] = m.priorDeliveries
		}
		if m.visibleMs != b.popMs+b.invisibleMs {
			t.VisibleMs[m.offset] = m.visibleMs
		}
	}
	if len(b.unknown) == 0 {
		return t, nil
	}
	text, err := fastjson.Marshal(t)
	members := maps.Clone(b.unknown)
	return members, errors.Join(err, fastjson.Unmarshal(text, &members))
}

// read replaces the table with the contents of the file.
func (o *Orders) read(text []byte) error {
	var file struct {
		Table map[string]fastjson.Raw `json:"table"` // the last ordered pop by topic@group, then by queue id
	}
	unknown := map[string]fastjson.Raw{}
	if err := errors.Join(fastjson.Unmarshal(text, &file), fastjson.Unmarshal(text, &unknown)); err != nil {
		return err
	}
	var all entries
	for name, text := range file.Table {
		if err := all.read(name, text); err != nil {
			o.Log.Warn().Err(err).Str("file", o.Path).Str("queues", name).Msg("dropped an unreadable entry from the saved state of ordered pop consumption; unacknowledged messages of these queues will be redelivered")
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unknown = unknown
	o.replace(all, 0)
	return nil
}

// entries are the contents of a file or a snapshot.
type entries struct {
	batches []*batch
	windows []*window
}

// replace replaces the table, and adds shiftMs to its times. o.mu must be held.
func (o *Orders) replace(all entries, shiftMs int64) {
	for len(o.blocked) > 0 {
		o.blocked.Remove(len(o.blocked) - 1)
	}
	o.queues, o.windows, o.freed = map[Queue]*batch{}, map[Queue]*window{}, nil
	for _, b := range all.batches {
		o.queues[b.queue] = b
		b.shift(shiftMs)
		o.schedule(b)
	}
	for _, w := range all.windows {
		o.adopt(w, shiftMs)
	}
}

func (e *entries) read(name string, text fastjson.Raw) error {
	var texts map[int32]fastjson.Raw
	err := fastjson.Unmarshal(text, &texts)
	topic, group, _ := strings.Cut(name, "@")
	for queueID, text := range texts {
		q := Queue{Topic: topic, Group: group, QueueID: queueID}
		b, wrong := readBatch(q, text)
		var w *window
		if wrong == nil {
			w, wrong = readWindow(b)
		}
		switch {
		case wrong != nil:
			err = errors.Join(err, wrong)
		case w != nil:
			e.windows = append(e.windows, w)
		default:
			e.batches = append(e.batches, b)
		}
	}
	return err
}

// Save drops the pops of queues that are older than 24 hours, and writes the table if it has changed. Windows do not expire.
func (o *Orders) Save() error {
	oldMs := o.nowMs() - ordersRetention.Milliseconds()
	o.mu.Lock()
	for _, b := range o.queues {
		if b.recordedMs < oldMs && b.unblockMs <= o.nowMs() {
			o.drop(b)
		}
	}
	o.mu.Unlock()
	return o.Kept.Save()
}

// Print writes the text of the file.
func (o *Orders) Print(w *bufio.Writer) error {
	names := map[string]map[int32]any{}
	for _, q := range o.known() {
		content, err := o.content(q, true)
		if err != nil {
			return err
		}
		if content != nil {
			addContent(names, q, content)
		}
	}
	o.mu.Lock()
	members := map[string]any{}
	for name, text := range o.unknown {
		members[name] = text
	}
	o.mu.Unlock()
	members["table"], members["orderInfoCount"], members["orderedConsumptionLevel"] = names, len(names), "QUEUE"
	text, err := fastjson.MarshalPretty(members)
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}

// content returns the JSON value of one queue. It locks per queue, so that Print does not block pops for long.
func (o *Orders) content(q Queue, final bool) (any, error) {
	if o.isReset(q) {
		return nil, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := o.windows[q]; w != nil {
		return w.content(o.nowMs(), final)
	}
	if b := o.queues[q]; b != nil {
		return b.content()
	}
	return nil, nil
}

func addContent(names map[string]map[int32]any, q Queue, content any) {
	name := q.Topic + "@" + q.Group
	if names[name] == nil {
		names[name] = map[int32]any{}
	}
	names[name][q.QueueID] = content
}
