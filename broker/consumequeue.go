// SPDX-License-Identifier: Apache-2.0

// consumequeue.go: QUERY_CONSUME_QUEUE(321) shows admin tools the raw consume queue entries, and whether they match a
// group's filter. Java: AdminBrokerProcessor.queryConsumeQueue.
// Outcomes: Success, also for an offset outside the queue (the remark says so); SystemError for an unknown queue.
// Deviation: a response may span several consume queue files, and its size is limited.

package broker

import (
	"context"
	"fmt"

	"rocketd/broker/internal/clients"
	"rocketd/compat/fastjson"
	"rocketd/internal/filter"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
	"rocketd/store/metadata"
)

// Limits of a QUERY_CONSUME_QUEUE response: the number of entries, and the bytes of their ConsumeQueueExt data as text.
const (
	maxQueueEntries = 10_000
	maxQueueText    = protocol.MaxFrameBytes / 2
)

// queueViewer serves QUERY_CONSUME_QUEUE.
type queueViewer struct {
	store     func() *store.Store
	consumers *clients.Consumers
	filters   *metadata.Filters
}

func (v *queueViewer) consumeQueue(_ context.Context, c *remoting.Call, h *protocol.ConsumeQueueHeader) (*protocol.Empty, error) {
	first, _, _ := v.store().QueueRangeWithUnconfirmed(h.Topic, h.QueueID) // archived messages have no entries, and expired ones do
	_, end, ok := v.store().QueueRange(h.Topic, h.QueueID)
	if !ok {
		return nil, failure.NotFound.Errorf(protocol.SystemError, "%d@%s is not exist!", h.QueueID, h.Topic)
	}
	if h.Index < first || h.Index >= end {
		c.SetStatus(protocol.Success, fmt.Sprintf("Index %d of %d@%s is not exist!", h.Index, h.QueueID, h.Topic))
		return nil, nil
	}
	body := protocol.ConsumeQueueUnits{MaxQueueIndex: end, MinQueueIndex: first, QueueData: []protocol.ConsumeQueueUnit{}}
	var matches func(ext *store.ExtUnit) bool
	if _, hasGroup := c.Request().Field("consumerGroup"); hasGroup {
		var err error
		if matches, err = v.groupFilter(h.ConsumerGroup, h.Topic, &body); err != nil {
			return nil, err
		}
	}
	text := 0
	for offset := h.Index; offset < end && len(body.QueueData) < int(min(h.Count, maxQueueEntries)) && text < maxQueueText; offset++ {
		u, ok := v.store().QueueUnit(h.Topic, h.QueueID, offset)
		if !ok {
			break
		}
		entry, err := entryResponse(u, matches)
		if err != nil {
			return nil, err
		}
		text += len(entry.ExtendDataJSON) + len(entry.BitMap)
		body.QueueData = append(body.QueueData, entry)
	}
	c.SetStatus(protocol.Success, unsetRemark)
	return nil, c.SetJSONBody(body)
}

// groupFilter adds a group's subscription and SQL filter, even an expired one, to the response. It returns a function
// that matches ConsumeQueueExt data against them, or nil if the group is offline.
func (v *queueViewer) groupFilter(group, topic string, body *protocol.ConsumeQueueUnits) (func(ext *store.ExtUnit) bool, error) {
	body.FilterData = fmt.Sprintf("%s@%s is not online!", group, topic)
	sub, ok := v.consumers.Subscription(group, topic)
	if !ok {
		return nil, nil
	}
	printable := clients.PrintableSubscription(sub)
	f, _ := v.filters.Get(group, topic)
	text, err := fastjson.MarshalPretty(f)
	body.SubscriptionData, body.FilterData = &printable, string(text)
	return extMatcher(sub, f), err
}

// extMatcher returns a function that matches ConsumeQueueExt data against a subscription. f is its SQL filter, or nil.
func extMatcher(sub *protocol.SubscriptionData, f *metadata.Filter) func(ext *store.ExtUnit) bool {
	if filter.IsTag(sub.ExpressionType) {
		tags := filter.Tags(sub)
		return func(ext *store.ExtUnit) bool { return tags == nil || tags(ext.TagsCode) }
	}
	if f == nil || sub.ClassFilterMode {
		return func(*store.ExtUnit) bool { return true }
	}
	return extFilter(f)
}

// entryResponse converts a consume queue entry for the response. The filter is evaluated only on ConsumeQueueExt data.
func entryResponse(u store.QueueUnit, matches func(ext *store.ExtUnit) bool) (protocol.ConsumeQueueUnit, error) {
	entry := protocol.ConsumeQueueUnit{PhysicOffset: u.PhyOffset, PhysicSize: u.Size, TagsCode: u.TagsCode}
	switch {
	case u.ExtLost:
		entry.Msg = fmt.Sprint("Cq extend not exist!addr: ", u.TagsCode)
	case u.Ext != nil:
		ext := protocol.ConsumeQueueExtension{StoreTimestampMs: u.Ext.StoreTimestampMs, SizeBytes: int32(u.Ext.Size()), TagsCode: u.Ext.TagsCode}
		for _, b := range u.Ext.Bitmap {
			ext.FilterBitMap = append(ext.FilterBitMap, int8(b))
		}
		text, err := fastjson.Marshal(ext)
		if err != nil {
			return entry, err
		}
		entry.ExtendDataJSON, entry.BitMap = string(text), filter.BitsText(u.Ext.Bitmap)
		entry.Eval = matches != nil && matches(u.Ext)
	}
	return entry, nil
}
