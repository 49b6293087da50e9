// SPDX-License-Identifier: Apache-2.0

// namespaces.go: the construction of the registry of namespaces (internal/namespaces).

package broker

import (
	"context"
	"slices"

	"rocketd/broker/internal/namespaces"
	"rocketd/broker/internal/replication"
	"rocketd/internal/model/diagnostics"
)

// newNamespaces runs before the store, the drain service and replication exist.
func newNamespaces(b *Broker, cfg *Config) *namespaces.Registry {
	return namespaces.New(namespaces.Deps{
		Cluster: cfg.BrokerClusterName, File: b.tableFile(replication.NamespacesFile), Topics: b.topics, Groups: b.groups, Clock: b.clock, Log: b.log,
		IsSystemTopic: func(topic string) bool { return b.isSystemTopic(topic) || topic == cfg.MsgTraceTopicName },
		HasMessages: func(topic string) bool {
			return slices.ContainsFunc(b.store.Queues(topic), func(queueID int32) bool {
				first, end, _ := b.store.QueueRange(topic, queueID)
				return first < end
			})
		},
		Remaining:     func(ctx context.Context) []diagnostics.Remaining { return b.drain.Report(ctx).Remaining },
		IsMaster:      func() bool { return b.replication.AcceptsWrites() },
		CheckMaster:   b.checkMaster,
		Replicate:     func(ctx context.Context) error { return b.replication.PublishOwners(ctx) },
		Announce:      b.registrar.Announce,
		TopicsChanged: func() { b.registrar.TopicsChanged() },
		OtherMasters:  b.cluster.OtherMasters, Call: b.cluster.Call,
	})
}
