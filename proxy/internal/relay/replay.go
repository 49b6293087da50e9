// SPDX-License-Identifier: Apache-2.0

// replay.go: sends a client's last heartbeat first on each new Broker connection. The client's own connection survives a
// Broker's restart and a failover, so it would register again only after up to 30 s. Until then the Broker would reject its
// pulls and omit it from its groups. Java's Proxy keeps the groups itself. Deviation: LEDGER proxy-failover.

package relay

import (
	"context"
	"maps"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/memlimit"
	"rocketd/internal/rpc"
	"rocketd/internal/run"
	"rocketd/protocol"
)

const (
	// Limits of the saved heartbeats. A client beyond them registers with its next heartbeat.
	maxSavedBytes          = 128 << 20
	maxSavedBytesPerClient = 4 << 20
	fieldOverheadBytes     = 32

	// maxReplayAge is two heartbeat intervals, and less than the 120 s after which a Broker expires a silent client.
	maxReplayAge = time.Minute

	// The pause before a consumer rejoins a Broker doubles between these limits.
	minRejoinBackoff = 50 * time.Millisecond
	maxRejoinBackoff = 500 * time.Millisecond
	// rejoinWait delays a consumer's query of its group after a reconnect until the other members have rejoined. With an
	// incomplete list it would take their queues.
	rejoinWait = 2 * maxRejoinBackoff
)

// membership is a client's registration with one Broker name. Its fields are guarded by session.mu.
type membership struct {
	replaying chan struct{} // has an element while a heartbeat is replayed, which other requests must not overtake

	heartbeat  *request // nil if none is saved
	savedAt    time.Time
	joined     link      // the connection that has received a heartbeat; the zero value if none has
	rejoinedAt time.Time // when joined last replaced another connection
	watched    bool      // stayJoined is running
}

// saveHeartbeats replaces the session's saved heartbeats, by Broker name.
func (se *session) saveHeartbeats(heartbeats map[string]*request) {
	var size int64
	heartbeats = maps.Clone(heartbeats)
	for broker, r := range heartbeats {
		saved := &request{session: se, user: r.user, cmd: protocol.Command{Code: r.cmd.Code, Language: r.cmd.Language, Version: r.cmd.Version, Body: r.cmd.Body}}
		size += int64(len(r.cmd.Body))
		for _, f := range r.cmd.Fields { // copied, because they keep the whole header in memory
			saved.cmd.Fields = append(saved.cmd.Fields, protocol.Field{Key: strings.Clone(f.Key), Value: strings.Clone(f.Value)})
			size += int64(len(f.Key)+len(f.Value)) + fieldOverheadBytes
		}
		heartbeats[broker] = saved
	}
	se.mu.Lock()
	defer se.mu.Unlock()
	total := se.server.savedBytes.Add(size - se.savedBytes)
	if tooLarge := size > 0 && (size > maxSavedBytesPerClient || total > memlimit.Fit[int64](maxSavedBytes, memlimit.SavedHeartbeats)); tooLarge || se.ctx.Err() != nil {
		se.server.savedBytes.Add(-size)
		size, heartbeats = 0, nil
		if tooLarge {
			se.server.warnings.Warn().Str("peer", se.RemoteAddr()).
				Msg("the Proxy's memory for heartbeats is exhausted; after a Broker's restart or failover, this client pauses until its next heartbeat")
		}
	}
	se.savedBytes = size
	for _, m := range se.memberships {
		m.heartbeat = nil
	}
	for broker, r := range heartbeats {
		if se.memberships[broker] == nil {
			se.memberships[strings.Clone(broker)] = &membership{replaying: make(chan struct{}, 1)}
		}
		se.memberships[broker].heartbeat, se.memberships[broker].savedAt = r, se.server.cfg.Clock.Now()
	}
}

