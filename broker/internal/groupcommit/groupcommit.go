// SPDX-License-Identifier: Apache-2.0

// Package groupcommit holds sends that wait for an fsync (SYNC_FLUSH), for replication (SYNC_MASTER), or for both. A
// waiting send needs no goroutine. One fsync or slave acknowledgement completes all sends that it covers (group
// commit), with one write per connection. Java: FlushManager, GroupCommitService, GroupTransferService.
package groupcommit

import (
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// For is the set of conditions that a send waits for.
type For uint8

const (
	Disk   For = 1 << iota // the message is fsynced
	Slaves                 // enough slaves have replicated the message
)

// Timeouts limit the waits for the fsync and for the slaves.
type Timeouts struct{ Disk, Slaves time.Duration }

// forwardSlaveTimeout is the least time for which a forwarded message waits for slaves. A master disconnects a silent slave
// within it, and the forwarding Broker sends another copy after 30 s.
const forwardSlaveTimeout = 20 * time.Second

// of returns how long the send x waits for the fsync or for the slaves (f).
func (t Timeouts) of(x *send, f For) time.Duration {
	switch {
	case f == Disk:
		return t.Disk
	case x.awaitsDisk:
		return max(t.Slaves, forwardSlaveTimeout)
	}
	return t.Slaves
}

// Sends is the set of waiting sends.
type Sends struct {
	clock    clockwork.Clock
	limit    int
	timeouts func() Timeouts
	strict   bool // a replication timeout fails the send instead of returning FLUSH_SLAVE_TIMEOUT

	strictForwards bool // strict, but only for sends with rpc.ExtAwaitDisk

	mu           sync.Mutex
	waiting      []send // the waiting sends, oldest first
	least        need   // the lowest slave count and the lowest offset that any send waits for
	timerRunning bool   // the timer that expires waiting sends is running
}

// need is a replication requirement: how many slaves must have acknowledged which offset. The zero value is none.
type need struct {
	slaves    int
	endOffset int64
}

// lower reduces n's slave count and offset to those that the send x waits for, where these are lower.
func (n *need) lower(x *send) {
	switch {
	case x.missing&Slaves == 0:
	case n.slaves == 0:
		*n = need{x.slaves, x.endOffset}
	default:
		*n = need{min(n.slaves, x.slaves), min(n.endOffset, x.endOffset)}
	}
}

type send struct {
	call      *remoting.Call
	header    any // the response header
	endOffset int64
	since     time.Time
	missing   For   // what the send still waits for: the fsync, the slaves or both
	slaves    int   // how many slaves must have the message
	outcome   int32 // Success, or the response code of a timeout

	awaitsDisk bool // see rpc.ExtAwaitDisk
}

// expiring returns what the send still waits for with a timeout.
func (x *send) expiring() For {
	if x.awaitsDisk {
		return x.missing &^ Disk
	}
	return x.missing
}

// New returns an empty set for at most limit sends.
func New(clock clockwork.Clock, limit int, timeouts func() Timeouts) *Sends {
	return &Sends{clock: clock, limit: limit, timeouts: timeouts}
}

// Strict makes sends fail if replication times out. Otherwise they return FLUSH_SLAVE_TIMEOUT, which clients treat as
// stored. Call it before Add.
func (s *Sends) Strict() { s.strict = true }

// StrictForwards is Strict for the messages that other Brokers forward. Such a Broker then keeps its copy, and sends it again.
func (s *Sends) StrictForwards() { s.strictForwards = true }

// errReplicationTimeout leaves the outcome of the send unknown, as a lost connection does.
var errReplicationTimeout = protocol.Errorf(protocol.ServiceNotAvailable, "replication timed out, so a failover may lose the message: send it again")

// Full reports whether new sends must be rejected before they are stored.
func (s *Sends) Full() bool { return s.Len() >= s.limit }

// Len returns the number of waiting sends.
func (s *Sends) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiting)
}

// Add parks a send and responds with header once the commit log up to endOffset is fsynced, replicated or both, as
// missing says. slaves is the number of slaves needed. The handler must then return Parked and not use the call again.
func (s *Sends) Add(call *remoting.Call, header any, endOffset int64, missing For, slaves int) {
	now := s.clock.Now()
	_, awaitsDisk := call.Request().Field(rpc.ExtAwaitDisk)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, send{call, header, endOffset, now, missing, slaves, protocol.Success, awaitsDisk})
	s.least.lower(&s.waiting[len(s.waiting)-1])
	if !s.timerRunning {
		s.timerRunning = true
		timeouts := s.timeouts()
		s.clock.AfterFunc(min(timeouts.Disk, timeouts.Slaves), s.expire)
	}
}

