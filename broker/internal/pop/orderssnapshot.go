// SPDX-License-Identifier: Apache-2.0

// orderssnapshot.go: the unacknowledged ordered pops, for replication. Entries have the format of consumerOrderInfo.json.

package pop

import (
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/hold"
)

// Snapshot returns the pops with unacknowledged messages, or nil if there are none.
func (o *Orders) Snapshot() ([]byte, error) { return o.snapshot(false) }

// FinalSnapshot is Snapshot for a master whose successor gets all further acks. Recent pops keep their whole invisible time.
func (o *Orders) FinalSnapshot() ([]byte, error) { return o.snapshot(true) }

func (o *Orders) snapshot(final bool) ([]byte, error) {
	names := map[string]map[int32]any{}
	for _, b := range o.unacknowledged(final) {
		content, err := b.content()
		if err != nil {
			return nil, err
		}
		addContent(names, b.queue, content)
	}
	if len(names) == 0 {
		return nil, nil
	}
	return fastjson.Marshal(names)
}

func (o *Orders) unacknowledged(final bool) (copies []batch) {
	nowMs := o.nowMs()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, b := range o.queues {
		if b.done() == len(b.messages) {
			continue
		}
		c := *b
		c.messages = slices.Clone(b.messages)
		for i, m := range c.messages {
			if !final {
				c.messages[i].visibleMs = hold.UntilMs(nowMs, b.recordedMs, m.visibleMs)
			}
		}
		copies = append(copies, c)
	}
	return copies
}

// Apply replaces the table with a Snapshot, and adds shiftMs to its times. Pop times stay, because receipts contain them.
func (o *Orders) Apply(snapshot []byte, shiftMs int64) error {
	var names map[string]fastjson.Raw
	if err := fastjson.Unmarshal(snapshot, &names); err != nil {
		return err
	}
	queues := map[Queue]*batch{}
	for name, text := range names {
		if err := readQueues(name, text, queues); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, b := range o.queues {
		o.drop(b)
	}
	o.queues = queues
	for _, b := range queues {
		b.recordedMs += shiftMs
		for i := range b.messages {
			b.messages[i].visibleMs += shiftMs
		}
		o.changed(b)
	}
	return nil
}