// callOver sends cmd over l, after the client's last heartbeat if l is new.
func (r *request) callOver(ctx context.Context, l link, cmd *protocol.Command) (*protocol.Command, error) {
	r.mu.Lock()
	m := r.memberships[l.broker]
	r.mu.Unlock()
	switch {
	case m == nil:
		return r.send(ctx, l, cmd)
	case cmd.Code == protocol.HeartBeat:
		return r.join(ctx, m, l)
	}
	if err := r.replay(ctx, m, l); err != nil {
		return nil, rpc.NotSentError{Err: err}
	}
	if cmd.Code == protocol.GetConsumerListByGroup {
		r.mu.Lock()
		wait := rejoinWait - r.server.cfg.Clock.Since(m.rejoinedAt)
		r.mu.Unlock()
		if wait > 0 {
			run.Sleep(ctx, r.server.cfg.Clock, wait)
		}
	}
	resp, err := r.send(ctx, l, cmd)
	// The Broker in this process has no connection whose end would show that a new epoch has begun.
	if err == nil && l.addr == "" && resp.Code == protocol.SubscriptionNotExist {
		r.mu.Lock()
		m.joined.addr = "unknown"
		r.mu.Unlock()
		if r.replay(ctx, m, l) == nil {
			return r.send(ctx, l, cmd)
		}
	}
	return resp, err
}

// join sends r, which is a heartbeat, and records that l has received one. A rejected heartbeat is not replayed.
func (r *request) join(ctx context.Context, m *membership, l link) (*protocol.Command, error) {
	resp, err := r.send(ctx, l, &r.cmd)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && m.joined != l {
		if m.joined != (link{}) {
			m.rejoinedAt = r.server.cfg.Clock.Now()
		}
		m.joined = l
	}
	return resp, err
}

// heartbeatFor returns the heartbeat that l lacks, or nil.
func (se *session) heartbeatFor(m *membership, l link) *request {
	se.mu.Lock()
	defer se.mu.Unlock()
	if m.joined == l || se.server.cfg.Clock.Since(m.savedAt) > maxReplayAge {
		return nil
	}
	return m.heartbeat
}

// replay sends the saved heartbeat unless l has received one.
func (se *session) replay(ctx context.Context, m *membership, l link) error {
	if len(m.replaying) == 0 && se.heartbeatFor(m, l) == nil {
		return nil
	}
	select {
	case m.replaying <- struct{}{}:
		defer func() { <-m.replaying }()
	case <-ctx.Done():
		return ctx.Err()
	}
	heartbeat := se.heartbeatFor(m, l)
	if heartbeat == nil {
		return nil
	}
	ctx, cancel := clockwork.WithTimeout(ctx, se.server.cfg.Clock, brokerTimeout)
	defer cancel()
	_, err := heartbeat.join(ctx, m, l)
	return err
}

// stayJoined replays a consumer's heartbeat whenever the connection to a Broker changes. A consumer without a queue on that
// Broker sends it no requests, but must be in the member list from which the others compute their queues.
func (se *session) stayJoined(broker string) {
	se.mu.Lock()
	defer se.mu.Unlock()
	m := se.memberships[broker]
	if m == nil || m.watched {
		return
	}
	m.watched = true
	run.Spawn("relay rejoin", func() {
		for backoff := minRejoinBackoff; se.keepsWatching(m); backoff = min(2*backoff, maxRejoinBackoff) {
			changed := se.server.cfg.Cluster.BrokersChanged()
			if closed, err := se.rejoin(m, broker); err == nil {
				select {
				case <-closed:
				case <-changed:
				case <-se.ctx.Done():
				}
				backoff = minRejoinBackoff
			}
			run.Sleep(se.ctx, se.server.cfg.Clock, backoff)
		}
	})
}

// keepsWatching reports whether m has a heartbeat to replay, and otherwise records that stayJoined ends.
func (se *session) keepsWatching(m *membership) bool {
	se.mu.Lock()
	defer se.mu.Unlock()
	m.watched = m.heartbeat != nil && se.ctx.Err() == nil && se.server.draining.Err() == nil && se.server.cfg.Clock.Since(m.savedAt) <= maxReplayAge
	return m.watched
}

// rejoin connects to a Broker and replays the heartbeat if necessary. closed is nil for the Broker in this process.
func (se *session) rejoin(m *membership, broker string) (closed <-chan struct{}, err error) {
	_, err = se.server.cfg.Cluster.Forward(se.ctx, broker, &protocol.Command{Code: protocol.HeartBeat}, func(ctx context.Context) (string, callFunc, error) {
		l, err := se.connect(ctx, broker, false)
		if conn, ok := l.conn.(interface{ Closed() <-chan struct{} }); ok {
			closed = conn.Closed()
		}
		return l.addr, func(ctx context.Context, _ *protocol.Command) (*protocol.Command, error) {
			return &protocol.Command{}, se.replay(ctx, m, l)
		}, err
	})
	return closed, err
}
