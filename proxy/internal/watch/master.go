// SPDX-License-Identifier: Apache-2.0

// master.go: what a watch knows about one master, and which request that master gets next.

package watch

import "time"

const (
	// pollTime is the polling time of a notification request. A pop follows it, which moves the group's offset past the
	// messages that the filter rejects. A Broker rechecks a parked pop at the same interval.
	pollTime = 5 * time.Second
	// javaPollTime limits the delay when a Java Broker wakes the request of another watch, whose consumers are all busy.
	javaPollTime = time.Second

	// After freeAttempts notification requests in a row that led to no message, a growing pause precedes each further one.
	freeAttempts = 3
	minPause     = 5 * time.Millisecond
	maxPause     = 80 * time.Millisecond
	failurePause = time.Second // replaces maxPause while requests fail

	// stallTime is how long a master may leave all pops without a response before it gets no further ones.
	stallTime = 100 * time.Millisecond
	// maxBacklogPops is the default of popPollingSize: the most consumers that can wait on one master.
	maxBacklogPops = 1024
)

// master is guarded by Watch.mu.
type master struct {
	name     string
	probed   bool  // the first notification request has ended
	wakesAll bool  // see Notification
	rejects  bool  // it has rejected the last notification request
	err      error // the last failure, until a pop succeeds

	watching bool // a notification request is in progress
	attempts int  // notification requests since the last sign that they are useful
	ready    bool // a notification request has ended, and no pop has begun since

	// backlogPops is how many pops may begin without a notification. Each pop that leaves messages allows two more, so a
	// backlog soon occupies all calls, but a single message wakes only one.
	backlogPops int
	rest        int64         // the messages that the last pop has left
	pops        int           // in progress
	lastPop     time.Time     // when the last pop began
	silentSince time.Time     // since when the pops in progress have had no response
	latency     time.Duration // of the last pop that returned messages
}

func (m *master) mayPop(now time.Time) bool {
	stalled := m.pops > 0 && now.Sub(m.silentSince) >= stallTime
	return (m.ready || m.backlogPops > 0) && !stalled
}

func (m *master) needsNotification() bool {
	return !m.watching && !m.ready && m.backlogPops == 0 && m.pops == 0
}

// beginNotification returns the pause before the request, and its polling time. That is 0 for a probe, with which a new or
// failed master shows that it responds before a call depends on it.
func (m *master) beginNotification() (pause, poll time.Duration) {
	if m.attempts >= freeAttempts {
		const maxDoublings = 10
		limit := maxPause
		if m.err != nil || m.rejects {
			limit = failurePause
		}
		pause = min(minPause<<min(m.attempts-freeAttempts, maxDoublings), limit)
	}
	m.watching = true
	m.attempts++
	switch {
	case !m.probed || m.err != nil:
		return pause, 0
	case m.wakesAll:
		return pause, pollTime
	}
	return pause, javaPollTime
}

// endNotification makes a master ready after any response, because only a pop sets the group's start offsets, skips
// filtered messages and returns the error that the client expects.
func (m *master) endNotification(n Notification, poll, took time.Duration) {
	m.watching, m.probed, m.rejects = false, true, n.Rejected
	if n.Err != nil {
		m.err = n.Err
		return
	}
	m.ready = true
	if poll == 0 {
		m.wakesAll = n.WakesAll
	} else if took >= maxPause {
		m.attempts = 0
	}
}

func (m *master) beginPop(now time.Time) {
	if m.pops == 0 {
		m.silentSince = now
	}
	m.pops++
	m.ready, m.backlogPops, m.lastPop = false, max(m.backlogPops-1, 0), now
}

func (m *master) endPop(o Outcome, began, now time.Time) {
	m.pops--
	if o.Found {
		m.latency = now.Sub(began)
	}
	if skipping := o.Rest > 0 && o.Rest < m.rest; o.Found || skipping { // one pop skips only so many filtered messages
		m.attempts = 0
	}
	if o.Found && o.Rest > 0 {
		m.backlogPops = min(m.backlogPops+2, maxBacklogPops)
	} else {
		m.backlogPops = 0
	}
	m.err, m.rest, m.silentSince = o.Err, o.Rest, now
}
