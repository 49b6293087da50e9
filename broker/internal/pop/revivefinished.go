// SPDX-License-Identifier: Apache-2.0

// revivefinished.go: remembers the finished checkpoints from before the revive service's start, and the recent ones. A
// slave that was acting master can return one of them late or twice, without its acks, and its messages would be redelivered.

package pop

const (
	rememberFinishedMs = 10 * 60_000
	maxFinished        = maxInterim
	// slaveClockLeadMs is how far the slave's clock, which has set the pop time, may be ahead. Later pops are this
	// Broker's own, and would only take memory.
	slaveClockLeadMs = 60_000
)

// checkpointKey is equal for the copies of a checkpoint. A redelivery that Java has postponed has the same ID, but other attempts.
type checkpointKey struct {
	ID
	count       int32
	invisibleMs int64
	attempts    string
}

type finishedSet struct {
	startMs int64
	keys    map[checkpointKey]bool // nil after rememberFinishedMs

	// A master that was paused or partitioned does not start again. The slave lacks only the acks that are not due by its own clock,
	// so two generations of slaveClockLeadMs are enough. recent is nil without Deps.SlavesMayAct.
	recent, previous map[checkpointKey]bool
	rotatedMs        int64
}

func newFinishedSet(nowMs int64, slavesMayAct bool) finishedSet {
	f := finishedSet{startMs: nowMs, keys: map[checkpointKey]bool{}, rotatedMs: nowMs}
	if slavesMayAct {
		f.recent = map[checkpointKey]bool{}
	}
	return f
}

func (c *Checkpoint) key() checkpointKey {
	return checkpointKey{c.id(), c.Count, c.InvisibleMs, c.Attempts}
}

func (f *finishedSet) add(c *Checkpoint) {
	if f.keys != nil && c.PopTimeMs < f.startMs+slaveClockLeadMs && len(f.keys) < maxFinished {
		f.keys[c.key()] = true
	} else if f.recent != nil && len(f.recent) < maxFinished {
		f.recent[c.key()] = true
	}
}

func (f *finishedSet) has(c *Checkpoint) bool {
	key := c.key()
	return f.keys[key] || f.recent[key] || f.previous[key]
}

func (f *finishedSet) expire(nowMs int64) {
	if f.recent != nil && max(nowMs-f.rotatedMs, f.rotatedMs-nowMs) > slaveClockLeadMs {
		f.previous, f.recent, f.rotatedMs = f.recent, map[checkpointKey]bool{}, nowMs
	}
	if nowMs-f.startMs > rememberFinishedMs {
		f.keys = nil
	}
}
