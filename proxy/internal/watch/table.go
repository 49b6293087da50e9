// SPDX-License-Identifier: Apache-2.0

// Package watch lets one receive call wait on all masters of a topic. A long-polling pop on each would take more messages
// than the call can deliver, so the Proxy parks a NOTIFICATION request on each, and pops from one that has responded.
//
// A parked request cannot be canceled, and a Java Broker wakes only one per consumer group. Calls with the same
// subscription therefore share one Watch, which has at most one notification request per master.
//
// table.go: the watches of a Proxy, and their expiry.
package watch

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// maxWatches equals the Proxy's limit on clients, because each lite consumer has its own watch.
	maxWatches = 1 << 16
	// expiryInterval is how long an unused watch is kept at least, so that the masters also take turns for a slow consumer.
	expiryInterval = 10 * time.Minute
)

// wall is the clock of call deadlines.
var wall = clockwork.NewRealClock()

// Key is equal for the calls that could get each other's messages.
type Key struct {
	Topic, Group               string
	ExpressionType, Expression string
	User, Namespace            string // a master may reject only some of them
	LiteClient                 string
	Masters                    []string
}

type topicGroup struct{ topic, group string }

// digest stands for a Key, whose expression can be long.
type digest [sha256.Size]byte

// Table holds the watches of a Proxy. The zero value is ready to use.
type Table struct {
	mu      sync.Mutex
	watches map[topicGroup]map[digest]*Watch
	count   int
}

// Get returns the watch for a key, or nil if there are too many.
func (t *Table) Get(key Key) *Watch {
	owner, id := topicGroup{key.Topic, key.Group}, digest(sha256.Sum256(fmt.Appendf(nil, "%q", key)))
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.watches[owner][id]; w != nil {
		w.used = true
		return w
	}
	if t.count >= maxWatches {
		return nil
	}
	if t.watches == nil {
		t.watches = map[topicGroup]map[digest]*Watch{}
	}
	if t.watches[owner] == nil {
		t.watches[owner] = map[digest]*Watch{}
	}
	w := newWatch(key.Masters)
	t.watches[owner][id] = w
	t.count++
	t.expireLater(owner, id)
	return w
}

// expireLater removes a watch after an interval without a new call. Calls in progress can still use it.
func (t *Table) expireLater(owner topicGroup, id digest) {
	wall.AfterFunc(expiryInterval, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if w := t.watches[owner][id]; w.used {
			w.used = false
			t.expireLater(owner, id)
			return
		}
		t.count--
		delete(t.watches[owner], id)
		if len(t.watches[owner]) == 0 {
			delete(t.watches, owner)
		}
	})
}

// AckedOrdered reports an acknowledgement that may have unblocked an ordered queue. A Java Broker then wakes a pop, but
// no notification request.
func (t *Table) AckedOrdered(topic, group, broker string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.watches[topicGroup{topic, group}] {
		w.ackedOrdered(broker)
	}
}
