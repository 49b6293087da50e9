// SPDX-License-Identifier: Apache-2.0

// pop.go: the Broker's side of POP consumption: configuration, and the wiring of broker/internal/pop, which
// validates and serves the requests.

package broker

import (
	"rocketd/broker/internal/pop"
	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

// PopSettings configures POP consumption.
type PopSettings struct {
	// The maximum number of requests in long polling; further pops that find no message are rejected.
	MaxPopPollingSize int64 `conf:"maxPopPollingSize,hot"`
	// The maximum number of long-polling pops for one consumer group, topic and queue.
	PopPollingSize int32 `conf:"popPollingSize,hot"`
	// The percentage of pops that read the retry topic before the topic itself.
	PopFromRetryProbability int32 `conf:"popFromRetryProbability,hot"`
	// Replaces `popFromRetryProbability` for topics with `message.type=PRIORITY`.
	PopFromRetryProbabilityForPriority int32 `conf:"popFromRetryProbabilityForPriority,hot"`
	// In priority topics, a larger number means a higher priority. If false, 0 is the highest priority.
	PriorityOrderAsc bool `conf:"priorityOrderAsc,hot"`
	// Stops popping a queue while the consumer group has more than `popInflightMessageThreshold` unacknowledged
	// messages from it. Messages popped before the Broker started are not counted.
	EnablePopMessageThreshold bool `conf:"enablePopMessageThreshold,hot"`
	// The limit on unacknowledged messages per consumer group and queue, if `enablePopMessageThreshold=true`.
	PopInflightMessageThreshold int64 `conf:"popInflightMessageThreshold,hot"`
	// The interval in milliseconds at which the Broker checks for popped messages whose invisible time has expired.
	ReviveInterval int64 `conf:"reviveInterval,hot"`
	// Drops a popped message whose redelivery has failed 17 times, over almost five hours. If false, the Broker keeps
	// retrying.
	SkipWhenCKRePutReachMaxTimes bool `conf:"skipWhenCKRePutReachMaxTimes,hot"`
	// A new consumer group that starts at the latest offset also gets the older messages of a queue if all of them are
	// still in memory. If false, it starts at the last message, and not at its creation.
	InitPopOffsetByCheckMsgInMem bool `conf:"initPopOffsetByCheckMsgInMem,hot"`
	// POP retry topics are named `%RETRY%GROUP+TOPIC` instead of `%RETRY%GROUP_TOPIC`.
	EnableRetryTopicV2 bool `conf:"enableRetryTopicV2,hot"`
	// With `enableRetryTopicV2=true`, pops also drain the old retry topic `%RETRY%GROUP_TOPIC`.
	RetrieveMessageFromPopRetryTopicV1 bool `conf:"retrieveMessageFromPopRetryTopicV1,hot"`
	// Redelivered messages keep their queue id in the POP retry topic. If false, the retry topic has a single queue.
	UseSeparateRetryQueue bool `conf:"useSeparateRetryQueue,hot"`
	// Redelivered messages carry the name of their retry topic instead of the original topic.
	PopResponseReturnActualRetryTopic bool `conf:"popResponseReturnActualRetryTopic,hot"`
}

func defaultPopSettings() PopSettings {
	return PopSettings{
		MaxPopPollingSize:                  100_000,
		PopPollingSize:                     1024,
		PopFromRetryProbability:            20,
		PopInflightMessageThreshold:        10_000,
		PriorityOrderAsc:                   true,
		ReviveInterval:                     1000,
		InitPopOffsetByCheckMsgInMem:       true,
		RetrieveMessageFromPopRetryTopicV1: true,
	}
}

func (c *Config) popConfig() pop.Config {
	return pop.Config{
		BrokerIP1: c.BrokerIP1, BrokerPermission: c.BrokerPermission, LightQueues: c.LightQueuesEnabled(),
		MaxPollTime: maxSuspend, TimerMaxDelaySec: c.TimerMaxDelaySec, Settings: pop.Settings(c.PopSettings),
	}
}

func (b *Broker) newPops(cfg *Config) *pop.Service {
	orders := b.tableFile("consumerOrderInfo.json")
	orders.Holds = b.flushBeforeProgress
	return pop.New(pop.Deps{
		SlavesMayAct: b.cfg.Load().EnableSlaveActingMaster,

		Config:     func() pop.Config { return b.cfg.Load().popConfig() },
		BrokerName: cfg.BrokerName, StoreHost: b.storeHost, OrdersFile: orders, BufferFile: b.tableFile("popsAtSlave.json"),
		ReviveTopic: message.ReviveTopicPrefix + cfg.BrokerClusterName, ReviveQueues: cfg.ReviveQueueNum,
		Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Parked: b.parked, Stats: b.stats,
		Clock: b.clock, Log: b.deps.Log.With().Str("part", "pop").Logger(), Random: b.rand.Int32N,

		Retained: b.archive.Retained, Archived: b.archivedMessage,
		Role: b.replication, Cluster: b.cluster, FindGroup: b.clients.FindGroupFor, Reject: b.clients.RejectPop, HandingOver: b.handingOver,
		AckLite: func(h *protocol.AckHeader) (bool, error) { return b.lite.Ack(h) },
		ChangeLite: func(h *protocol.ChangeInvisibleHeader) (*protocol.ChangeInvisibleResult, bool, error) {
			return b.lite.ChangeInvisibleTime(h)
		},
		Filter: b.popFilter, Guard: b.popGuard, PutError: b.putError, Accounting: b.accounting, OrderedWaits: b.clients.OrderedWaits,
		MatchArrival: func(f pop.Filter) func(store.Arrival) bool {
			return messageFilter{tags: f.Tags, record: f.Record, wakes: f.Wakes}.arrival(b.store)
		},

		Positions: b.positions, ReadLimit: b.ordering.ReadLimit, SpansBrokers: b.ordering.SpansBrokers, EnsureTopic: b.ensureTopic,
		Rewound: func(group, topic string, queueID int32, offset int64) {
			b.subscriptions.Rewind(group, topic, queueID, offset)
		},
		Schedule: func(m *message.Message, deliverMs string) error {
			return b.scheduleByTimer(m, &timerProps{deliverMs: deliverMs})
		},
		GrowTopic: setAside{b}.growTopic, AsideGuard: setAside{b}.popGuard,
	})
}

// popFilter returns the message filter of a pop, and registers the group as a subscriber even without a heartbeat.
func (b *Broker) popFilter(h *protocol.PopHeader) (pop.Filter, error) {
	sub := &subscribeAll
	var match pop.Filter
	switch {
	case h.Expression == "" || h.Expression == protocol.SubscribeAll && filter.IsTag(h.ExpressionType):
	case filter.IsTag(h.ExpressionType):
		tags, err := filter.ParseTags(h.Topic, h.Expression)
		if err != nil {
			return match, protocol.Errorf(protocol.SubscriptionParseFailed, "parse the consumer's subscription failed")
		}
		sub, match.Tags = tags, filter.Tags(tags)
	default:
		matcher, err := compileFilter(h.ExpressionType, h.Expression)
		if err != nil {
			return match, b.clients.RejectPop(h.ConsumerGroup, h.Topic, invalidExpression(err), correctExpressionHint)
		}
		sub = &protocol.SubscriptionData{Topic: h.Topic, SubString: h.Expression, ExpressionType: h.ExpressionType}
		match.Record, match.Wakes = b.accounting.Filter(h.ConsumerGroup, h.Topic, matcher)
	}
	b.clients.Consumers.Pulled(h.ConsumerGroup, h.Topic, sub, b.nowMs())
	return match, nil
}
