// SPDX-License-Identifier: Apache-2.0

// faults_slowslave.go: a slave of an elected master that is slow, but never lags for long. It must not delay sends, and the
// group must meanwhile survive one more failure, and the operator's procedures.

package cluster

import (
	"slices"
	"time"

	"rocketd/internal/testing/sim/check"
	"rocketd/internal/testing/sim/history"
)

const (
	slowSends check.Kind = "slow-sends"
	flapping  check.Kind = "flapping"

	slowSlaveFsync            = 40 * time.Millisecond
	slavePause, slavePauseGap = 500 * time.Millisecond, 1500 * time.Millisecond

	probeInterval = 25 * time.Millisecond
	// slowSlaveProbation exceeds the master's probation.
	slowSlaveProbation = 6 * time.Second
	// maxSlowSlaveChanges allows for one readmission, because a slave can be at the limit of what counts as slow.
	maxSlowSlaveChanges = 3
)

func (f *fault) slowSlave() {
	f.withSlowSlave(func(*host) func() {
		return f.slowFsync("/", slowSlaveFsync/2, maxDuration) // before and after the data becomes durable
	})
}

func (f *fault) pausingSlave() {
	f.withSlowSlave(func(h *host) func() {
		healed, running := false, true
		f.script(func() {
			for ; !healed && h.process != nil; f.sleep(slavePauseGap) {
				h.pauseFor(slavePause)
			}
			running = false
		})
		return func() {
			healed = true
			f.await(maxDuration, func() bool { return !running })
		}
	})
}

func (f *fault) withSlowSlave(slowDown func(*host) (heal func())) {
	defer f.settle() // no other fault may begin while a disk is empty
	ids := f.syncStateSet(f.group)
	f.sleep(slowSlaveProbation) // an earlier fault may have suspended evictions
	g, target, epochs := f.group, f.host, len(f.group.epochs)
	healthy := f.sendLatency(time.Second)
	slaves := g.slaves()
	f.rand.Shuffle(len(slaves), func(i, j int) { slaves[i], slaves[j] = slaves[j], slaves[i] })
	slow, fast, changes := slaves[0], slaves[1], g.setChanges
	f.host = slow
	defer slowDown(slow)()
	f.sendLatency(time.Second)
	slowed := f.sendLatency(slowSlaveProbation)
	if len(g.epochs) != epochs { // a preferred leader has taken over
		return
	}
	if f.evictsSlowSlaves() {
		if f.result.Counts.Checks[check.SlowSlave]++; slowed > 2*healthy+5*time.Millisecond {
			f.violate(slowSends, "while %s is slow, a tenth of the sends take %v or more, instead of %v", slow.name, slowed, healthy)
		}
	}
	if n := g.setChanges - changes; n > maxSlowSlaveChanges {
		f.violate(flapping, "while %s is slow, the SyncStateSet has changed %d times", slow.name, n)
	}
	if err := slow.readySync(); err != nil && slow.readySync() != nil { // a pause can interrupt one check
		f.violate(notRejoined, "a slow slave would block a rolling restart: %v", err)
	}
	switch {
	case target.group == nil && ids[slow.addr()] > 0:
		f.electSlowSlave(slow, ids[slow.addr()])
	case target == g.master:
		f.failBesideSlowSlave(g.master)
	default:
		f.failBesideSlowSlave(fast)
	}
}

func (f *fault) evictsSlowSlaves() bool {
	cfg, err := f.brokerConfig(f.group.master)
	if err != nil || cfg.AllAckInSyncStateSet {
		return false
	}
	return f.plan.Mode == history.DLedger || cfg.InSyncReplicas > 1 || (f.plan.Mode == history.Controller && cfg.MinInSyncReplicas > 1)
}

// sendLatency sends at a fixed rate for d, and returns the 90th percentile of the latencies. A failed send counts as d.
func (f *fault) sendLatency(d time.Duration) time.Duration {
	var latencies []time.Duration
	sends := int(d / probeInterval)
	for range sends {
		f.script(func() {
			took := d
			if began := time.Now(); f.sendProbe() {
				took = time.Since(began)
			}
			latencies = append(latencies, took)
		})
		f.sleep(probeInterval)
	}
	f.await(maxDuration, func() bool { return len(latencies) == sends })
	slices.Sort(latencies)
	return latencies[len(latencies)*9/10]
}

func (f *fault) sendProbe() (ok bool) {
	addr := f.group.master.addr()
	f.unlocked(func() { ok = f.clients.SendProbe(addr) })
	return ok
}

// electSlowSlave requires electMaster to accept a slave that is out of the SyncStateSet only because it is slow. The
// operator may need several attempts, because a paused candidate is rejected.
func (f *fault) electSlowSlave(slow *host, id int64) {
	const attempts = 3
	var err error
	for range attempts {
		f.unlocked(func() { err = f.clients.ElectMaster(f.group.name, int(id)) })
		if f.sleep(slavePause); err == nil || f.group.master == slow {
			return
		}
	}
	f.violate(check.Unavailable, "electMaster cannot elect the slow slave %s: %v", slow.name, err)
}

// failBesideSlowSlave takes a healthy replica down, and requires sends to resume without it. It may return with an empty disk.
func (f *fault) failBesideSlowSlave(h *host) {
	limit := 8 * time.Second // the deadline of a failover, and the slow slave's role change
	if f.plan.Mode == history.Controller && h == f.group.master {
		limit += 10 * time.Second // controllerHeartBeatTimeoutMills
	}
	f.aimAtResponse(time.Second)
	f.takeDown(h)
	resumed := false
	for began := time.Now(); !resumed && time.Since(began) < limit; f.sleep(10 * probeInterval) {
		f.script(func() {
			if f.sendProbe() {
				resumed = true
			}
		})
	}
	if !resumed {
		f.violate(check.Unavailable, "sends have not resumed %v after the failure of %s, while %s is slow", limit, h.name, f.host.name)
	}
	if f.oneIn(3) {
		h.disk = newDisk()
		h.recordDown(history.DiskLoss, "an empty disk")
	}
	h.downFor(f.duration)
}
