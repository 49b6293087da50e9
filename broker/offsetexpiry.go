// SPDX-License-Identifier: Apache-2.0

// offsetexpiry.go: deletes the consumer offsets of queues that have long been missing.

package broker

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/clients"
	"rocketd/internal/base/run"
	"rocketd/store/metadata"
)

// offsetExpiry runs on a master.
type offsetExpiry struct {
	config    func() *Config
	clock     clockwork.Clock
	topics    *metadata.Topics
	offsets   *metadata.Offsets
	consumers *clients.Consumers

	keptWithoutTopic, isMissingLightQueue func(topic string) bool
}

// run deletes the offsets of light queues and deleted topics that have been missing for fileReservedTime, and
// at least an hour. Until then they make an offline consumer start at the first message if the queue is created.
func (e *offsetExpiry) run(ctx context.Context) error {
	for run.Sleep(ctx, e.clock, time.Minute); ctx.Err() == nil; run.Sleep(ctx, e.clock, time.Minute) {
		e.offsets.ExpireUnused(60*min(max(e.config().FileReservedTime, 1), math.MaxInt16), e.isUnused)
	}
	return nil
}

// isUnused reports whether a topic or light queue is missing, and the reader's group does not subscribe to it.
func (e *offsetExpiry) isUnused(reader, topic string) bool {
	if _, listed := e.topics.Get(topic); (listed || e.keptWithoutTopic(topic)) && !e.isMissingLightQueue(topic) {
		return false
	}
	name, _, _ := strings.Cut(reader, "@")
	group, subscribes := e.consumers.Group(name)
	if subscribes {
		_, subscribes = group.Subscription(topic)
	}
	return !subscribes
}
