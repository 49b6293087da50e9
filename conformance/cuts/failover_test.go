// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
)

// members names the machines of a replica group with automatic failover.
var members = []string{"one", "two", "three"}

// newElected starts a replica group with automatic failover, in the mode that -cuts.mode selects. If disks is set, each
// Broker gets a dedicated disk.
func newElected(t *testing.T, disks bool, brokers ...string) *testbed {
	mode := chosenMode(t)
	w := newMachines(t, slices.Concat(brokers, mode.servers)...)
	w.mode = mode
	keysOf := mode.setUp(w, brokers)
	for i, name := range brokers {
		keys := map[string]string{
			"slaveReadEnable": "false", "slaveTimeout": "900",
			"haSendHeartbeatInterval": "5000", "haHousekeepingInterval": "20000", // the defaults
		}
		maps.Copy(keys, keysOf(i))
		if disks {
			w.giveDisk(name)
			w.sendTimeout = 4 * time.Second // longer than the default slaveTimeout
			delete(keys, "slaveTimeout")
			keys[mode.quorumKey] = "2"
		}
		w.configure(name, keys)
		w.machines[name].start()
	}
	return w
}

// chooseElected returns a random fault for a replica group or its controller.
func (w *testbed) chooseElected(rng *rand.Rand, brokers []string) fault {
	one := rng.IntN(len(brokers))
	other := brokers[(one+1+rng.IntN(len(brokers)-1))%len(brokers)]
	victim := w.orMaster(rng, brokers[one], brokers)
	if rng.IntN(3) == 0 {
		return w.chooseControllerFault(rng, victim)
	}
	switch rng.IntN(10) {
	case 0, 1:
		if other == victim.name {
			other = brokers[one]
		}
		if other != victim.name {
			return w.partition(rng, victim.name, other)
		}
	case 2:
		rest := slices.DeleteFunc(slices.Concat([]string{first, second}, brokers, w.mode.servers), func(name string) bool { return name == victim.name })
		all := func(do func(from, to string)) func() {
			return func() {
				for _, name := range rest {
					do(victim.name, name)
					do(name, victim.name)
				}
			}
		}
		return fault{victim.name + " is partitioned from all other servers", all(w.Cut), all(w.Heal)}
	case 3:
		return w.partition(rng, target.Here, victim.name)
	case 4, 5:
		return fault{victim.name + " stalls", func() { victim.signal(syscall.SIGSTOP) }, func() { victim.signal(syscall.SIGCONT) }}
	case 6:
		return fault{victim.name + " is stopped", victim.stop, victim.start}
	case 7:
		each := func(do func(m *machine)) func() {
			return func() {
				for _, name := range brokers {
					do(w.machines[name])
				}
			}
		}
		return fault{"all are killed", each((*machine).kill), each((*machine).start)}
	}
	return fault{victim.name + " is killed", victim.kill, victim.start}
}

// orMaster returns the named Broker or, half of the time, the current master, whose failure matters most.
func (w *testbed) orMaster(rng *rand.Rand, name string, brokers []string) *machine {
	if now := w.masterOf(brokers); now != "" && rng.IntN(2) == 0 {
		name = now
	}
	return w.machines[name]
}

// masterOf returns the Broker that has logged the highest master epoch, or "" if none has become master.
func (w *testbed) masterOf(brokers []string) string {
	newest, at := int64(0), ""
	for _, name := range brokers {
		for epoch := range w.epochs(name) {
			if epoch > newest {
				newest, at = epoch, name
			}
		}
	}
	return at
}

// awaitInSync waits until all Brokers have joined the SyncStateSet. Until then, no other Broker can be elected.
func (w *testbed) awaitInSync(brokers []string) {
	w.t.Helper()
	all := fmt.Sprintf(" now=%d", len(brokers))
	testkit.Eventually(w.t, func() bool {
		return strings.Contains(strings.Join(w.machines[w.masterOf(brokers)].logLines("the SyncStateSet has changed"), ""), all)
	}, "all are in sync")
}

var elected = regexp.MustCompile(`this Broker is the elected master.*?from=(\d+).*?reign=(\d+)`)

// epochs maps each epoch in which the Broker was master to the epoch's start offset, according to its server log.
func (w *testbed) epochs(name string) map[int64]int64 {
	found := map[int64]int64{}
	for _, line := range w.machines[name].logLines("this Broker is the elected master") {
		m := elected.FindStringSubmatch(line)
		require.NotNil(w.t, m, line)
		from, _ := strconv.ParseInt(m[1], 10, 64)
		epoch, _ := strconv.ParseInt(m[2], 10, 64)
		found[epoch] = from
	}
	return found
}

// requireOneMasterPerEpoch fails if two Brokers were master in the same epoch, or if a Broker acknowledged a message
// whose offset belongs to another Broker's epoch.
func (w *testbed) requireOneMasterPerEpoch(brokers []string, acked []sent) {
	w.t.Helper()
	masters, began := map[int64]string{}, map[int64]int64{}
	for _, name := range brokers {
		for epoch, from := range w.epochs(name) {
			require.Empty(w.t, masters[epoch], "epoch %d has two masters, one is %s", epoch, name)
			masters[epoch], began[epoch] = name, from
		}
	}
	order := slices.Sorted(maps.Keys(masters))
	for _, s := range acked {
		owner := ""
		for _, epoch := range order {
			if began[epoch] <= s.phyOffset {
				owner = masters[epoch]
			}
		}
		require.Equal(w.t, owner, s.broker, "%s of offset %d was acknowledged in another Broker's epoch", s.body, s.phyOffset)
	}
	w.t.Logf("there were %d epochs", len(order))
}

