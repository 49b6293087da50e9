// SPDX-License-Identifier: Apache-2.0

// broadcast.go: the configuration of broadcast offsets, and the construction of the Broker's offsetreset.Tracker.

package broker

import (
	"context"
	"math"
	"time"

	"rocketd/broker/internal/longpoll"
	"rocketd/broker/internal/offsetreset"
	"rocketd/internal/base/jsontable"
)

// BroadcastSettings configure how the Broker tracks the offsets of broadcast consumers.
type BroadcastSettings struct {
	// Track the offsets of broadcast consumers, so that they can switch between a Proxy and the Broker.
	EnableBroadcastOffsetStore bool `conf:"enableBroadcastOffsetStore,hot"`
	// Seconds after its last pull at which the offset of a disconnected broadcast consumer expires.
	BroadcastOffsetExpireSecond int64 `conf:"broadcastOffsetExpireSecond,hot"`
	// Seconds after its last pull at which the offset of a connected broadcast consumer expires.
	BroadcastOffsetExpireMaxSecond int64 `conf:"broadcastOffsetExpireMaxSecond,hot"`
}

func defaultBroadcastSettings() BroadcastSettings {
	return BroadcastSettings{EnableBroadcastOffsetStore: true, BroadcastOffsetExpireSecond: 120, BroadcastOffsetExpireMaxSecond: 300}
}

func (b *Broker) newPositions(clientsFile *jsontable.File) *offsetreset.Tracker {
	return offsetreset.New(offsetreset.Deps{
		Clock: b.clock, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Consumers: b.clients.Consumers, ClientsFile: clientsFile,
		Settings: func() offsetreset.Settings {
			cfg := b.cfg.Load()
			return offsetreset.Settings{
				TrackBroadcasts: cfg.EnableBroadcastOffsetStore,
				OfflineTTL:      time.Duration(cfg.BroadcastOffsetExpireSecond) * time.Second,
				IdleTTL:         time.Duration(cfg.BroadcastOffsetExpireMaxSecond) * time.Second,
			}
		},
		PoppedOffsets: func(group, topic string) map[int32]int64 { return b.pops.broadcasts.Slowest(group, topic) },

		Log: b.log, BrokerName: b.cfg.Load().BrokerName, NameServers: b.registrar, Call: b.cluster.Call,
		SaveOffsets: func() error {
			b.replication.ReplicateOffsets()
			return b.offsets.Save()
		},
		OnScaleOut: b.subscriptions.ScaledOut, OnUnknownGroups: b.subscriptions.ForgetScaleOut,
		AdoptGroups:  func(ordered map[string]bool) error { return b.clients.AdoptGroups(ordered) },
		StartLog:     startLog{controlLog{b}},
		AwaitOffsets: func() error { return b.replication.AwaitOffsets(context.Background()) },
		IsMaster:     func() bool { return b.replication.AcceptsWrites() },
		LogStart:     func() int64 { return b.store.Marks().Min },
		IsRecent: func(phyOffset int64) bool {
			return isRecent(b.store, phyOffset, b.cfg.Load().AccessMessageInMemoryMaxRatio)
		},
		WakePulls: func(topic string, queueID int32) {
			b.parked.Recheck(longpoll.Key{Topic: topic, QueueID: queueID}, math.MaxInt64)
		},
	})
}
