// SPDX-License-Identifier: Apache-2.0

// acting.go: the acting master (enableSlaveActingMaster). While no master is registered, the slave with the lowest id
// delivers delayed and timer messages, hands over undecided transactions, and serves consumers. Its commit log stays
// read-only, so its deliveries are forwarded to other masters. NOTIFY_MIN_BROKER_ID_CHANGE(905).
// Java: BrokerController.updateMinBroker, changeSpecialServiceStatus.
// Deviations: a slave that still receives data from its master does not act, whatever the NameServers report. 905 only
// triggers a query to them. These slaves are readable regardless of slaveReadEnable, because clients' routes lag.

package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/groupcommit"
	"rocketd/broker/internal/ha"
	"rocketd/internal/base/notify"
	"rocketd/protocol"
	"rocketd/remoting"
)

type slaveMode int

const (
	following slaveMode = iota // a normal slave, which replicates from its master
	acting                     // the acting master, which delivers messages while the master is down
	standby                    // an idle slave: the master is taking over, or no NameServer has responded yet
)

// modeState holds a slave's wanted mode (following, acting, standby), and the mode whose services are still running.
type modeState struct {
	mu              sync.Mutex
	wanted, running slaveMode
	changed         notify.Broadcast
}

func (s *modeState) get() (wanted, running slaveMode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wanted, s.running
}

func (s *modeState) is(mode slaveMode) bool {
	wanted, _ := s.get()
	return wanted == mode
}

func (s *modeState) set(mode slaveMode) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if changed = s.wanted != mode; changed {
		s.wanted = mode
		s.changed.Notify()
	}
	return changed
}

// begin records that the slave now runs the services of its wanted mode, and returns that mode.
func (s *modeState) begin() slaveMode {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = s.wanted
	s.changed.Notify()
	return s.running
}

