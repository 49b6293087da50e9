// SPDX-License-Identifier: Apache-2.0

// register.go: REGISTER_BROKER(103), UNREGISTER_BROKER(104), BROKER_HEARTBEAT(904). The Broker registers at startup,
// 10 s later, then every registerNameServerPeriod, and immediately when topics change.
// Deviations: a NameServer removes a Broker whose connection closes, so the Broker then registers again
// (triggers.go). A rejected registration is retried after 5 s. Each NameServer has its own goroutine, so a slow one does not
// delay the others. Changes that occur during a registration are merged into the next one.

package registrar

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/notify"
	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/namespace"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	secondRegistrationDelay = 10 * time.Second
	retryInterval           = 5 * time.Second
	unregisterTimeout       = 3 * time.Second
	stopGrace               = time.Second

	// The pause before a reconnect doubles up to a limit that is well below the time that a restarted NameServer waits.
	minReconnectBackoff = 50 * time.Millisecond
	maxReconnectBackoff = time.Second

	// With manyTopics or more, a partial registration is followed by a full one at most every fullInterval (see
	// fullIntervalOf), because registering 20,000 topics takes 200 ms.
	manyTopics   = 1000
	fullInterval = 5 * time.Second

	// maxBodyBytes is the largest body that fits, with its header, into the default maximum frame of a NameServer.
	maxBodyBytes = protocol.MaxFrameBytes - 64<<10
)

// keepRegistered registers the Broker with one NameServer periodically until ctx ends, and then unregisters it.
func (r *Registrar) keepRegistered(ctx context.Context, ns *nameServer) error {
	select {
	case <-r.deps.Online():
	case <-ctx.Done():
		return nil
	}
	period, backoff := secondRegistrationDelay, run.Backoff{Min: minReconnectBackoff, Max: maxReconnectBackoff}
	for first := true; ctx.Err() == nil; first = false {
		due := notify.NewSignal() // the simulator cannot repeat a select on two timer channels
		timer, began := r.deps.Clock.AfterFunc(period, due.Notify), r.deps.Clock.Now()
		switch r.tryRegister(ctx, ns, first); {
		case ns.unreachable:
			timer.Reset(backoff.Peek())
		case !ns.registered:
			timer.Reset(min(period, retryInterval))
		}
		cause := r.awaitTrigger(ctx, ns, due)
		timer.Stop()
		if !ns.unreachable && r.deps.Clock.Since(began) >= maxReconnectBackoff {
			backoff.Reset()
		}
		switch cause {
		case serverRemoved: // do not unregister: clients may still use the removed NameServer
			return nil
		case connectionLost:
			run.Sleep(ctx, r.deps.Clock, backoff.Peek())
		case timerExpired:
			period = r.deps.Settings().Period
		case otherTrigger:
		}
		if ns.unreachable || cause == connectionLost {
			backoff.Next()
		}
	}
	if ns.registered && !r.deps.Deposed() {
		r.unregister(context.WithoutCancel(ctx), ns)
	}
	return nil
}

// tryRegister registers once. It logs only the first of consecutive successes or failures.
func (r *Registrar) tryRegister(ctx context.Context, ns *nameServer, first bool) {
	changes, wasHealthy := r.state(ns)
	bounded, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, r.deps.Settings().Timeout)
	defer cancel()
	closed, err := r.connect(bounded, ns)
	if ns.unreachable = err != nil; err == nil {
		finishing, cancel := r.withStopGrace(ctx)
		defer cancel()
		if closed != ns.closed && ns.wasRocketd {
			ns.lastTopics = nil // the full list comes first: a restarted NameServer delays the route query of a partial one
		}
		stopProbes := r.probeMeanwhile(finishing, ns)
		err = r.register(finishing, ns, wasHealthy && closed == ns.closed) // over a new connection it needs all topics
		stopProbes()
		ns.unreachable = errors.Is(err, remoting.ErrClosed)
	}
	if ns.closed = nil; err == nil {
		ns.closed = closed
	}
	if ns.registered = err == nil || ns.registered && ctx.Err() != nil; ctx.Err() != nil {
		return
	}
	r.record(ns, changes, err == nil)
	switch {
	case err != nil && (wasHealthy || first):
		r.deps.Log.Warn().Err(err).Str("namesrv", ns.addr).Msg("this Broker failed to register with the NameServer; retrying")
	case err == nil && !wasHealthy:
		r.deps.Log.Info().Str("namesrv", ns.addr).Msg("registered with the NameServer")
	}
}

// withStopGrace returns the context of a registration, which may continue for stopGrace after ctx has ended. The Broker
// then knows whether it must unregister, and UNREGISTER_BROKER cannot overtake the registration.
func (r *Registrar) withStopGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	detached, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), r.deps.Clock, r.deps.Settings().Timeout)
	unwatch := context.AfterFunc(ctx, func() {
		if !r.deps.Deposed() {
			run.Sleep(detached, clockwork.NewRealClock(), stopGrace) // a test's frozen clock must not block the shutdown
		}
		cancel()
	})
	return detached, func() { unwatch(); cancel() }
}

