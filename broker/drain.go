// SPDX-License-Identifier: Apache-2.0

// drain.go: connects internal/drain to the requests of mqadmin drainBroker. UPDATE_AND_CREATE_TOPIC(17) sets the state,
// and GET_BROKER_RUNTIME_INFO(28) returns the report.

package broker

import (
	"context"
	"strings"

	"rocketd/broker/internal/drain"
	"rocketd/broker/internal/lite"
	"rocketd/broker/internal/offsetreset"
	"rocketd/broker/internal/pop"
	"rocketd/broker/internal/redrive"
	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

func (b *Broker) newDrain(cfg *Config) *drain.Service {
	return drain.New(drain.Deps{BrokerName: cfg.BrokerName, ReviveTopic: message.ReviveTopicPrefix + cfg.BrokerClusterName, Topics: b.topics, Clock: b.clock})
}

func (b *Broker) openDrain() {
	b.drain.Open(drain.Sources{
		Store: b.store, Timer: b.timer, Groups: b.groups, Offsets: b.offsets, Delays: b.levels.offsets, Consumers: b.clients.Consumers,
		Lite: drain.LiteTopics{
			Split: lite.Split, Parent: b.lite.Parent, BoundGroups: b.lite.BoundGroups,
			Lag: func(group string) int64 { return b.lite.Lag(group).Messages },
		},
		BroadcastSuffix: offsetreset.BroadcastSuffix, BroadcastOffsets: b.positions.BroadcastOffsets,
		Inflight: func(q pop.Queue) int64 { return b.pops.Outstanding(q).Inflight }, OriginalTopic: pop.OriginalTopic,
		ReserveHours: func(topic string) int64 { return b.archivePolicy(topic).ReserveHours }, ArchiveKnown: b.archive.Known,
		HandledDeadLetters: redrive.New(redriveDeps(b)).Handled,
		IsSystemTopic:      b.isSystemTopic, SendsInProgress: b.lanes.send.Busy, FailingMs: b.registrar.FailingMs,
	})
}

// requestedDrainState returns the drain state that an UPDATE_AND_CREATE_TOPIC request sets, if it sets one.
func (b *Broker) requestedDrainState(c *remoting.Call) (state string, ok bool) {
	topic, _ := c.Request().Field("topic")
	attributes, _ := c.Request().Field("attributes")
	state, ok = strings.CutPrefix(attributes, "+"+diagnostics.DrainAttribute+"=")
	return state, ok && topic == b.cfg.Load().BrokerName
}

// drainNeeds requires a permission on the cluster instead of the topic, because the drain state affects all topics.
func (b *Broker) drainNeeds(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
	if _, ok := b.requestedDrainState(c); ok {
		return append(to[:0], protocol.Need{Resource: protocol.ResourceCluster, OneOf: protocol.Update}), nil
	}
	return to, nil
}

func (b *Broker) setDrainState(ctx context.Context, c *remoting.Call, state string) error {
	if err := b.checkMaster(); err != nil {
		return err
	}
	changed, err := b.drain.Set(state)
	if err != nil {
		return err
	}
	if changed {
		b.log.Info().Str("state", state).Str("by", c.RemoteAddr()).Msg("the drain state of this replica group has changed")
		if state != diagnostics.Sealed {
			defer b.ordering.QueuesChanged(b.store.Topics()...)
		}
	}
	b.registrar.Announce(ctx)
	return nil
}

func (b *Broker) checkMaster() error {
	if !b.replication.AcceptsWrites() {
		return protocol.Errorf(protocol.ServiceNotAvailable, "this broker is a slave")
	}
	return b.replication.CheckWritable()
}

// addDrainReport adds the drain state to the runtime info, and the report if the request asks for it.
func (b *Broker) addDrainReport(ctx context.Context, c *remoting.Call, runtimeInfo map[string]string) error {
	if state := b.drain.State(); state != diagnostics.NotDraining {
		runtimeInfo[diagnostics.DrainAttribute] = state
	}
	part, wanted := c.Request().Field(diagnostics.DrainField)
	if !wanted {
		return nil
	}
	if err := b.checkMaster(); err != nil {
		return err
	}
	var report *diagnostics.DrainReport
	if part == diagnostics.DrainReaders {
		report = b.drain.Readers()
	} else {
		report = b.drain.Report(ctx)
	}
	text, err := fastjson.Marshal(report)
	runtimeInfo[diagnostics.DrainField] = string(text)
	return err
}
