// SPDX-License-Identifier: Apache-2.0

// clients.go: the consumer configuration, the wiring of internal/clients and internal/clientadmin, and CHECK_CLIENT_CONFIG(46).
// Outcomes: Success; SystemError if SQL filters are disabled; SubscriptionParseFailed.

package broker

import (
	"cmp"
	"context"

	"rocketd/broker/internal/clients"
	"rocketd/broker/internal/offsetreset"
	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/remoting"
)

// ConsumerSettings configure consumers and consumer groups.
type ConsumerSettings struct {
	// Create a consumer group automatically when its first consumer connects.
	AutoCreateSubscriptionGroup bool `conf:"autoCreateSubscriptionGroup,hot"`
	// Create a group whose name begins with `CID_RMQ_SYS_` automatically, even if `autoCreateSubscriptionGroup=false`.
	EnableCreateSysGroup bool `conf:"enableCreateSysGroup,hot"`
	// Milliseconds without a heartbeat after which the Broker closes a client's connection.
	ChannelExpiredTimeout int64 `conf:"channelExpiredTimeout,static"`
	// Notify the members of a consumer group immediately when a member joins or leaves, so that they rebalance.
	NotifyConsumerIDsChangedEnable bool `conf:"notifyConsumerIdsChangedEnable,hot"`
	// Reject pull consumers. Push consumers are still served.
	RejectPullConsumerEnable bool `conf:"rejectPullConsumerEnable,hot"`
	// The default of the group attribute `subscription.hold`: while the members of a group subscribe differently, a message
	// that only another member subscribes to is kept for it. If false, that message is skipped, as in Apache RocketMQ.
	SubscriptionHoldEnable bool `conf:"subscriptionHoldEnable,hot"`
	// With `subscription.hold`: for how many milliseconds the subscription of a member that has left still counts. After a
	// restart or a failover, the period starts again for each subscription.
	SubscriptionHoldGraceMillis int64 `conf:"subscriptionHoldGraceMillis,hot"`
	// Interval in milliseconds at which consumer offsets are written to disk.
	FlushConsumerOffsetInterval int32 `conf:"flushConsumerOffsetInterval,static"`
	// Reset consumer offsets on the Broker. If false, the Broker sends the new offsets to the connected consumers, as
	// in 4.x.
	UseServerSideResetOffset bool `conf:"useServerSideResetOffset,hot"`
	// Consumer lag metrics count only the messages that match the group's tag or SQL filter (an estimate).
	EstimateAccumulation bool `conf:"estimateAccumulation,hot"`
}

func defaultConsumerSettings() ConsumerSettings {
	return ConsumerSettings{
		AutoCreateSubscriptionGroup:    true,
		EnableCreateSysGroup:           true,
		ChannelExpiredTimeout:          120_000,
		NotifyConsumerIDsChangedEnable: true,
		SubscriptionHoldEnable:         true,
		SubscriptionHoldGraceMillis:    60_000, // clients refresh their routes and send heartbeats every 30 s
		FlushConsumerOffsetInterval:    5_000,
		UseServerSideResetOffset:       true,
		EstimateAccumulation:           true,
	}
}

func (b *Broker) newClients() *clients.Manager {
	return clients.New(clients.Deps{
		Clock: b.clock, Log: b.log, Topics: b.topics, Groups: b.groups, Filters: b.filters, ParseBody: requestJSON, CheckBrokerName: b.checkBrokerName,
		Subscriptions: b.subscriptions,
		Recorder:      b.deps.rejections,
		Settings: func() clients.Settings {
			cfg := b.cfg.Load()
			return clients.Settings{
				HeartbeatTimeoutMs: cfg.ChannelExpiredTimeout, AutoCreateGroups: cfg.AutoCreateSubscriptionGroup,
				AutoCreateSystemGroups: cfg.EnableCreateSysGroup,
				Notify:                 cfg.NotifyConsumerIDsChangedEnable, RejectPullConsumers: cfg.RejectPullConsumerEnable,
			}
		},
		OnSubscribe: func(peerID uint64, consumers []protocol.ConsumerData) {
			b.positions.Subscribe(peerID, consumers)
			b.monitor.Subscribed(consumers)
		},
		CreateGroups:    func(names []string, ordered func(string) bool) error { return b.positions.EnsureGroups(names, ordered) },
		OnTopicsChanged: func() { b.registrar.TopicsChanged() },
		OnProducerLeft:  func(c *remoting.Call) { b.dedup.Window.Left(bornHost(c)) },
		OnScan:          func() { b.dedup.Sweep(); b.accounting.Sample() },
		OnConsumerLeft:  b.accounting.ConsumerLeft,

		IsSlave:          func() bool { return !b.replication.ActsAsMaster() },
		CheckGrantsLocks: func() error { return cmp.Or(b.replication.CheckGrantsLeases(), b.checkRejoined(protocol.LockBatchMQ)) },
	})
}

func (b *Broker) newClientAdmin() *clients.Admin {
	return &clients.Admin{
		BrokerName: b.cfg.Load().BrokerName, Addr: b.AdvertisedAddr, BroadcastSuffix: offsetreset.BroadcastSuffix, Clock: b.clock, Log: b.log,
		Producers: b.clients.Producers, Consumers: b.clients.Consumers, Topics: b.topics, Groups: b.groups, Offsets: b.offsets,
		Record: func(phyOffset int64) ([]byte, error) { return awaitRead(b, b.store.VerifiedRecord, phyOffset) }, ReadError: b.readError,
	}
}

// checkClientConfig lets a starting consumer check that the Broker supports its filter expression.
func (b *Broker) checkClientConfig(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	if len(c.Request().Body) == 0 {
		return nil, nil
	}
	body := new(protocol.CheckClientConfigBody)
	if err := requestJSON(c, body); err != nil {
		return nil, err
	}
	if sub := body.SubscriptionData; sub != nil && !filter.IsTag(sub.ExpressionType) {
		return nil, b.checkExpression(sub)
	}
	return nil, nil
}