func (r *Registrar) connect(ctx context.Context, ns *nameServer) (closed <-chan struct{}, err error) {
	if r.deps.Connect == nil {
		return nil, nil
	}
	return r.deps.Connect(ctx, ns.addr)
}

// register sends the changed topics and then all topics, unless there are so many that the full list is postponed. The
// order matters: a Java NameServer applies every topic of a registration with a new data version, which would undo
// wipeWritePerm for them, but it ignores the topics of a version that it already has.
func (r *Registrar) register(ctx context.Context, ns *nameServer, healthy bool) error {
	if healthy {
		if done, err := r.registerChanges(ctx, ns); done || err != nil {
			return err
		}
	}
	all := r.deps.Topics()
	s := r.deps.Settings() // loaded second, so that a new data version is never sent with the old brokerPermission
	changed, deleted := ns.diff(all)
	if len(changed.Configs) > 0 && !ns.permissionChanged(s, changed) && !s.FullOnly {
		switch complete, err := r.registerPartial(ctx, ns, s, all, changed); {
		case err != nil && !rpc.Rejected(err): // if the partial registration was rejected, send the full list
			return err
		case complete && !deleted && healthy && len(all.Configs) >= manyTopics && r.deps.Clock.Since(ns.lastFull) < fullIntervalOf(len(all.Configs), s):
			ns.lastTopics, ns.lastCounter = all.Configs, all.Version.Counter
			r.postponeFull(ns, s)
			return nil
		}
	}
	err := r.send(ctx, ns, s, all, true)
	if err == nil {
		ns.lastTopics, ns.lastPermission, ns.lastFull, ns.fullScheduled = all.Configs, s.Permission, r.deps.Clock.Now(), false
		ns.lastCounter = all.Version.Counter
	}
	return err
}

// permissionChanged reports whether the permissions of all topics may have changed, which needs a full registration. The
// topic that is named after the Broker holds the drain state, and s may have been ahead of it at the last registration.
func (ns *nameServer) permissionChanged(s *Settings, changed Topics) bool {
	return ns.lastPermission != s.Permission || changed.Configs[s.Name] != nil
}

// diff returns the topics that were added or changed since the last registration (none before the first one), and
// whether any was deleted.
func (ns *nameServer) diff(all Topics) (changed Topics, deleted bool) {
	changed, kept := Topics{Configs: map[string]*protocol.TopicConfig{}, Version: all.Version, BootMs: all.BootMs, Mappings: map[string]fastjson.Raw{}}, 0
	for name, topic := range all.Configs {
		before := ns.lastTopics[name]
		if before != nil {
			kept++
		}
		if ns.lastTopics != nil && before != topic {
			changed.Configs[name] = topic
			if mapping, static := all.Mappings[name]; static {
				changed.Mappings[name] = mapping
			}
		}
	}
	return changed, kept < len(ns.lastTopics)
}

// send sends one REGISTER_BROKER request.
func (r *Registrar) send(ctx context.Context, ns *nameServer, s *Settings, topics Topics, full bool) error {
	body, compressed, err := encode(s, topics)
	if err != nil {
		return err
	}
	header := protocol.RegisterBrokerHeader{
		BrokerName: s.Name, BrokerAddr: s.Addr, ClusterName: s.Cluster, BrokerID: s.ID, HAServerAddr: s.HAAddr,
		EnableActingMaster: &s.ActingMaster, Compressed: compressed, BodyCRC32: protocol.BodyCRC32(body),
		AddrByNetwork: r.deps.Host.addrsByNetwork(s.Addresses).String(), AllTopics: &full,
	}
	if s.ActingMaster {
		header.HeartbeatTimeoutMs = &s.NotActiveTimeoutMs
	}
	req := protocol.NewRequest(protocol.RegisterBroker, &header)
	req.Body = body
	r.markNonEmpty(req)
	if r.deps.ReplicaID != nil {
		if id := r.deps.ReplicaID(); id > 0 {
			req.SetField(diagnostics.ReplicaIDField, strconv.FormatInt(id, 10))
		}
	}
	if topics.deleted != nil {
		names, _ := fastjson.Marshal(topics.deleted) // strings cannot fail
		req.SetField(protocol.ExtDeletedTopics, string(names))
	}
	ns.supportsPartial = false // after a failure, the NameServer may come back as another release
	resp, err := r.deps.Client.Call(ctx, ns.addr, req)
	if err == nil {
		_, ns.supportsPartial = resp.Field(protocol.ExtPartialRegistration)
		ns.wasRocketd = ns.supportsPartial
	}
	if resp, err = rpc.Check(resp, err); err != nil {
		return err
	}
	var result protocol.RegisterBrokerResult
	var ordered protocol.KVTable
	if err = protocol.CodecOf[protocol.RegisterBrokerResult]("rmq").Decode(resp.Fields, &result); err == nil && len(resp.Body) > 0 {
		err = fastjson.Unmarshal(resp.Body, &ordered)
	}
	if err != nil {
		return fmt.Errorf("failed to parse the response: %w", err)
	}
	if markers, ok := resp.Field(namespace.MarkersField); ok && r.deps.OnMarkers != nil {
		r.deps.OnMarkers(strings.Split(markers, ","))
	}
	return r.deps.OnRegistered(&result, ordered.Table)
}

