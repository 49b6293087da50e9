// SPDX-License-Identifier: Apache-2.0

// POP_MESSAGE(200050). Sent by 5.x consumers in POP mode and by Proxies. Popped messages are invisible to the consumer
// group until they are acknowledged (ack.go) or their invisible time expires (revive.go); read.go reads them
// from the queues. Java: PopMessageProcessor, PopLongPollingService.
// Rejections: check.go.
// Outcomes: Success with messages; PollingTimeout if none arrived in time; PollingFull if too many requests are
// waiting; SystemError, NoPermission, InvalidParameter, TopicNotExist, SubscriptionGroupNotExist,
// SubscriptionParseFailed.
// Deviations: no messages are popped for a disconnected client, which would hide them from the rest of its group; a
// slave rejects pops unless it is the acting master; the polling time starts when the request arrives, not at bornTime.

package pop

import (
	"context"
	"strings"
	"time"

	"rocketd/broker/internal/longpoll"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	// MaxMessages is the most messages that one pop may request: a checkpoint has 32 ack bits.
	MaxMessages = 32
	// minPollTime is the polling time that a pop must have left to be parked, so that its response reaches the client
	// before the timeout.
	minPollTime = 50 * time.Millisecond
)

// Pop serves POP_MESSAGE.
func (s *Service) Pop(_ context.Context, c *remoting.Call, h *protocol.PopHeader) (*protocol.PopResult, error) {
	h.BornMs = s.nowMs() // the client's clock may differ by more than the polling time
	return s.popOnce(c, h, true)
}

// popOnce responds to a pop, or parks it if there is no message. As in Java, a rejection also carries the response
// header.
func (s *Service) popOnce(c *remoting.Call, h *protocol.PopHeader, first bool) (*protocol.PopResult, error) {
	topic, err := s.checkPop(c, h)
	if err != nil {
		return &protocol.PopResult{}, err
	}
	match, err := s.filter(c.PeerID(), h, first, false)
	if err != nil {
		return &protocol.PopResult{}, err
	}
	if err := s.saveStarts(h); err != nil { // after an earlier failure, so that no more messages become invisible in vain
		return &protocol.PopResult{}, err
	}
	s.firstPop.Do(s.enableRecovery)                    // may wait for the slaves, so it precedes the start of the invisible time
	guard, err := s.guard(c.PeerID(), h, first, false) // likewise
	if err != nil {
		return &protocol.PopResult{}, err
	}
	req := s.newRequest(h, match)
	if !first && s.HandingOver() {
		c.SetStatus(protocol.PollingTimeout, "NO_MESSAGE_IN_QUEUE")
		return req.result(), nil
	}
	req.guard, req.peer = guard, c.PeerID()
	req.readAll(topic)
	s.Offsets.SetPopsBefore(s.logEnd)
	if err := s.saveStarts(h); err != nil {
		req.body.Release()
		return &protocol.PopResult{}, err
	}
	if req.err != nil && req.body.bytes == 0 {
		return &protocol.PopResult{}, s.PutError(req.err)
	}
	result := req.result()
	if req.body.bytes > 0 {
		c.Attach(&req.body)
		c.SetStatus(protocol.Success, "FOUND")
		if req.rest > 0 {
			s.Parked.WakeNext(longpoll.Key{Topic: h.Topic, QueueID: max(h.QueueID, longpoll.AnyQueue)}, h.ConsumerGroup)
		}
		return result, nil
	}
	code := s.parkPop(c, req, func() (any, error) { return s.popOnce(c, h, false) })
	if code == protocol.Success {
		return nil, remoting.Parked
	}
	c.SetStatus(code, "NO_MESSAGE_IN_QUEUE")
	return result, nil
}

// saveStarts fails if a failover may undo the group's start. Even a response with messages would then be wrong: the
// application takes it as the promise of all later ones.
func (s *Service) saveStarts(h *protocol.PopHeader) error {
	if err := s.Positions.SaveStarts(h.ConsumerGroup, h.Topic); err != nil {
		return protocol.Errorf(protocol.SystemError, "failed to save the start offset of the consumer group: %v", err)
	}
	return nil
}

// parkPop parks a call until a message arrives for its group, then runs retry. A message wakes one pop per group, and
// all notification requests. Any code other than Success means that the call was not parked, and is the response code.
func (s *Service) parkPop(c *remoting.Call, req *request, retry func() (any, error)) int32 {
	cfg, h := &req.cfg, req.h
	end := time.UnixMilli(h.BornMs).Add(time.Duration(min(h.PollMs, cfg.MaxPollTime.Milliseconds())) * time.Millisecond)
	if h.PollMs <= 0 || !s.Clock.Now().Before(end.Add(-minPollTime)) {
		return protocol.PollingTimeout
	}
	if (req.held != nil || req.awaitsSkip()) && end.Sub(s.Clock.Now()) > heldRecheck {
		end = s.Clock.Now().Add(heldRecheck)
	}
	cloneStrings(h)
	queue := Queue{Topic: h.Topic, Group: h.ConsumerGroup, QueueID: max(h.QueueID, protocol.PopAnyQueue)}
	if int64(s.Parked.Len()) >= cfg.MaxPopPollingSize || !req.peek && !s.queues.Wait(queue, int(cfg.PopPollingSize)) {
		return protocol.PollingFull
	}
	peeks := req.peek // a copy, so that the closures do not keep req in memory while the call is parked
	woken := func() {
		if !peeks {
			s.queues.Woken(queue)
		}
	}
	keys := []longpoll.Key{{Topic: h.Topic, QueueID: queue.QueueID}}
	for _, retry := range req.retryTopics {
		keys = append(keys, longpoll.Key{Topic: retry, QueueID: longpoll.AnyQueue})
	}
	match, filter := s.MatchArrival(req.wakeFilter()), ""
	if match != nil {
		filter = h.ExpressionType + " " + h.Expression
	}
	attemptID := h.AttemptID // after Park, the resumed call may write h
	parked := s.Parked.Park(longpoll.Parking{
		Deadline: end, Peer: c.PeerID(), Group: h.ConsumerGroup, Shared: peeks, Match: match, Filter: filter,
		Wake: func() {
			woken()
			if !c.TryResume(retry) && !peeks {
				s.wakeAnother(h)
			}
		},
	}, keys...)
	if parked == nil {
		woken()
		return protocol.PollingTimeout
	}
	c.OnGiveUp(parked)
	req.wakeAfterRepairs(parked)
	if req.missedMessages(attemptID) {
		parked.GiveUp()
	}
	return protocol.Success
}

// wakeAnother passes a wake-up on to another pop of the group when the woken pop's client has disconnected.
func (s *Service) wakeAnother(h *protocol.PopHeader) {
	for _, key := range []longpoll.Key{
		{Topic: h.Topic, QueueID: max(h.QueueID, longpoll.AnyQueue)},
		{Topic: message.PopRetryTopic(h.Topic, h.ConsumerGroup), QueueID: longpoll.AnyQueue},
		{Topic: message.PopRetryTopicV2(h.Topic, h.ConsumerGroup), QueueID: longpoll.AnyQueue},
	} {
		s.Parked.WakeNext(key, h.ConsumerGroup)
	}
}

// cloneStrings copies the strings that a parked request still needs. They are slices of the whole request header, which
// would otherwise stay in memory.
func cloneStrings(h *protocol.PopHeader) {
	for _, text := range []*string{&h.ConsumerGroup, &h.Topic, &h.ExpressionType, &h.Expression, &h.AttemptID} {
		*text = strings.Clone(*text)
	}
	h.RPC = protocol.RPC{}
}
