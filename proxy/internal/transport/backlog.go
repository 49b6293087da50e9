// SPDX-License-Identifier: Apache-2.0

// backlog.go: limits the memory of responses that clients have not read yet. gRPC limits it only per call, and keeps the
// last response of a call even after its deadline.

package transport

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	freeBytes = 128 << 10        // unread bytes that a connection may have before it counts as lagging and is charged
	maxLag    = 10 * time.Second // how long a connection may lag while memory is scarce
)

// budget counts the unread bytes of all connections.
type budget struct {
	limit int64
	clock clockwork.Clock
	bytes atomic.Int64

	waiting atomic.Int64 // the sum of Backlog.waiting
}

// scarce reports whether half of the memory budget is used. The rest is reserved for clients that read promptly.
func (b *budget) scarce() bool { return b.bytes.Load() >= b.limit/2 }

// Backlog counts the bytes of responses that one connection's client has not read yet, encoded or not.
type Backlog struct {
	budget *budget

	mu           sync.Mutex
	bytes        int64
	waiting      int64     // the part of bytes that belongs to responses that wait for CanGrow
	laggingSince time.Time // when the unread bytes rose above freeBytes; zero while they are not above it
	closed       bool
}

// Add counts bytes regardless of the limits. A negative number releases them.
func (b *Backlog) Add(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(bytes)
}

// TryAdd adds bytes to the backlog, or returns false if a limit is already reached. The bytes may overshoot the limit,
// so that a large message is not blocked forever.
func (b *Backlog) TryAdd(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes > freeBytes && (b.bytes >= b.budget.limit/4 || b.budget.scarce()) {
		return false
	}
	if b.bytes+bytes > freeBytes && b.budget.bytes.Load() >= b.budget.limit {
		return false
	}
	b.addLocked(bytes)
	return true
}

// AddWaiting marks bytes of the backlog as those of a response that waits for CanGrow. A negative number unmarks them.
func (b *Backlog) AddWaiting(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting += bytes
	b.budget.waiting.Add(bytes)
}

// CanGrow reports whether a waiting response that holds some bytes may add more. It applies the limits of TryAdd to the
// other responses. Once the client has read what it can, waiting responses do not count, or they would block each other.
func (b *Backlog) CanGrow(held int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes-b.waiting <= freeBytes {
		return b.budget.bytes.Load()-b.budget.waiting.Load() < b.budget.limit
	}
	connection, total := b.bytes-held, b.budget.bytes.Load()-held
	return connection < b.budget.limit/4 && total < b.budget.limit/2
}

func (b *Backlog) addLocked(bytes int64) {
	if b.closed {
		return
	}
	before := max(b.bytes-freeBytes, 0)
	b.bytes += bytes
	after := max(b.bytes-freeBytes, 0)
	switch {
	case after == before:
		return
	case after == 0:
		b.laggingSince = time.Time{}
	case before == 0:
		b.laggingSince = b.budget.clock.Now()
	}
	b.budget.bytes.Add(after - before)
}

// close releases all of the backlog's bytes, because gRPC does not return the buffers of a closed connection.
func (b *Backlog) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(-b.bytes)
	b.closed = true
}

func (b *Backlog) lag() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.laggingSince.IsZero() {
		return 0
	}
	return b.budget.clock.Since(b.laggingSince)
}

// CheckOverload returns an error if so many responses are unread that all calls must be rejected. The threshold is
// above TryAdd's, so that a busy consumer can still acknowledge. The error is a gRPC status, which bypasses flow
// control.
func (b *Backlog) CheckOverload() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes > freeBytes && (b.bytes >= b.budget.limit/2 || b.budget.bytes.Load() >= b.budget.limit) {
		return status.Error(codes.ResourceExhausted, b.OverloadText())
	}
	return nil
}

// OverloadText explains to a client why the backlog limit rejected its call.
func (b *Backlog) OverloadText() string {
	return fmt.Sprintf("[OVERLOAD]too many unread responses (grpcMaxUnreadBytes=%d, a quarter of that per connection)", b.budget.limit)
}
