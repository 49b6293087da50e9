// SPDX-License-Identifier: Apache-2.0

// switchover.go: the wiring of internal/switchover, which hides a change of the elected master from clients.

package broker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/switchover"
	"rocketd/internal/base/run"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/remoting"
)

// newGate returns the Gate of a Broker with an elected master.
func (b *Broker) newGate(cfg *Config, isMaster bool) *switchover.Gate {
	client := cfg.clientConfig(b.log)
	client.Signer = nil // the Gate signs each request for its client
	return switchover.New(switchover.Deps{
		Clock: b.clock, Log: b.log, IsMaster: isMaster, Guard: b.Guard, WakePolls: b.parked.WakeAll,
		Writable:    func() bool { return b.replication.CheckWritable() == nil },
		IsSlaveHost: func(addr string) bool { return b.replication.IsSlaveHost(addr) },
		Master:      func() string { return b.replication.RelayTarget() },
		LastMaster:  func() time.Time { return b.lifecycle.lastMaster },
		ExpectReply: func(clientID string) { b.lifecycle.ports.ExpectReply(clientID) },
		InProgress: func() int {
			l, n := &b.lanes, b.replication.Pending.Len()
			for _, lane := range []*remoting.Lane{l.send, l.sendBack, l.endTransaction, l.reply, l.pull, l.litePull, l.pop, l.ack, l.client, l.consumer, l.loadBalance} {
				n += lane.Busy()
			}
			return n
		},
		NewClient: func(callbacks *remoting.Mux) *remoting.Client {
			return remoting.NewClient(client, callbacks, b.log, b.deps.Dial)
		},
		ReadHeartbeat:    func(c *remoting.Call) (*protocol.Heartbeat, error) { return b.clients.ReadHeartbeat(c) },
		HeartbeatTimeout: time.Duration(cfg.ChannelExpiredTimeout) * time.Millisecond,
	})
}

// pauseClients holds the requests of clients until resume is called.
func (b *Broker) pauseClients(ctx context.Context) (resume func()) {
	// The handover waits for requests and services that read the archive. Reads of a working bucket end within this time.
	const archiveGrace = 200 * time.Millisecond
	drained := make(chan func(), 1)
	grace := b.clock.AfterFunc(archiveGrace, func() { drained <- b.archive.Drain() })
	b.gate.Pause(ctx)
	return func() {
		if !grace.Stop() {
			resumeReads := <-drained
			resumeReads()
		}
		b.gate.Resume()
	}
}

func (b *Broker) handingOver() bool { return b.gate.HandingOver() }

// checkRejoined rejects a lookup on a replica that has just started and is not in sync yet. Clients may still take it for the
// master. If its disk was replaced, they would get offset 0 for any time, and consume the whole queue again.
func (b *Broker) checkRejoined(code int32) error {
	const outdatedRoutesMs = 60_000
	restarted := b.nowMs()-b.lifecycle.bootMs < outdatedRoutesMs && b.lifecycle.lastMaster.UnixMilli() <= 0
	if restarted && b.replication.MayLackMessages(code) {
		return failure.NotServed.Errorf(protocol.SystemBusy, "[REJECTREQUEST]system busy, this Broker has just started as a slave and is not in sync yet")
	}
	return nil
}

// offsetLookup wraps the handler of a request for an offset of a queue.
func offsetLookup[Req, Resp any](b *Broker, handle remoting.Handler[Req, Resp]) remoting.Handler[Req, Resp] {
	return forThisBroker(b, func(ctx context.Context, c *remoting.Call, req *Req) (*Resp, error) {
		if err := cmp.Or(b.checkRejoined(c.Request().Code), b.replication.CheckConfirmOffset()); err != nil {
			return nil, err
		}
		return handle(ctx, c, req)
	})
}

// closeClient closes the connections to other servers. A NameServer drops the registration of a closed connection, so during a
// change of the role they stay open until the next Brokers have registered.
func (b *Broker) closeClient() {
	if l := &b.lifecycle; l.ports != nil && l.restarts() {
		l.ports.CloseLater(b.cluster.Remoting())
		return
	}
	_ = b.cluster.Remoting().Close() // never fails
}

// awaitSuccessor delays the registration of a former master as a slave until the new master has registered. A client that
// refreshed its route in between would have no master for 30 s.
func (b *Broker) awaitSuccessor(ctx context.Context) {
	const pollInterval = 50 * time.Millisecond
	ctx, cancel := clockwork.WithTimeout(ctx, b.clock, switchover.MaxHold)
	defer cancel()
	for listed := true; listed && ctx.Err() == nil; {
		members, _ := b.cluster.AllMembers(ctx) // without a NameServer there is nothing to wait for
		listed = members[0] == b.AdvertisedAddr()
		run.Sleep(ctx, b.clock, pollInterval) // also after the last poll: the other NameServers may be a little behind
	}
}

// Handle calls Broker.Handle on the current Broker. During a change of the role it waits for the next one.
func (m *Member) Handle(ctx context.Context, peer remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	for deadline := (time.Time{}); ; run.Sleep(ctx, m.deps.Clock, switchover.RetryInterval) {
		restarting := m.restarting.Load()
		resp, err := m.current.Load().Handle(ctx, peer, cmd)
		unserved := errors.Is(err, remoting.ErrClosed) || resp != nil && switchover.NotServed(resp)
		if !unserved || !restarting && !m.restarting.Load() || ctx.Err() != nil {
			return resp, err
		}
		if now := m.deps.Clock.Now(); deadline.IsZero() {
			deadline = now.Add(switchover.MaxHold)
		} else if now.After(deadline) {
			return resp, err
		}
	}
}

// RelayBeforeStop waits until ctx ends, and then until shutdownRelayMillis have passed since this Broker was master. A master
// steps down first. Only the first call relays. Run calls it; a process with an embedded Proxy calls it before it stops the Proxy.
func (m *Member) RelayBeforeStop(ctx context.Context) error {
	<-ctx.Done()
	if m.leaving.Swap(true) {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	b, clock := m.current.Load(), m.deps.Clock
	wait := time.Duration(b.Config().ShutdownRelayMillis) * time.Millisecond
	if wait <= 0 {
		return nil
	}
	if !b.IsMaster() {
		wait -= clock.Since(time.UnixMilli(m.lastMasterMs.Load()))
	} else if !b.replication.StepDown(ctx) {
		m.deps.Log.Warn().Msg("no in-sync replica has taken over, so this master stops without relaying requests (shutdownRelayMillis)")
		return nil
	}
	if wait > 0 {
		m.deps.Log.Info().Dur("for", wait).Msg("this Broker was master, and relays its clients' requests before it stops (shutdownRelayMillis); a second signal kills it")
		run.Sleep(ctx, clock, wait)
	}
	return nil
}
