// SPDX-License-Identifier: Apache-2.0

// Liveness.

package check

import (
	"slices"
	"strings"
	"time"

	"rocketd/internal/sim/history"
)

const (
	// recoveryTime covers a Broker's registration interval of 30 s, an election, and the clients' route refresh.
	recoveryTime = 50 * time.Second
	// maxLatency is how long a healthy cluster may take to deliver a due message to a waiting consumer.
	maxLatency = 5 * time.Second
	// maxSwitchLatency adds a change of the master, and a consumer's pause after a failed pull.
	maxSwitchLatency = 3 * maxLatency
)

// healthy reports whether the cluster has had time to recover before from, and had no fault until to.
func (c *checker) healthy(from, to time.Duration) bool {
	return !slices.ContainsFunc(c.Faults, func(f history.Fault) bool { return overlaps(f, from-recoveryTime, to) })
}

// mustAccept is healthy for a send. Producers do not notice electMaster, unless they have shortened their timeout.
func (c *checker) mustAccept(send *history.Op) bool {
	return !slices.ContainsFunc(c.Faults, func(f history.Fault) bool {
		unnoticed := f.Effect == history.Switch && !strings.HasSuffix(send.Client, history.ShortTimeout)
		return !unnoticed && overlaps(f, send.Start-recoveryTime, send.End)
	})
}

// onlyNameServersRestart reports whether the cluster is healthy except for NameServers that stop, crash or start.
func (c *checker) onlyNameServersRestart(from, to time.Duration) bool {
	return !slices.ContainsFunc(c.Faults, func(f history.Fault) bool {
		restart := f.NameServer && (f.Effect == history.Stop || f.Effect == history.Kill || f.Effect == history.PowerLoss)
		return !restart && overlaps(f, from-recoveryTime, to)
	})
}

// checkNameServerRestarts verifies that clients do not notice restarts of NameServers. mqproxy needs a NameServer only for
// a topic's first send.
func (c *checker) checkNameServerRestarts() {
	for _, op := range c.byKind[history.MissRoute] {
		if c.onlyNameServersRestart(op.Start, op.End) {
			c.report(PartialRoute, op, "is missing from a route of %s", op.Detail)
		}
	}
	knownSince := map[string]time.Duration{}
	for _, op := range c.byKind[history.Send] {
		since, known := knownSince[op.Workload]
		switch {
		case op.Workload != "grpc" && op.Workload != "proxy-remoting":
		case succeeded(op) && !known:
			knownSince[op.Workload] = op.End
		case !succeeded(op) && known && op.Start > since && op.End != history.Never && c.onlyNameServersRestart(op.Start, op.End):
			c.report(Unavailable, op, "was not accepted by the Proxy, although only NameServers had restarted: %s", op.Detail)
		}
	}
}

// checkRecovery verifies that the cluster serves clients after the faults. It reports whether all queues could be read,
// without which the history does not show what is lost.
func (c *checker) checkRecovery() bool {
	for _, op := range c.byKind[history.Send] {
		if !succeeded(op) && op.End != history.Never && c.mustAccept(op) {
			c.report(Unavailable, op, "was not accepted by a healthy cluster: %s", op.Detail)
		}
	}
	for _, op := range slices.Concat(c.byKind[history.Probe], c.byKind[history.Scan]) {
		if !succeeded(op) {
			c.report(Unavailable, op, "did not recover: %s", op.Detail)
			return false
		}
		if took := op.End - op.Start; op.Kind == history.Probe && took > recoveryTime {
			c.report(Unavailable, op, "took %v to recover", took)
		}
	}
	return true
}

func (c *checker) checkLatency(m *message, s history.Subscription) {
	deliveries := m.by(s.Group).of(history.Deliver)
	if !s.Prompt || deliveries == nil || !succeeded(m.send) || m.send.Class == history.Transactional {
		return
	}
	due := m.send.DueAt()
	if from := deliveries[0].End - maxLatency - c.ClockSkew; from > due && c.healthy(from, deliveries[0].End) {
		c.report(Late, deliveries[0], "arrived %v after it was due", deliveries[0].End-due)
	}
}

// checkHold verifies that electMaster does not make a group with subscription.hold wait for its members.
func (c *checker) checkHold(m *message, s history.Subscription) {
	if !s.Held || !succeeded(m.send) {
		return
	}
	deliveries, limit := m.by(s.Group).of(history.Deliver), m.send.End+maxSwitchLatency
	failed := slices.ContainsFunc(c.Faults, func(f history.Fault) bool { return f.Effect != history.Switch && f.Start < limit })
	if deliveries != nil && deliveries[0].End > limit && !failed {
		c.report(Late, deliveries[0], "was held for %v, although every master knew the subscriptions", deliveries[0].End-m.send.End)
	}
}
