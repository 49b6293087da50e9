// SPDX-License-Identifier: Apache-2.0

// destination.go: finds the retry topic that a group's consumers read, and builds the copies for it.

package redrive

import (
	"context"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/attribute"
	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// destination returns the retry topic for a group's dead letters from one topic, or why there is none.
func (d *Deps) destination(group, origin string, kind deadletter.Consumer, previewed deadletter.TopicCount) (string, deadletter.Problem) {
	if previewed.Problem != "" {
		return "", previewed.Problem
	}
	cfg, ok := d.Groups.Get(group)
	if !ok {
		return "", deadletter.NoGroup
	}
	members, online := d.Consumers.Group(group)
	if cfg.Attributes["lite.bind.topic"] != "" || attribute.Broadcasts(cfg.Attributes) || (online && members.MessageModel() == protocol.Broadcasting) {
		return "", deadletter.NoRetries
	}
	if kind == "" {
		kind = d.consumerOf(cfg, origin)
	}
	if kind == "" && previewed.RetryTopic == message.RetryTopic(group) {
		kind = deadletter.Remoting
	} else if kind == "" && previewed.RetryTopic != "" {
		kind = deadletter.GRPC
	}
	retry, maxBytes := message.RetryTopic(group), message.MaxTopicBytes // older remoting clients skip a message with a longer topic
	if _, exists := d.Topics.Get(origin); kind != deadletter.Remoting && !exists {
		return "", deadletter.NoTopic
	} else if kind == "" {
		return "", deadletter.UnknownConsumer
	} else if kind == deadletter.GRPC {
		if retry, maxBytes = message.PopRetryTopic(origin, group), message.MaxRetryTopicBytes; d.PopRetryV2() {
			retry = message.PopRetryTopicV2(origin, group)
		}
	}
	if len(retry) > maxBytes {
		return "", deadletter.NameTooLong
	}
	if topic, ok := d.Topics.Get(retry); ok && (topic.Perm&protocol.PermRead == 0 || topic.ReadQueueNums <= retryQueue) {
		return "", deadletter.RetryUnreadable
	}
	return retry, ""
}

// consumerOf tells the kind of a group's consumers from their heartbeats, or else from its offsets. It returns "" if those show
// both kinds or neither, because a copy in the wrong retry topic would never be delivered.
func (d *Deps) consumerOf(cfg *protocol.GroupConfig, origin string) deadletter.Consumer {
	group := cfg.GroupName
	retry := message.RetryTopic(group)
	committed := func(topic string) bool { return len(d.Offsets.QueryAll(group, topic)) > 0 }
	pulled := committed(retry) || slices.ContainsFunc(d.Store().Queues(origin), func(id int32) bool {
		_, ok := d.Offsets.QueryPull(group, origin, id)
		return ok
	})
	if members, online := d.Consumers.Group(group); online {
		if _, ok := members.Subscription(retry); ok {
			return deadletter.Remoting
		}
		if _, ok := members.Subscription(origin); ok {
			if pulled && members.ConsumeType() == protocol.ConsumeActively {
				return "" // a remoting pull consumer, or a simple consumer that has replaced a remoting one
			}
			return deadletter.GRPC
		}
	}
	popped := cfg.ConsumeMessageOrderly || committed(message.PopRetryTopic(origin, group)) || committed(message.PopRetryTopicV2(origin, group)) ||
		d.passedPulls(group, origin)
	switch {
	case pulled == popped:
		return ""
	case pulled:
		return deadletter.Remoting
	}
	return deadletter.GRPC
}

// passedPulls reports whether a group has consumed messages that it has not pulled, as it does after a move to gRPC.
func (d *Deps) passedPulls(group, topic string) bool {
	for id, committed := range d.Offsets.QueryAll(group, topic) {
		if pulled, ok := d.Offsets.QueryPull(group, topic, id); ok && committed > pulled {
			return true
		}
	}
	return false
}

// storedTopic returns the stored name of the topic that a group's dead letter names. An orderly Java consumer that adds its
// namespace itself (setNamespace) leaves it out of RETRY_TOPIC.
func (d *Deps) storedTopic(group, named string) string {
	namespace, _, qualified := strings.Cut(group, "%")
	if !qualified || named == "" || strings.Contains(named, "%") || len(d.Offsets.QueryAll(group, named)) > 0 {
		return named
	}
	if stored, exists := d.Topics.Get(namespace + "%" + named); exists {
		return stored.TopicName
	}
	return named
}

// prepareRetryTopic creates a retry topic, and gives the group an offset in it. With CONSUME_FROM_TIMESTAMP, a client would
// otherwise start at its end.
func (d *Deps) prepareRetryTopic(ctx context.Context, group, retry string) error {
	queues, begin := int32(1), d.Offsets.BeginPops
	if cfg, ok := d.Groups.Get(group); ok && retry == message.RetryTopic(group) {
		queues, begin = max(cfg.RetryQueueNums, 1), d.Offsets.Commit
	}
	if _, err := d.EnsureTopic(protocol.NewTopicConfig(retry, queues, queues, protocol.PermRead|protocol.PermWrite)); err != nil {
		return err
	}
	if _, ok := d.Offsets.Query(group, retry, retryQueue); ok {
		return nil
	}
	first, _, _ := d.Store().QueueRange(retry, retryQueue)
	begin(group, retry, retryQueue, first)
	return d.AwaitOffsets(ctx)
}

// deliveryProperties would delay a copy, make it transactional, put it into other queues or continue its count of attempts.
var deliveryProperties = []string{
	message.PropDelay, message.PropRealTopic, message.PropRealQID, message.PropTranMsg, message.PropTransactionChecks, message.PropWait,
	message.PropReconsumeTime, message.PropMaxReconsumeTimes, message.PropConsumeStartTime, message.PropRetryTopic, message.PropCRC32,
	message.PropPopCK, message.PropFirstPopTime, message.PropMinOffset, message.PropMaxOffset, message.PropInnerMultiDispatch, message.PropInnerMultiOffset,
	message.PropDLQOriginTopic, message.PropDLQOriginMessageID,
}

// copyOf returns the message with which a batch delivers a dead letter to its group again.
func (d *Deps) copyOf(l *letter, group, retry, batch string) *message.Message {
	properties := message.ParseProperties(l.Properties)
	maps.DeleteFunc(properties, func(name, _ string) bool {
		return slices.Contains(deliveryProperties, name) || strings.HasPrefix(name, "TIMER_")
	})
	if l.origin != "" {
		properties[message.PropRetryTopic] = l.origin // remoting consumers see it as the message's topic
	}
	properties[message.PropOriginGroup] = group // another group can have a retry topic of the same name
	m := l.CopyTo(retry, retryQueue)
	m.SysFlag &= message.FlagCompressed | message.CompressMask | message.FlagMultiTags
	m.ReconsumeTimes, m.Properties = 0, message.EncodeProperties(properties)
	marked := *m
	marked.SetProperty(message.PropResendID, resendID(batch, l.QueueOffset))
	if len(marked.Properties) <= message.MaxPropertiesBytes-len(message.ReserveRecordCRC(""))-1 { // otherwise a crash can repeat the copy
		m = &marked
	}
	d.FitProperties(m)
	return m
}
