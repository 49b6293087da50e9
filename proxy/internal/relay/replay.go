// SPDX-License-Identifier: Apache-2.0

// replay.go: keeps a client registered across a Broker's restart and a failover, with the heartbeats that its
// clientrelay.Session has saved. Java's Proxy keeps the groups itself. Deviation: LEDGER proxy-failover.

package relay

import (
	"context"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/clientrelay"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	// maxReplayAge is two heartbeat intervals, and less than the 120 s after which a Broker expires a silent client.
	maxReplayAge = time.Minute

	// The pause before a client rejoins a Broker doubles between these limits.
	minRejoinBackoff = 50 * time.Millisecond
	maxRejoinBackoff = 500 * time.Millisecond
	// rejoinWait delays a consumer's query of its group after a reconnect until the other members have rejoined. With an
	// incomplete list it would take their queues.
	rejoinWait = 2 * maxRejoinBackoff
)

// saveHeartbeats replaces the session's saved heartbeats, by Broker name.
func (se *session) saveHeartbeats(heartbeats map[string]*request) {
	saved := make(map[string]clientrelay.Request, len(heartbeats))
	for broker, r := range heartbeats {
		saved[broker] = clientrelay.Request{Cmd: r.cmd, User: r.user}
	}
	se.state.SaveHeartbeats(saved)
}

// callOver sends cmd over l, after the client's last heartbeat if l is new. A rejected heartbeat is not replayed.
func (r *request) callOver(ctx context.Context, l link, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.HeartBeat {
		resp, err := r.send(ctx, l, cmd)
		if err == nil {
			r.state.Joined(l.broker, l)
		}
		return resp, err
	}
	if err := r.replay(ctx, l); err != nil {
		return nil, rpc.NotSentError{Err: err}
	}
	if cmd.Code == protocol.GetConsumerListByGroup {
		if wait := rejoinWait - r.server.cfg.Clock.Since(r.state.RejoinedAt(l.broker)); wait > 0 {
			run.Sleep(ctx, r.server.cfg.Clock, wait)
		}
	}
	resp, err := r.send(ctx, l, cmd)
	// The Broker in this process has no connection whose end would show that a new epoch has begun.
	if err == nil && l.addr == "" && resp.Code == protocol.SubscriptionNotExist && len(r.state.Saved(l.broker)) > 0 {
		r.state.Joined(l.broker, earlierEpoch{})
		if r.replay(ctx, l) == nil {
			return r.send(ctx, l, cmd)
		}
	}
	return resp, err
}

// earlierEpoch is the clientrelay.Link to a Broker of this process that has stopped.
type earlierEpoch struct{}

// replay sends the saved heartbeat unless l has received one.
func (se *session) replay(ctx context.Context, l link) error {
	return se.state.Join(ctx, l.broker, l, func(saved *clientrelay.Request) error {
		ctx, cancel := clockwork.WithTimeout(ctx, se.server.cfg.Clock, brokerTimeout)
		defer cancel()
		r := request{session: se, user: saved.User}
		_, err := r.send(ctx, l, &saved.Cmd)
		return err
	})
}

// stayJoined replays a client's heartbeat whenever the connection to a Broker changes, even if it sends no requests. A consumer
// must be in the member list from which the others compute their queues, and a producer gets replies and transaction checks.
func (se *session) stayJoined(broker string) {
	se.mu.Lock()
	defer se.mu.Unlock()
	if se.watched[broker] {
		return
	}
	broker = strings.Clone(broker)
	se.watched[broker] = true
	run.Spawn("relay rejoin", func() {
		backoff := run.Backoff{Min: minRejoinBackoff, Max: maxRejoinBackoff}
		for se.keepsWatching(broker) {
			changed := se.server.cfg.Cluster.BrokersChanged()
			if closed, err := se.rejoin(broker); err == nil {
				select {
				case <-closed:
				case <-changed:
				case <-se.ctx.Done():
				}
				backoff.Reset()
			}
			backoff.Sleep(se.ctx, se.server.cfg.Clock)
		}
	})
}

// keepsWatching reports whether there is a heartbeat to replay, and otherwise records that stayJoined ends.
func (se *session) keepsWatching(broker string) bool {
	se.mu.Lock()
	defer se.mu.Unlock()
	se.watched[broker] = len(se.state.Saved(broker)) > 0 && se.ctx.Err() == nil && se.server.draining.Err() == nil
	return se.watched[broker]
}

// rejoin connects to a Broker and replays the heartbeat if necessary. closed is nil for the Broker in this process.
func (se *session) rejoin(broker string) (closed <-chan struct{}, err error) {
	_, err = se.server.cfg.Cluster.Forward(se.ctx, broker, &protocol.Command{Code: protocol.HeartBeat}, func(ctx context.Context) (string, callFunc, error) {
		l, err := se.connect(ctx, broker, false)
		if conn, ok := l.conn.(interface{ Closed() <-chan struct{} }); ok {
			closed = conn.Closed()
		}
		return l.addr, func(ctx context.Context, _ *protocol.Command) (*protocol.Command, error) {
			return &protocol.Command{}, se.replay(ctx, l)
		}, err
	})
	return closed, err
}
