// SPDX-License-Identifier: Apache-2.0

// faults_process.go: faults of processes and clocks.

package cluster

import (
	"net/netip"
	"slices"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/plan"
)

func (f *fault) kill() {
	f.aimAtResponse(responseTimeout)
	f.host.crash(history.Kill, "")
	f.host.downFor(f.duration)
}

func (f *fault) powerLoss() {
	f.aimAtResponse(responseTimeout)
	f.host.crash(history.PowerLoss, "")
	f.reboot()
}

// reboot starts the host after a power loss. Sometimes its network comes up late, or another replica is restarting.
func (f *fault) reboot() {
	f.host.downFor(f.duration)
	switch other := plan.Pick(f.rand, f.group.replicas...); {
	case f.plan.Isolated:
	case f.oneIn(4):
		defer f.host.cutOff(everything, func(netip.Addr) bool { return true })()
		f.sleep(f.delay(2000, 12000))
	case other != f.host && f.oneIn(2):
		other.crash(history.Kill, "")
		other.downFor(f.delay(5000))
	}
}

func (f *fault) restart() {
	f.host.stop()
	f.host.downFor(f.duration)
}

func (f *fault) crashAll() {
	hosts := plan.Pick(f.rand, f.group.replicas, f.group.replicas, f.hosts, append(slices.Clone(f.nameServers), f.group.master))
	f.aimAtResponse(responseTimeout)
	f.crashTogether(hosts, f.anyCrash())
}

func (f *fault) crashTogether(hosts []*host, effect history.Effect) {
	for _, h := range hosts {
		h.crash(effect, "with other hosts")
	}
	var late *host // the others must then work with what their own disks have
	if f.oneIn(4) && len(hosts) > 0 {
		late = plan.Pick(f.rand, f.group.master, plan.Pick(f.rand, hosts...))
	}
	f.parallel(hosts, func(h *host) {
		down := upTo(f.rand, f.duration)
		if h == late {
			down += 10*time.Second + f.delay(15000)
		}
		h.downFor(down)
	})
}

func (f *fault) crashLoop() {
	for range 2 + f.rand.IntN(4) {
		f.host.crash(f.anyCrash(), "in a loop")
		f.host.downFor(f.delay(100, 2000))
		f.sleep(f.delay(50, 1000, 6000))
	}
}

func (f *fault) pause() { f.host.pauseFor(f.duration) }

func (h *host) pauseFor(d time.Duration) {
	defer h.record(history.Pause, "")()
	p := h.process
	p.pauses++
	p.Pause()
	h.c.sleep(d)
	if p.pauses--; p.pauses == 0 {
		p.Resume()
	}
}

func (f *fault) clockStep() {
	skew := upTo(f.rand, ms(f.plan.ClockSkewMs))
	defer f.host.record(history.ClockStep, "by "+(skew-f.host.skew).String())()
	f.host.skew = skew
	f.setClocks()
}

func (f *fault) clientCrash() { f.unlocked(func() { f.clients.Crash(f.rand.IntN(1<<20), f.duration) }) }
