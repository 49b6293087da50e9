// SPDX-License-Identifier: Apache-2.0

// namespaces.go: the construction of the registry of namespaces (internal/namespaces).

package broker

import (
	"context"
	"slices"

	"rocketd/broker/internal/namespaces"
	"rocketd/broker/internal/replication"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/store/metadata"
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
		Remaining: func() []diagnostics.Remaining { return b.drain.AllRemaining() },
		Modes:     func() *metadata.RequestModes { return b.replication.Modes },
		CreateGroups: func(groups []*protocol.GroupConfig) error {
			if err := b.positions.PutGroups(groups); err != nil {
				return err
			}
			return b.clients.CreateDeclaredRetryTopics(groups)
		},
		CreateTopics: func(topics []*protocol.TopicConfig) error {
			if _, err := b.topics.EnsureAll(topics); err != nil {
				return err
			}
			for _, topic := range topics {
				b.positions.QueuesAdded(topic.TopicName, 0, false)
			}
			b.replication.ReplicateOffsets()
			return b.offsets.Save()
		},
		IsMaster:      func() bool { return b.replication.AcceptsWrites() },
		CheckMaster:   b.checkMaster,
		Replicate:     func(ctx context.Context) error { return b.replication.PublishOwners(ctx) },
		Announce:      b.registrar.Announce,
		TopicsChanged: func() { b.registrar.TopicsChanged() },
		OtherMasters:  b.cluster.OtherMasters, Call: b.cluster.Call,
	})
}