// encode returns the request body. One that would not fit into a frame is compressed, whatever the settings say.
func encode(s *Settings, topics Topics) (body []byte, compressed bool, err error) {
	mappings := map[string]fastjson.Raw{} // never null
	maps.Copy(mappings, topics.Mappings)
	request := &protocol.RegisterBrokerBody{FilterServerList: []string{}, TopicConfigSerializeWrapper: protocol.TopicConfigTable{
		DataVersion: topics.Version, MappingDataVersion: protocol.DataVersion{TimestampMs: topics.BootMs},
		TopicConfigTable: topics.Configs, TopicQueueMappingDetailMap: map[string]fastjson.Raw{}, TopicQueueMappingInfoMap: mappings,
	}}
	table := &request.TopicConfigSerializeWrapper.TopicConfigTable
	if readWrite := protocol.PermRead | protocol.PermWrite; s.Permission&readWrite != readWrite {
		*table = editCopies(*table, func(topic *protocol.TopicConfig) { topic.Perm &= s.Permission })
	}
	if body, err = request.Encode(s.Compress); err != nil || len(body) <= maxBodyBytes {
		return body, s.Compress, err
	}
	// NameServers do not use attributes
	*table = editCopies(*table, func(topic *protocol.TopicConfig) { topic.Attributes = nil })
	if body, err = request.Encode(true); err == nil && len(body) > maxBodyBytes {
		err = fmt.Errorf("the registration of %d topics has %d bytes after compression, and the limit is %d: delete topics or move them to another Broker",
			len(*table), len(body), maxBodyBytes)
	}
	return body, true, err
}

func editCopies(topics map[string]*protocol.TopicConfig, edit func(*protocol.TopicConfig)) map[string]*protocol.TopicConfig {
	topics = maps.Clone(topics)
	for name, topic := range topics {
		edited := *topic
		edit(&edited)
		topics[name] = &edited
	}
	return topics
}

func (r *Registrar) markNonEmpty(req *protocol.Command) {
	if r.deps.Draining != nil && r.deps.Draining() {
		req.SetField(diagnostics.NonEmptyField, "-1")
	} else if r.deps.NonEmpty != nil && r.deps.NonEmpty() {
		req.SetField(diagnostics.NonEmptyField, strconv.FormatInt(r.deps.Clock.Now().UnixMilli(), 10))
	}
}

func (r *Registrar) unregister(ctx context.Context, ns *nameServer) {
	s := r.deps.Settings()
	ctx, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, unregisterTimeout)
	defer cancel()
	req := protocol.NewRequest(protocol.UnregisterBroker, &protocol.UnregisterBrokerHeader{
		BrokerName: s.Name, BrokerAddr: s.Addr, ClusterName: s.Cluster, BrokerID: s.ID,
	})
	r.markNonEmpty(req)
	if _, err := r.deps.Client.Call(ctx, ns.addr, req); err != nil {
		r.deps.Log.Warn().Err(err).Str("namesrv", ns.addr).Msg("this Broker failed to unregister from the NameServer; the NameServer will remove it when the connection closes or its heartbeat times out")
	}
}

// sendHeartbeats sends heartbeats while the NameServer is healthy. It ignores errors: the next registration logs them.
func (r *Registrar) sendHeartbeats(ctx context.Context, ns *nameServer) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ns.removed:
			return nil
		case <-r.deps.Clock.After(r.deps.Settings().HeartbeatInterval):
		}
		if _, healthy := r.state(ns); !healthy {
			continue
		}
		s := r.deps.Settings()
		bounded, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, s.HeartbeatTimeout)
		_ = r.deps.Client.Oneway(bounded, ns.addr, heartbeatRequest(s))
		cancel()
	}
}

func heartbeatRequest(s *Settings) *protocol.Command {
	return protocol.NewRequest(protocol.BrokerHeartbeat, &protocol.BrokerHeartbeatHeader{
		ClusterName: s.Cluster, BrokerAddr: s.Addr, BrokerName: s.Name, BrokerID: &s.ID,
	})
}
