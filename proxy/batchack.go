// SPDX-License-Identifier: Apache-2.0

// batchack.go: turns an AckMessage call with several entries into one BATCH_ACK_MESSAGE request, with one bitmap per
// popped queue. Java's Proxy does this with enableBatchAck.

package proxy

import (
	"context"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// maxBitmapSpan limits the range of queue offsets that one bitmap covers.
const maxBitmapSpan = 1024

func (s *Server) acknowledgeAll(ctx context.Context, c *client, topic, group string, entries []*v2.AckMessageEntry) []error {
	errs, receipts, renewed := make([]error, len(entries)), make([]*receipt, len(entries)), make([]*heldMessage, len(entries))
	for i, e := range entries {
		receipts[i], renewed[i], errs[i] = s.takeReceipt(c, e.GetReceiptHandle(), e.GetLiteTopic())
	}
	if s.batchAck(ctx, c, topic, group, receipts) {
		for _, r := range receipts {
			s.afterAck(topic, group, r)
		}
		return errs
	}
	forPopped(len(receipts), func(i int) bool { return errs[i] != nil || receipts[i].isOrdered() }, func(i int) {
		if errs[i] == nil {
			errs[i] = s.acknowledge(ctx, c, topic, group, receipts[i])
		}
		if errs[i] != nil && renewed[i] != nil {
			c.hold(entries[i].GetReceiptHandle(), renewed[i])
		}
	})
	return errs
}

// batchAck tries to acknowledge all non-nil receipts with one request. If it returns false, the caller must acknowledge
// them individually, which yields an error for each message.
func (s *Server) batchAck(ctx context.Context, c *client, topic, group string, receipts []*receipt) bool {
	body, count := protocol.BatchAckBody{}, 0
	for _, r := range receipts {
		if r == nil {
			continue
		}
		bit := r.Offset - r.StartOffset
		if count++; count > 1 && r.BrokerName != body.BrokerName || bit < 0 || bit >= maxBitmapSpan || r.liteTopic != "" {
			return false
		}
		body.BrokerName = r.BrokerName
		bits := bitmapFor(&body, topic, group, r)
		for int(bit/8) >= len(*bits) {
			*bits = append(*bits, 0)
		}
		(*bits)[bit/8] |= 1 << (bit % 8)
	}
	if count < 2 {
		return false
	}
	if _, err := s.topic(ctx, topic); err != nil { // the Broker does not report an unknown topic in a batch
		return false
	}
	text, err := fastjson.Marshal(&body)
	if err != nil {
		return false
	}
	resp, err := request[protocol.Empty](ctx, c, body.BrokerName, protocol.BatchAckMessage, nil, text)
	return err == nil && resp.Code == protocol.Success
}

// bitmapFor returns the bitmap in body for the pop and queue of r, adding one if necessary.
func bitmapFor(body *protocol.BatchAckBody, topic, group string, r *receipt) *protocol.BitSet {
	for i := range body.Acks {
		if a := &body.Acks[i]; a.QueueID == r.QueueID && a.StartOffset == r.StartOffset && a.PopTimeMs == r.PopTimeMs &&
			a.InvisibleMs == r.InvisibleMs && a.ReviveQueue == r.ReviveQueue && a.Retry == r.Retry {
			return &a.Bits
		}
	}
	body.Acks = append(body.Acks, protocol.BatchAck{
		ConsumerGroup: group, Topic: topic, Retry: r.Retry, StartOffset: r.StartOffset, QueueID: r.QueueID, ReviveQueue: r.ReviveQueue,
		PopTimeMs: r.PopTimeMs, InvisibleMs: r.InvisibleMs,
	})
	return &body.Acks[len(body.Acks)-1].Bits
}
