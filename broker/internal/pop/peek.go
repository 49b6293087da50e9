// SPDX-License-Identifier: Apache-2.0

// PEEK_MESSAGE(200052), NOTIFICATION(200054), POLLING_INFO(200055): report what a consumer group could pop and how many
// pops are waiting, without popping anything. Proxies long-poll with NOTIFICATION. Java: PeekMessageProcessor,
// NotificationProcessor, PollingInfoProcessor.
// Rejections: check.go.
// Outcomes: Success; PullNotFound for a peek without messages.

package pop

import (
	"cmp"
	"context"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
)

const maxPeekMessages = 10_000

// PollingInfo serves POLLING_INFO.
func (s *Service) PollingInfo(_ context.Context, c *remoting.Call, h *protocol.PollingInfoHeader) (*protocol.PollingInfoResult, error) {
	if _, err := s.checkPeek(c, h.ConsumerGroup, h.Topic, h.QueueID); err != nil {
		return &protocol.PollingInfoResult{}, err
	}
	c.SetStatus(protocol.Success, rpc.UnsetRemark)
	waiting := s.queues.Waiting(Queue{Topic: h.Topic, Group: h.ConsumerGroup, QueueID: h.QueueID})
	return &protocol.PollingInfoResult{PollingNum: int32(waiting)}, nil
}

// Notify serves NOTIFICATION.
func (s *Service) Notify(_ context.Context, c *remoting.Call, h *protocol.NotificationHeader) (*protocol.NotificationResult, error) {
	header := &protocol.PopHeader{
		ConsumerGroup: h.ConsumerGroup, Topic: h.Topic, QueueID: h.QueueID, MaxMsgNums: 1, PollMs: h.PollMs, BornMs: s.nowMs(),
		ExpressionType: h.ExpressionType, Expression: h.Expression, Order: h.Order, AttemptID: h.AttemptID,
	}
	return s.notifyOnce(c, header, true)
}

// notifyOnce reports whether a pop would return a message, or parks the call until one would.
func (s *Service) notifyOnce(c *remoting.Call, header *protocol.PopHeader, first bool) (*protocol.NotificationResult, error) {
	c.SetStatus(protocol.Success, rpc.UnsetRemark)
	result := new(protocol.NotificationResult)
	// A Proxy's request outlives its consumers, and must not auto-create the group that was deleted after they stopped.
	if _, exists := s.Groups.Get(header.ConsumerGroup); !first && (!exists || s.HandingOver()) {
		return result, nil
	}
	topic, err := s.checkPeek(c, header.ConsumerGroup, header.Topic, header.QueueID)
	if err != nil {
		return result, err
	}
	match, err := s.filter(c.PeerID(), header, first, true)
	if err != nil {
		return result, err
	}
	if match.Wakes != nil { // only a pop skips the messages on which the filter fails
		match.Record = match.Wakes
	}
	t := s.newPeek(header, match)
	t.peer, t.notifies = c.PeerID(), true
	if t.guard, err = s.guard(c.PeerID(), header, first, true); err != nil {
		return result, err
	}
	t.readAll(topic)
	t.body.Release()
	// an unfinished filter scan counts too; a pop will continue it, or report the error
	if result.HasMsg = t.body.bytes > 0 || t.more || t.err != nil; result.HasMsg {
		return result, nil
	}
	switch s.parkPop(c, t, func() (any, error) { return s.notifyOnce(c, header, false) }) {
	case protocol.Success:
		return nil, remoting.Parked
	case protocol.PollingFull:
		result.PollingFull = true
	}
	return result, nil
}

// Peek serves PEEK_MESSAGE.
func (s *Service) Peek(_ context.Context, c *remoting.Call, h *protocol.PeekHeader) (*protocol.PopResult, error) {
	topic, err := s.checkPeek(c, h.ConsumerGroup, h.Topic, h.QueueID)
	if err != nil {
		return &protocol.PopResult{}, err
	}
	if h.MaxMsgNums < 0 || h.MaxMsgNums > maxPeekMessages {
		return &protocol.PopResult{}, protocol.Errorf(protocol.SystemError, "maxMsgNums=%d: must be between 0 and %d", h.MaxMsgNums, maxPeekMessages)
	}
	header := &protocol.PopHeader{ConsumerGroup: h.ConsumerGroup, Topic: h.Topic, QueueID: h.QueueID, MaxMsgNums: h.MaxMsgNums}
	t := s.newPeek(header, Filter{})
	t.scansAll = true
	if t.readAll(topic); t.body.bytes > 0 {
		c.Attach(&t.body)
		c.SetStatus(protocol.Success, store.Found.String())
	} else if err := cmp.Or(t.err, t.awaitedRepair()); err != nil {
		return &protocol.PopResult{}, s.PutError(err)
	} else {
		c.SetStatus(protocol.PullNotFound, store.NoMessageInQueue.String())
	}
	return &protocol.PopResult{RestNum: t.rest}, nil
}

// newPeek returns a pop request that changes no state.
func (s *Service) newPeek(h *protocol.PopHeader, match Filter) *request {
	t := s.newRequest(h, match)
	t.peek = true
	return t
}
