// SPDX-License-Identifier: Apache-2.0

// redrive.go: connects internal/redrive, which lists, redrives and discards dead letters, to the Broker.

package broker

import (
	"context"

	"rocketd/broker/internal/redrive"
	"rocketd/broker/internal/replication"
	"rocketd/broker/internal/stats"
)

func redriveDeps(b *Broker) redrive.Deps {
	return redrive.Deps{
		Store: b.Store, StoreHost: b.storeHost, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Consumers: b.clients.Consumers,
		Clock: b.clock, Log: b.log,
		PopRetryV2:    func() bool { return b.cfg.Load().EnableRetryTopicV2 },
		Archives:      func() bool { return b.archive.InUse() },
		CheckWritable: func() error { return b.replication.CheckWritable() },
		CheckVisible: func() error {
			if !b.replication.AcceptsWrites() {
				return nil // a slave serves what it has, as for other statistics
			}
			return b.replication.CheckReadable()
		},
		EnsureTopic: b.ensureTopic, FitProperties: b.fitRetryProperties,
		Stored:       func(topic string, bytes int64) { b.stats.Put(topic, stats.Internal, 1, bytes) },
		AwaitOffsets: b.replication.AwaitOffsets, AwaitLog: b.replication.AwaitReplicated,
		PutError: b.putError, ReadError: b.readError,
	}
}

// redriveFeature has its state in control records, which each replica reads when it gets a request.
func redriveFeature(b *Broker) replication.Feature {
	return replication.Feature{Name: "dead letters", Master: func(ctx context.Context) error { return redrive.RunRenewal(ctx, redriveDeps(b)) }}
}