// Flushed completes the waits that the fsync up to flushed covers. An err means that no further fsync will happen,
// which ends all waits for the disk. It does not block.
func (s *Sends) Flushed(flushed int64, err error) {
	s.update(func(x *send) {
		switch {
		case err != nil:
			x.timeOut(Disk)
		case x.endOffset <= flushed:
			x.missing &^= Disk
		}
	})
}

// GiveUp ends all waits for slaves as timed out. Call it when replication has stopped for good.
func (s *Sends) GiveUp() { s.update(func(x *send) { x.timeOut(Slaves) }) }

// Copied completes the waits that the slaves' acknowledgements cover. ackOffset(n) returns the offset that n slaves
// have. It does not block.
func (s *Sends) Copied(ackOffset func(slaves int) int64) {
	s.mu.Lock()
	least := s.least
	s.mu.Unlock()
	if least.slaves == 0 || ackOffset(least.slaves) < least.endOffset {
		return // fast path: no waiting send can be complete yet, so skip the scan
	}
	slaves, end := -1, int64(0)
	s.update(func(x *send) {
		if x.missing&Slaves == 0 {
			return
		}
		if x.slaves != slaves {
			slaves, end = x.slaves, ackOffset(x.slaves)
		}
		if x.endOffset <= end {
			x.missing &^= Slaves
		}
	})
}

// timeOut stops waiting for the fsync or the slaves (f) and sets the send's status to the matching flush timeout.
func (x *send) timeOut(f For) {
	if x.missing&f == 0 {
		return
	}
	x.missing &^= f
	code := protocol.FlushDiskTimeout
	if f == Slaves {
		code = protocol.FlushSlaveTimeout
	}
	// If both time out, producers get the slave's timeout, as in Java.
	if x.outcome == protocol.Success || (f == Disk) == x.awaitsDisk {
		x.outcome = code
	}
}

// minExpiryInterval keeps expire from spinning if a timeout is 0.
const minExpiryInterval = 10 * time.Millisecond

// expire ends the waits that have timed out, and schedules itself for the next deadline.
func (s *Sends) expire() {
	now, timeouts := s.clock.Now(), s.timeouts()
	s.update(func(x *send) {
		for _, f := range [...]For{Disk, Slaves} {
			if x.expiring()&f != 0 && now.Sub(x.since) >= timeouts.of(x, f) {
				x.timeOut(f)
			}
		}
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timerRunning = len(s.waiting) > 0
	if !s.timerRunning {
		return
	}
	next := max(min(timeouts.Disk, timeouts.Slaves), minExpiryInterval) // a send that is added meanwhile expires no sooner
	for i := range s.waiting {
		for _, f := range [...]For{Disk, Slaves} {
			if x := &s.waiting[i]; x.expiring()&f != 0 {
				next = min(next, x.since.Add(timeouts.of(x, f)).Sub(now))
			}
		}
	}
	s.clock.AfterFunc(next, s.expire)
}

// update applies change to each waiting send, and responds to those that have nothing left to wait for.
func (s *Sends) update(change func(x *send)) {
	var responses []remoting.Response
	s.mu.Lock()
	kept := 0
	s.least = need{}
	for i := range s.waiting {
		x := &s.waiting[i]
		change(x)
		s.least.lower(x)
		if x.missing == 0 {
			responses = append(responses, s.response(x))
			continue
		}
		if kept < i {
			s.waiting[kept] = *x
		}
		kept++
	}
	clear(s.waiting[kept:])
	s.waiting = s.waiting[:kept]
	s.mu.Unlock()
	remoting.ReplyAll(responses)
}

func (s *Sends) response(x *send) remoting.Response {
	a := remoting.Response{Call: x.call, Header: x.header}
	switch {
	case x.outcome == protocol.FlushSlaveTimeout && (s.strict || (s.strictForwards && x.awaitsDisk)):
		a.Err = errReplicationTimeout
	case x.outcome != protocol.Success:
		a.Err = &protocol.Error{Code: x.outcome} // not SetStatus: remoting may be rejecting the call on another goroutine
	}
	return a
}
