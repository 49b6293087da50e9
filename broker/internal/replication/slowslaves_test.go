// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/raft/election"
)

// ackTime returns when a replica has fsynced a message that was sent at a time. Both are in milliseconds.
type ackTime func(sentMs int) int

func takes(ms int) ackTime { return func(sent int) int { return sent + ms } }

// pausesFor is a healthy replica that stops for the last ms of every 2 s.
func pausesFor(ms int) ackTime {
	return func(sent int) int {
		if sent%2000 >= 2000-ms {
			sent += 2000 - sent%2000
		}
		return sent + 2
	}
}

// pacedGroup runs slowSlaves in steps of a millisecond. The replica one is the master, and each message has one byte.
type pacedGroup struct {
	slowSlaves
	acks     map[election.Replica]ackTime
	has      map[election.Replica]int64
	sentMs   []int
	nowMs    int
	gapMs    int  // between two sends
	oneByOne bool // the producer waits until three has its message
}

func newPacedGroup(master, second, third ackTime) *pacedGroup {
	g := &pacedGroup{acks: map[election.Replica]ackTime{one: master, two: second, three: third}, has: map[election.Replica]int64{}, gapMs: 5}
	g.track(g.now(), setOf(one, two, three), setOf(two, three))
	return g
}

func (g *pacedGroup) now() time.Time { return time.UnixMilli(int64(g.nowMs)) }

// sendUntil sends a message every gapMs, and returns the slaves that are then excluded.
func (g *pacedGroup) sendUntil(ms int) []election.Replica {
	for ; g.nowMs < ms; g.nowMs++ {
		if g.nowMs%g.gapMs == 0 && (!g.oneByOne || int(g.has[three]) == len(g.sentMs)) {
			g.sentMs = append(g.sentMs, g.nowMs)
		}
		for r, ack := range g.acks {
			for int(g.has[r]) < len(g.sentMs) && ack(g.sentMs[g.has[r]]) <= g.nowMs {
				g.has[r]++
			}
		}
		g.observe(g.now(), int64(len(g.sentMs)), g.has[one], func(r election.Replica) int64 { return g.has[r] })
	}
	return g.excluded(g.now(), 2, func(election.Replica) bool { return true })
}

func TestASlowSlaveIsExcludedUntilItHasBeenSteadyForTheProbation(t *testing.T) {
	for detectedMs, slave := range map[int]ackTime{70: takes(12), 1570: pausesFor(500)} {
		g := newPacedGroup(takes(2), takes(2), slave)
		for ms := detectedMs; ms <= 20_000; ms += 10 {
			require.Equal(t, setOf(three), g.sendUntil(ms), "at %d ms", ms)
		}
		g.acks[three] = takes(2)
		require.Equal(t, setOf(three), g.sendUntil(24_900))
		require.Empty(t, g.sendUntil(25_100))
	}
}

func TestRepeatedPausesExcludeASlaveWhoseProducersWait(t *testing.T) {
	g := newPacedGroup(takes(2), takes(2), pausesFor(500))
	g.oneByOne = true
	require.Empty(t, g.sendUntil(5900))
	require.Equal(t, setOf(three), g.sendUntil(6100))
}

func TestNoSlaveIsExcludedUnlessItAloneDelaysSends(t *testing.T) {
	for name, g := range map[string]*pacedGroup{
		"another availability zone": newPacedGroup(takes(1), takes(1), takes(5)),
		"short stalls":              newPacedGroup(takes(2), takes(2), pausesFor(40)),
		"slow disks everywhere":     newPacedGroup(takes(20), takes(20), takes(35)),
		"a slow master":             newPacedGroup(takes(30), takes(2), takes(30)),
		"a pausing machine":         newPacedGroup(pausesFor(500), pausesFor(500), pausesFor(500)),
		"slaves that stall in turn": newPacedGroup(takes(2), pausesFor(100), func(sent int) int { return pausesFor(100)(sent+1000) - 1000 }),
	} {
		require.Empty(t, g.sendUntil(10_100), name)
	}
}

func TestASlowSlaveThatIsNeededStaysInSyncForAProbation(t *testing.T) {
	for minMembers, otherIsHealthy := range map[int]bool{1: false, 3: true} {
		g := newPacedGroup(takes(2), takes(2), takes(30))
		require.NotEmpty(t, g.sendUntil(1000))
		require.Empty(t, g.excluded(g.now(), minMembers, func(election.Replica) bool { return otherIsHealthy }))
		require.Empty(t, g.sendUntil(5900))
		require.NotEmpty(t, g.sendUntil(6100))
	}
}

func TestADisconnectOfEitherSlaveEndsTheProbation(t *testing.T) {
	for _, connected := range setOf(two, three) {
		g := newPacedGroup(takes(2), takes(2), takes(30))
		require.NotEmpty(t, g.sendUntil(1000))
		g.of(three).wasEvicted = true
		g.track(g.now(), setOf(one, two), setOf(connected))
		require.Empty(t, g.sendUntil(1001))
	}
}

func TestRareSendsExcludeNoSlave(t *testing.T) {
	g := newPacedGroup(takes(2), takes(2), takes(70))
	g.gapMs = 6000
	require.Empty(t, g.sendUntil(121_000))
}