// requireGroup fails unless all commit logs converge and contain each acknowledged message once, in order.
func (w *testbed) requireGroup(brokers []string, acked []sent) {
	w.t.Helper()
	var log []byte
	testkit.Eventually(w.t, func() bool {
		// Reading gigabytes at every poll would slow a Broker that is still replicating them.
		end := w.machines[brokers[0]].logEnd()
		if slices.ContainsFunc(brokers, func(name string) bool { return w.machines[name].logEnd() != end }) {
			return false
		}
		log = w.machines[brokers[0]].log()
		return !slices.ContainsFunc(brokers, func(name string) bool { return !bytes.Equal(w.machines[name].log(), log) })
	}, "all Brokers have the same log")
	times := count(log)
	for _, s := range acked {
		require.Equal(w.t, 1, times[s.body], "%s of offset %d, acknowledged by %s", s.body, s.phyOffset, s.broker)
	}
	w.requireOrder(acked)
	w.requireOneMasterPerEpoch(brokers, acked)
}

// testFaults injects n faults while clients send, then checks that no acknowledged message, topic or
// consumer group was lost. Each fault lasts from 100 to 100+maxMs milliseconds.
func (w *testbed) testFaults(brokers []string, n, maxMs int, choose func(*rand.Rand, []string) fault) {
	t := w.t
	rng := seeded(t)
	h := w.record(brokers...)
	defer h.end()
	h.awaitAcks(t, 21, "messages are acknowledged")
	w.awaitInSync(brokers)
	endMetadata := w.createMetadata(brokers)
	defer endMetadata()
	for round := range n {
		f := choose(rng, brokers)
		lasts := time.Duration(100+rng.IntN(maxMs)) * time.Millisecond
		if w.mode.longFault > 0 && round%6 == 5 {
			lasts = time.Duration(w.mode.longFault) * time.Millisecond
		}
		t.Logf("%d messages are acknowledged; for %v: %s", len(h.acknowledged()), lasts, f.name)
		f.begin()
		time.Sleep(lasts)
		f.end()
		h.awaitAcks(t, 21, "messages are acknowledged after a fault")
		if w.awaitRecovery != nil {
			w.awaitRecovery()
		}
	}
	acked := h.end()
	w.requireMetadata(brokers, endMetadata())
	w.requireGroup(brokers, acked)
	t.Logf("%d messages were acknowledged", len(acked))
}

// testFailover kills the master, and then all servers. Random faults are left to the simulator (internal/testing/sim), except
// under Java's controller, which it cannot run.
func (w *testbed) testFailover(brokers []string) {
	if w.mode.java {
		w.testFaults(brokers, *rounds, 5000, w.chooseElected)
		return
	}
	var old *machine
	each := func(do func(m *machine)) func() {
		return func() {
			for _, name := range slices.Concat([]string{first, second}, w.mode.servers, brokers) {
				do(w.machines[name])
			}
		}
	}
	faults := []fault{
		{"the master is killed", func() {
			old = w.machines[w.masterOf(brokers)]
			old.kill()
			testkit.Eventually(w.t, func() bool { return w.masterOf(brokers) != old.name }, "another master is elected")
		}, func() { old.start() }},
		{"all servers are killed", each((*machine).kill), each((*machine).start)},
	}
	w.testFaults(brokers, len(faults), 500, func(*rand.Rand, []string) (next fault) {
		next, faults = faults[0], faults[1:]
		return next
	})
}

func TestThreeBrokersElectTheirMaster(t *testing.T) {
	newElected(t, false, members...).testFailover(members)
}

func TestTwoBrokersAndANameServerElectTheMaster(t *testing.T) {
	newElected(t, false, members[:2]...).testFailover(members[:2])
}

// A producer and a consumer of the official Go client keep working after a failover. The old master rejoins with
// unreplicated messages and truncates them.
func TestClientsContinueAfterFailover(t *testing.T) {
	w := newElected(t, false, members...)
	testkit.Eventually(t, func() bool {
		at := w.masterOf(members)
		return at != "" && w.cluster(at).CreateTopic(topic, 1) == nil
	}, "the elected master creates a topic")
	require.NoError(t, w.cluster(members[0]).WaitRoute(topic))
	c := w.clients()
	sends := func(body string) {
		t.Helper()
		testkit.Eventually(t, func() bool { return c.send(topic, body) == nil }, "a producer sends "+body)
		testkit.Eventually(t, func() bool { return c.has(body) }, "a consumer gets "+body)
	}
	sends("first")
	before := w.masterOf(members)
	w.awaitInSync(members)
	rest := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name == before })
	for _, name := range slices.Concat(w.mode.servers, rest) {
		w.Cut(before, name)
	}
	_, err := w.send(t.Context(), 0, before, "unreplicated")
	require.Error(t, err)
	began := time.Now()
	testkit.Eventually(t, func() bool { return w.masterOf(rest) != "" }, "another master is elected")
	h := w.record(rest...)
	testkit.Eventually(t, func() bool { return len(h.acknowledged()) > 0 }, "the new master accepts sends")
	t.Logf("the new master accepted sends after %v", time.Since(began))
	h.end()
	for _, name := range slices.Concat(w.mode.servers, rest) {
		w.Heal(before, name)
	}
	sends("second")
	testkit.Eventually(t, func() bool { return len(w.machines[before].logLines("truncating the commit log to remove")) == 1 }, "the old master truncates its commit log")
	kept, err := filepath.Glob(filepath.Join(w.machines[before].dir, "store", "election", "cut-*"))
	require.NoError(t, err)
	require.Len(t, kept, 1)
}
