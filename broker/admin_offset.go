// SPDX-License-Identifier: Apache-2.0

// admin_offset.go: QUERY_CORRECTION_OFFSET(308), CLONE_GROUP_OFFSET(314). Java: AdminBrokerProcessor, ConsumerOffsetManager.
// Outcomes: Success.
// Deviation: 308 keeps the offsets of the groups in filterGroups; Java deletes them.

package broker

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"rocketd/broker/internal/accounting"
	"rocketd/broker/internal/broadcast"
	"rocketd/broker/internal/clients"
	"rocketd/broker/internal/lite"
	"rocketd/broker/internal/longpoll"
	"rocketd/broker/internal/offsetreset"
	"rocketd/broker/internal/pop"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
	"rocketd/store/metadata"
)

// offsetAdmin compares, clones and resets (resetoffset.go) the offsets of consumer groups for admin tools.
type offsetAdmin struct {
	config func() *Config
	store  func() *store.Store
	topics *metadata.Topics
	groups *metadata.Groups
	log    zerolog.Logger

	acceptsWrites func() bool
	unsubscribed  func(group, topic string) bool
	commit        func(c *remoting.Call, group, topic string, queueID int32, offset int64)

	// A reset changes or notifies these.
	offsets    *metadata.Offsets
	positions  *offsetreset.Tracker
	lite       *lite.Service
	pops       *pop.Service
	broadcasts *broadcast.Service
	parked     *longpoll.Table
	consumers  *clients.Consumers
	accounting *accounting.Service
}

func (b *Broker) newOffsetAdmin() *offsetAdmin {
	return &offsetAdmin{
		config: b.Config, store: b.Store, topics: b.topics, groups: b.groups, log: b.log,
		acceptsWrites: b.replication.AcceptsWrites, unsubscribed: b.monitor.Unsubscribed, commit: b.commitForAdmin,
		offsets: b.offsets, positions: b.positions, lite: b.lite, parked: b.parked, consumers: b.clients.Consumers, accounting: b.accounting,
		pops: b.pops.Service, broadcasts: b.pops.broadcasts,
	}
}

// correctionOffset returns, for each queue of a topic, the lowest offset of all consumer groups. The value is
// math.MaxInt64 if compareGroup has a lower offset or is the only group with an offset.
func (a *offsetAdmin) correctionOffset(_ context.Context, c *remoting.Call, h *protocol.CorrectionOffsetHeader) (*protocol.Empty, error) {
	lowest := map[int32]int64{}
	skipped := strings.Split(h.FilterGroups, ",")
	for _, name := range a.offsets.GroupsOf(h.Topic) {
		if slices.Contains(skipped, strings.TrimSuffix(name, offsetreset.BroadcastSuffix)) {
			continue
		}
		for queueID, offset := range a.offsets.QueryAll(name, h.Topic) {
			first, _, _ := a.store().QueueRange(h.Topic, queueID)
			if offset < first {
				continue
			}
			if other, ok := lowest[queueID]; !ok || offset < other {
				lowest[queueID] = offset
			}
		}
	}
	for queueID, offset := range a.offsets.QueryAll(h.CompareGroup, h.Topic) {
		if other, ok := lowest[queueID]; !ok || other > offset {
			lowest[queueID] = math.MaxInt64
		}
	}
	return nil, c.SetJSONBody(protocol.CorrectionOffsets{CorrectionOffsets: lowest})
}

// cloneOffset copies the offsets of one group to another.
func (a *offsetAdmin) cloneOffset(_ context.Context, c *remoting.Call, h *protocol.CloneOffsetHeader) (*protocol.Empty, error) {
	topics := []string{h.Topic}
	if strings.TrimSpace(h.Topic) == "" {
		topics = a.offsets.TopicsOf(h.SrcGroup)
	}
	for _, topic := range topics {
		_, exists := a.topics.Get(topic)
		unsubscribed := !h.Offline && a.unsubscribed(h.SrcGroup, topic)
		if !exists || unsubscribed {
			a.log.Warn().Str("topic", topic).Str("group", h.SrcGroup).
				Msg("skipped cloning offsets: the topic does not exist or the source group does not subscribe to it")
			continue
		}
		for queueID, offset := range a.offsets.QueryAll(h.SrcGroup, topic) {
			a.commit(c, h.DestGroup, topic, queueID, offset)
		}
		a.lite.Arrive(topic)
	}
	return nil, a.offsets.Save()
}