// await blocks until the slave's modes satisfy the condition done. It returns false if ctx ends first.
func (s *modeState) await(ctx context.Context, done func(wanted, running slaveMode) bool) bool {
	for {
		changed := s.changed.Changed()
		if done(s.get()) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
}

// watchMembers polls the NameServers for the replica group's members, to decide whether this slave is acting master.
func (s *slave) watchMembers(ctx context.Context) error {
	for {
		if members, err := s.Cluster.Members(ctx); err == nil && len(members) > 0 {
			s.updateMode(members)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.membersChanged:
		case <-s.Clock.After(s.Settings().MemberPollInterval):
		}
	}
}

// SetMembers gives a slave the registered Brokers of its replica group, by id, as a poll of the NameServers does.
func (m *Manager) SetMembers(members map[int64]string) { m.slave.updateMode(members) }

func (s *slave) updateMode(members map[int64]string) {
	switch lowest := lowestID(members); {
	case lowest != s.cfg.BrokerID:
		if s.mode.is(acting) {
			s.Log.Info().Int64("lowest", lowest).Str("addr", members[lowest]).
				Msg("this slave stops being the acting master, because a Broker with a lower brokerId has registered in its replica group")
		}
		if s.mode.set(following) {
			s.Register() // the registration response has the master's address
		}
	case s.masterAlive(), s.checkVerified() != nil:
		s.stopActing()
	case !s.mode.is(acting):
		s.applyFinalProgress()
		s.features.lead() // it uses the disk, and the master may return meanwhile
		if !s.masterAlive() && s.mode.set(acting) {
			s.Offsets.Lead()
			s.leases.acted.Store(true)
			s.Log.Warn().Bool("enableRemoteEscape", s.cfg.RemoteEscape).Msg("the master is offline, so this slave becomes the acting master")
		}
	}
}

func lowestID(members map[int64]string) int64 { return slices.Min(slices.Collect(maps.Keys(members))) }

func (s *slave) stopActing() {
	if s.mode.is(acting) && s.mode.set(standby) {
		s.Log.Info().Msg("the master is back, so this slave stops being the acting master")
	}
}

// awaitNotActing waits for the services of an acting master to stop, and reports whether they have.
func (s *slave) awaitNotActing(ctx context.Context) bool {
	return s.mode.await(ctx, func(_, running slaveMode) bool { return running != acting })
}

// actingLog ends a slave's time as acting master before it appends. A master that was only frozen or cut off returns without
// a takeover, and the acting master would deliver the scheduled messages that it has rolled once more.
type actingLog struct {
	ha.Copy
	slave *slave
}

func (l actingLog) AppendRaw(phyOffset int64, b []byte) error {
	if wanted, running := l.slave.mode.get(); wanted == acting || running == acting {
		l.slave.stopActing()
		ctx, cancel := clockwork.WithTimeout(context.Background(), l.slave.Clock, stopActingTimeout)
		defer cancel()
		if !l.slave.awaitNotActing(ctx) {
			return errors.New("this acting master is still stopping its deliveries")
		}
	}
	return l.Copy.AppendRaw(phyOffset, b)
}

// masterAlive reports whether the master has sent anything within brokerNotActiveTimeoutMillis.
func (s *slave) masterAlive() bool {
	since := s.Clock.Now().UnixMilli() - s.Settings().MasterTimeoutMs
	state := s.client.State()
	return state.Master != "" && state.HeardMs > since || s.masterSeenMs.Load() > since
}

// MinBrokerIDChanged handles NOTIFY_MIN_BROKER_ID_CHANGE.
func (m *Manager) MinBrokerIDChanged(context.Context, *remoting.Call, *protocol.MinBrokerIDHeader) (*protocol.Empty, error) {
	if m.slave != nil {
		m.slave.membersChanged.Notify()
	}
	return nil, nil
}

// ActsAsMaster reports whether the Broker is the master or currently the acting master.
func (m *Manager) ActsAsMaster() bool { return m.slave == nil || m.slave.mode.is(acting) }

// CancelDurability is Durability for a record that cancels a delivery. An acting master without that record would deliver
// anyway, so even an asynchronous master waits for its slave.
func (m *Manager) CancelDurability() groupcommit.For {
	if m.cfg.ActingMaster && (m.hasSavedSlaves.Load() || m.ha.Copied(1) >= 0) {
		return m.Durability() | groupcommit.Slaves
	}
	return m.Durability()
}

// flushCancellations keeps a power loss of this slave from undoing a cancellation that it has acknowledged.
func (s *slave) flushCancellations(ctx context.Context) error {
	if end := s.cancelEnd.Load(); end > s.store.Marks().Flushed {
		return s.store.AwaitFlush(ctx, end)
	}
	return nil
}

// MayActAsMaster reports whether the Broker is a slave that can become acting master (enableSlaveActingMaster).
func (m *Manager) MayActAsMaster() bool {
	return m.slave != nil && m.epoch == nil && m.cfg.ActingMaster
}

// Forwarded wraps a POP handler. A slave that is no longer acting master forwards the request to the master, for clients
// whose route is outdated. If the master does not respond, it has probably just failed, and the slave handles the
// request. A returning master waits for its takeover. longPoll is the longest time for which the master holds a request.
func Forwarded[Req, Resp any](m *Manager, longPoll time.Duration, handle remoting.Handler[Req, Resp]) remoting.Handler[Req, Resp] {
	return func(ctx context.Context, c *remoting.Call, h *Req) (*Resp, error) {
		if m.MayActAsMaster() && !m.ActsAsMaster() && m.slave.masterAddr() != "" {
			req := protocol.NewRequest(c.Request().Code, h)
			req.Body = c.Request().Body
			if m.Cluster.Relay(ctx, c, m.slave.masterAddr(), req, longPoll) == nil {
				return nil, nil
			}
		}
		if err := m.awaitTakeover(ctx, c); err != nil {
			return nil, err
		}
		return handle(ctx, c, h)
	}
}
