// SPDX-License-Identifier: Apache-2.0

// litereceive.go: the part of ReceiveMessage that pops from a client's lite topics. Java: ConsumerProcessor.popLiteMessage.

package proxy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy/internal/lite"
)

// isLitePush reports whether a call comes from a lite push consumer. That of the Go client 5.1.4 requests no renewal,
// although its messages wait for the listener like those of any push consumer. After a restart of the Proxy its settings
// are missing for minutes, but unlike the simple consumer it names no queue and sends an attempt id.
func isLitePush(ctx context.Context, c *client, req *v2.ReceiveMessageRequest) bool {
	if settings := c.currentSettings(); settings != nil {
		return settings.GetClientType() == v2.ClientType_LITE_PUSH_CONSUMER
	}
	return callerOf(ctx).language == protocol.LangGo && req.GetMessageQueue().GetId() == protocol.PopAnyQueue && req.GetAttemptId() != ""
}

// subscribeToWildcard lets a receive call in a wildcard group stand for the subscription, which the Python and Rust
// clients do not send while their set is empty.
func (r *receiveCall) subscribeToWildcard(group *protocol.GroupConfig) {
	if _, wildcard := group.Attributes[wildcardAttribute]; wildcard {
		r.c.lite.Touch(lite.Binding{Group: r.group, Topic: r.topic}, r.server.Clock.Now())
	}
}

// popLite pops from the client's lite topics. A push consumer has an open call for each Broker. A simple consumer always
// names the first queue of the topic route, so its call waits on all Brokers.
func (r *receiveCall) popLite(ctx context.Context, req *v2.ReceiveMessageRequest, group *protocol.GroupConfig, invisibleMs int64, poll time.Duration) (*protocol.Command, error) {
	poll, err := r.awaitLiteQuota(ctx, poll)
	if err != nil {
		return nil, err
	}
	h := protocol.PopLiteHeader{
		ClientID: r.c.name, ConsumerGroup: r.group, Topic: r.topic, MaxMsgNum: min(req.GetBatchSize(), maxPop),
		InvisibleMs: invisibleMs, PollMs: poll.Milliseconds(), AttemptID: req.GetAttemptId(),
	}
	if r.push {
		// An ordered consumer processes a response sequentially, retries included. The Go client is always ordered.
		h.OneQueue = group.ConsumeMessageOrderly || callerOf(ctx).language == protocol.LangGo
		h.MaxPerQueue = maxPerLiteTopic
	}
	if r.masters == nil && req.GetMessageQueue().GetId() != protocol.PopAnyQueue {
		if r.masters, err = r.server.readableBrokers(ctx, r.topic); err != nil {
			return nil, err
		}
		r.broker = r.masters[0]
	}
	if len(r.masters) < 2 {
		return r.popLiteFromBroker(ctx, h)
	}
	return r.popLiteFromAny(ctx, h, poll)
}

func (r *receiveCall) popLiteFromAny(ctx context.Context, h protocol.PopLiteHeader, poll time.Duration) (*protocol.Command, error) {
	return r.popFromAny(ctx, poll, func(ctx context.Context, r *receiveCall, poll time.Duration) (*protocol.Command, error) {
		header := h
		header.PollMs = poll.Milliseconds()
		return r.popLiteFromBroker(ctx, header)
	})
}

// popLiteFromBroker pops from r.broker, and restores the subscription if the Broker may have lost it. rocketd reports
// an unknown client; for a Java Broker the only sign of a restart is a failed request.
func (r *receiveCall) popLiteFromBroker(ctx context.Context, h protocol.PopLiteHeader) (*protocol.Command, error) {
	c, binding := r.c, lite.Binding{Group: r.group, Topic: r.topic}
	if c.lite.IsSuspect(r.broker) {
		// The restore blocks the client's subscription calls, so first wait for any response from a Broker that may be stalled.
		if _, err := request(ctx, c, r.broker, protocol.GetMinOffset, &protocol.GetMinOffsetHeader{Topic: r.topic}, nil); err != nil {
			return nil, err
		}
		if err := c.restoreLiteSubscription(ctx, binding, r.broker); err != nil && !isLiteRejection(err) {
			return nil, err
		}
	}
	now := r.server.Clock.Now()
	h.BornMs, h.ReportUnknown = now.UnixMilli(), c.lite.IsCurrent(binding, now)
	resp, err := longPoll(ctx, r, protocol.PopLiteMessage, &h)
	if err == nil && resp.Code == protocol.SubscriptionNotExist {
		if err := c.restoreLiteSubscription(ctx, binding, r.broker); err != nil {
			return nil, err
		}
		h.ReportUnknown = false
		resp, err = longPoll(ctx, r, protocol.PopLiteMessage, &h)
	}
	if err != nil && !errors.Is(err, errNoMessage) {
		c.lite.Suspect(r.broker)
	}
	return resp, err
}

// decodeLitePop returns the messages of a successful pop, each with its offset in its lite topic.
func (r *receiveCall) decodeLitePop(resp *protocol.Command) (found []delivery, _ error) {
	h, err := decodeHeader[protocol.PopLiteResult](resp)
	if err != nil {
		return nil, err
	}
	var counts string
	if h.OrderCountInfo != nil {
		counts = *h.OrderCountInfo
	}
	for rest := resp.Body; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
		var d delivery
		if err := message.DecodeRecord(rest, &d.Message); err != nil {
			return nil, err
		}
		name, offset, ok := lite.Position(&d.Message, r.topic)
		if !ok {
			return nil, fmt.Errorf("broker %s returned the message at commit log offset %d without its lite topic", r.broker, d.PhyOffset)
		}
		d.ReconsumeTimes, counts = lite.NextCount(counts)
		d.QueueOffset, d.large = offset, len(d.Body) >= safeBodySize
		d.receipt = receipt{
			PopTimeMs: h.PopTimeMs, InvisibleMs: h.InvisibleMs, ReviveQueue: h.ReviveQueue, Retry: protocol.PopFromTopic,
			BrokerName: r.broker, Offset: offset, logOffset: d.PhyOffset, liteTopic: strings.Clone(name)}
		found = append(found, d)
	}
	return found, nil
}
