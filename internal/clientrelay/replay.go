// SPDX-License-Identifier: Apache-2.0

// replay.go: saves a client's last heartbeat, and sends it first on each new Broker connection. The client's own connection
// survives a change of the master, so it would register again only after up to 30 s. Until then the Broker would reject its
// pulls, omit it from its groups, and have no connection for its replies and transaction checks.

package clientrelay

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"rocketd/internal/base/memlimit"
	"rocketd/protocol"
)

// Limits of the saved requests. A client beyond them registers with its next heartbeat.
const (
	maxSavedBytes          = 128 << 20
	maxSavedBytesPerClient = 4 << 20

	requestOverheadBytes = 256
	fieldOverheadBytes   = 32
)

// Request is a client's request with the identity that access control has established, as in remoting.Call.
type Request struct {
	Cmd          protocol.Command
	User, Origin string
	Exempt       bool
}

// clone returns a copy and its size. It also copies the strings, because each keeps the whole header in memory.
func (r Request) clone() (Request, int64) {
	r.User, r.Origin = strings.Clone(r.User), strings.Clone(r.Origin)
	r.Cmd.Remark, r.Cmd.Fields, r.Cmd.Body = "", slices.Clone(r.Cmd.Fields), bytes.Clone(r.Cmd.Body)
	size := requestOverheadBytes + len(r.Cmd.Body)
	for i, f := range r.Cmd.Fields {
		r.Cmd.Fields[i] = protocol.Field{Key: strings.Clone(f.Key), Value: strings.Clone(f.Value)}
		size += fieldOverheadBytes + len(f.Key) + len(f.Value)
	}
	return r, int64(size)
}

// Link identifies a connection to a Broker. It must be comparable.
type Link any

// membership is a client's registration with one Broker name. Its fields are guarded by Session.mu.
type membership struct {
	joining chan struct{} // a semaphore: one goroutine at a time replays

	requests []Request // the last heartbeat, and the later unregistrations; an element never changes
	version  int       // increases when a replay in progress becomes outdated
	seenAt   time.Time

	link       Link // the connection that has received the first sent requests, or nil
	sent       int
	rejoinedAt time.Time // when link last replaced another connection
}

// SaveHeartbeats replaces all saved requests with these heartbeats, by Broker name. Join sends them only on new connections.
func (s *Session) SaveHeartbeats(heartbeats map[string]Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget()
	for broker, r := range heartbeats {
		if !s.save(broker, r) {
			return
		}
		s.memberships[broker].sent = 1
	}
}

// SaveUnregistration adds a request that undoes a part of the saved heartbeat. The next Join sends it.
func (s *Session) SaveUnregistration(broker string, r Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.save(broker, r)
}

// save adds a request. Beyond the limits it drops all of them instead, and returns false. The caller holds s.mu.
func (s *Session) save(broker string, r Request) bool {
	if s.closed {
		return false
	}
	r, size := r.clone()
	s.savedBytes += size
	total := s.relay.savedBytes.Add(size)
	if s.savedBytes > maxSavedBytesPerClient || total > memlimit.Fit[int64](maxSavedBytes, memlimit.SavedHeartbeats) {
		s.forget()
		s.relay.Warnings.Warn().Str("peer", s.client.RemoteAddr()).
			Msg("the memory for heartbeats is exhausted; after a Broker's restart or failover, this client pauses until its next heartbeat")
		return false
	}
	m := s.memberships[broker]
	if m == nil {
		m = &membership{joining: make(chan struct{}, 1)}
		s.memberships[strings.Clone(broker)] = m
	}
	m.requests, m.seenAt = append(m.requests, r), s.relay.Clock.Now()
	return true
}

// forget drops the saved requests. The caller holds s.mu.
func (s *Session) forget() {
	s.relay.savedBytes.Add(-s.savedBytes)
	s.savedBytes = 0
	for _, m := range s.memberships {
		m.requests, m.sent = nil, 0
		m.version++
	}
}

// Renew records that the client is alive, and makes the next Join send all saved requests again.
func (s *Session) Renew(broker string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.memberships[broker]; m != nil {
		m.seenAt, m.sent = s.relay.Clock.Now(), 0
		m.version++
	}
}

// Saved returns the requests that register the client with a Broker. The caller must not modify them.
func (s *Session) Saved(broker string) []Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.live(broker); m != nil {
		return m.requests
	}
	return nil
}

// live returns nil if the client has been silent for too long. The caller holds s.mu.
func (s *Session) live(broker string) *membership {
	if m := s.memberships[broker]; m != nil && s.relay.Clock.Since(m.seenAt) <= s.relay.MaxReplayAge {
		return m
	}
	return nil
}

// replay is the part of a membership's requests that a connection lacks.
type replay struct {
	of           *membership
	requests     []Request
	version, end int
}

func (s *Session) missing(broker string, link Link) replay {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.live(broker)
	if m == nil {
		return replay{}
	}
	r := replay{of: m, requests: m.requests, version: m.version, end: len(m.requests)}
	if m.link == link {
		r.requests = r.requests[m.sent:]
	}
	return r
}

// Join returns when link has received the saved requests, and calls send for those that it lacks.
func (s *Session) Join(ctx context.Context, broker string, link Link, send func(*Request) error) error {
	r := s.missing(broker, link)
	if len(r.requests) == 0 {
		return nil
	}
	m := r.of
	select {
	case m.joining <- struct{}{}:
		defer func() { <-m.joining }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if r = s.missing(broker, link); len(r.requests) == 0 {
		return nil
	}
	for i := range r.requests {
		if err := send(&r.requests[i]); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if m.version != r.version {
		r.end = 0
	}
	m.setLink(link, r.end, s.relay.Clock.Now())
	return nil
}

// Joined records that the relay itself has sent the client's heartbeat over link.
func (s *Session) Joined(broker string, link Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.memberships[broker]; m != nil {
		m.setLink(link, len(m.requests), s.relay.Clock.Now())
	}
}

func (m *membership) setLink(link Link, sent int, now time.Time) {
	if m.link != nil && m.link != link {
		m.rejoinedAt = now
	}
	m.link, m.sent = link, sent
}

// RejoinedAt returns when the client's registration last moved to another connection, or the zero time.
func (s *Session) RejoinedAt(broker string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.memberships[broker]; m != nil {
		return m.rejoinedAt
	}
	return time.Time{}
}
