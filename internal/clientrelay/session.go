// SPDX-License-Identifier: Apache-2.0

// session.go: what a relay keeps for one client connection, and its parked long polls. Where a request goes is up to the relay.

package clientrelay

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/base/run"
	"rocketd/protocol"
	"rocketd/remoting"
)

// Relay is what the sessions of one relay share.
type Relay struct {
	Clock    clockwork.Clock
	Warnings zerolog.Logger // sampled
	// MaxReplayAge is the silence after which a client's heartbeat is no longer replayed.
	MaxReplayAge time.Duration

	savedBytes atomic.Int64
}

// Session is the state of one client connection. It is safe for concurrent use.
type Session struct {
	relay  *Relay
	client remoting.Peer

	mu          sync.Mutex
	memberships map[string]*membership // by Broker name
	savedBytes  int64
	closed      bool
	lastOneway  map[queue]*Turn // only requests that are in progress
}

// NewSession returns the session of a new connection. The caller must close it.
func (r *Relay) NewSession(client remoting.Peer) *Session {
	return &Session{relay: r, client: client, memberships: map[string]*membership{}, lastOneway: map[queue]*Turn{}}
}

// Close releases the saved requests.
func (s *Session) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.forget()
}

// Park runs a long poll while its call is parked, so that it reserves no memory for its response. Instead the messages are
// dropped if the client does not read its responses; the Broker delivers them again. respond turns the result of poll into
// that of the call. The handler must return Park's result.
func Park(c *remoting.Call, poll func() (*protocol.Command, error), respond func(*protocol.Command, error) error) error {
	run.Spawn("relayed long poll", func() {
		resp, err := poll()
		c.Resume(func() (any, error) {
			if err == nil && len(resp.Body) > 0 && c.Backlogged() {
				return nil, &protocol.Error{Code: protocol.SystemBusy, Remark: remoting.Overload}
			}
			return nil, respond(resp, err)
		})
	})
	return remoting.Parked
}
