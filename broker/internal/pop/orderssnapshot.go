// SPDX-License-Identifier: Apache-2.0

// orderssnapshot.go: the unacknowledged ordered pops, for replication. Entries have the format of consumerOrderInfo.json.

package pop

import (
	"maps"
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
	copies, windows := o.unacknowledged(final)
	for _, b := range copies {
		content, err := b.content()
		if err != nil {
			return nil, err
		}
		addContent(names, b.queue, content)
	}
	for _, q := range windows {
		content, err := o.content(q, final)
		if err != nil {
			return nil, err
		}
		if content != nil {
			addContent(names, q, content)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	return fastjson.Marshal(names)
}

func (o *Orders) unacknowledged(final bool) (copies []batch, windows []Queue) {
	nowMs := o.nowMs()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, b := range o.queues {
		if b.done() < len(b.messages) {
			copies = append(copies, b.copyAt(nowMs, final))
		}
	}
	return copies, slices.Collect(maps.Keys(o.windows))
}

// copyAt returns b as a snapshot has it.
func (b *batch) copyAt(nowMs int64, final bool) batch {
	c := *b
	c.messages = slices.Clone(b.messages)
	for i, m := range c.messages {
		if !final {
			c.messages[i].visibleMs = hold.UntilMs(nowMs, b.recordedMs, m.visibleMs)
		}
	}
	return c
}

func (b *batch) shift(ms int64) {
	b.recordedMs += ms
	for i := range b.messages {
		b.messages[i].visibleMs += ms
	}
}

// Apply replaces the table with a Snapshot, and adds shiftMs to its times. Pop times stay, because receipts contain them.
func (o *Orders) Apply(snapshot []byte, shiftMs int64) error {
	var names map[string]fastjson.Raw
	if err := fastjson.Unmarshal(snapshot, &names); err != nil {
		return err
	}
	var all entries
	for name, text := range names {
		if err := all.read(name, text); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queues)+len(o.windows)+len(names) > 0 {
		o.Changed()
	}
	o.replace(all, shiftMs)
	return nil
}
