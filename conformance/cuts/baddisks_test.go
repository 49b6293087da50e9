// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
)

// fill fills the machine's disk until the returned function is called.
func (m *machine) fill() (free func()) {
	m.w.t.Helper()
	ballast := filepath.Join(m.store(), "ballast")
	f, err := os.Create(ballast)
	require.NoError(m.w.t, err)
	for size, end := int64(1<<30), int64(0); size >= 4096; {
		if err := unix.Fallocate(int(f.Fd()), 0, end, size); err != nil {
			require.ErrorIs(m.w.t, err, unix.ENOSPC)
			size /= 2
			continue
		}
		end += size
	}
	require.NoError(m.w.t, f.Close())
	return func() { require.NoError(m.w.t, os.Remove(ballast)) }
}

// freeze blocks all writes to the machine's disk until the returned function is called.
func (m *machine) freeze() (thaw func()) {
	m.w.t.Helper()
	store, err := os.Open(m.store())
	require.NoError(m.w.t, err)
	const freeze, thawed = 0xc0045877, 0xc0045878 // FIFREEZE, FITHAW
	require.NoError(m.w.t, unix.IoctlSetPointerInt(int(store.Fd()), freeze, 0))
	thaw = func() {
		_ = unix.IoctlSetPointerInt(int(store.Fd()), thawed, 0) // the file system may already be thawed
		_ = store.Close()
	}
	m.w.t.Cleanup(thaw) // a process that is blocked on disk I/O cannot be killed
	return thaw
}

// inside runs a command in the mount namespace of the machine's server.
func (m *machine) inside(command ...string) {
	m.w.t.Helper()
	out, err := exec.Command("nsenter", append([]string{fmt.Sprintf("--mount=/proc/%d/ns/mnt", m.process.PID())}, command...)...).CombinedOutput()
	require.NoError(m.w.t, err, "%v: %s", command, out)
}

// remount restarts the Broker, which mounts its disk again.
func (m *machine) remount() {
	m.kill()
	m.disk.awaitFree(m.w.t)
	m.start()
}

// diskFaults returns the disk faults that can be injected into the machine.
func (m *machine) diskFaults(rng *rand.Rand) []fault {
	var end func()
	dir := filepath.Join(m.dir, "store")
	late := fault{m.name + " loses its volume, which is mounted again under the running Broker", func() {
		// An earlier fault may have left files under the mount point. Remove them before the unmount exposes them to
		// the Broker.
		below, err := os.ReadDir(dir)
		require.NoError(m.w.t, err)
		for _, entry := range below {
			require.NoError(m.w.t, os.RemoveAll(filepath.Join(dir, entry.Name())))
		}
		m.inside("umount", "-l", dir)
	}, func() {
		m.inside("mount", "-o", "loop", m.disk.image, dir)
	}}
	switch mount := late.end; rng.IntN(3) {
	case 0:
		late.name, late.end = m.name+" loses its volume", m.remount
	case 1:
		late.name, late.end = late.name+" while it creates a new store", func() {
			testkit.Eventually(m.w.t, func() bool {
				_, err := os.Stat(filepath.Join(m.store(), "lock"))
				return err == nil
			}, "the Broker creates a new store")
			mount()
		}
	}
	return []fault{
		{m.name + " has a full disk", func() { end = m.fill() }, func() { end() }},
		{m.name + " has a disk that hangs", func() { end = m.freeze() }, func() { end() }},
		{m.name + " has a disk that fails", m.shutDown, m.remount},
		{m.name + " gets an empty disk", func() {
			m.kill()
			m.disk.awaitFree(m.w.t)
			require.NoError(m.w.t, m.disk.format())
		}, m.start},
		late,
	}
}

// lastLogLine returns the last line of the Broker's server log that contains one of texts.
func (m *machine) lastLogLine(texts ...string) (last string) {
	for _, line := range m.logLines("") {
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(line, text) }) {
			last = line
		}
	}
	return last
}

// awaitHealthyGroup waits until all Brokers are in the SyncStateSet and can vote, so that the group tolerates the loss
// of another disk.
func (w *testbed) awaitHealthyGroup(brokers []string) {
	w.t.Helper()
	const votes = "can now vote in master elections"
	const timeout = 3 * time.Minute // after 100 rounds, a Broker with an empty disk replicates more than 1 GB
	testkit.EventuallyWithin(w.t, timeout, func() bool {
		at := w.masterOf(brokers)
		if at == "" {
			return false
		}
		inSync := w.machines[at].lastLogLine("this Broker is the elected master", "the SyncStateSet has changed")
		return (strings.Contains(inSync, fmt.Sprintf(" now=%d", len(brokers))) || strings.Contains(inSync, fmt.Sprintf(" inSync=%d", len(brokers)))) &&
			!slices.ContainsFunc(brokers, func(name string) bool {
				return w.mode.brokersVote && !strings.Contains(w.machines[name].lastLogLine("it will query the Raft terms", votes), votes)
			})
	}, "all Brokers are in sync and can vote")
}

// On one Broker at a time, the disk fills up, hangs, fails, is unmounted or is replaced with an empty one. Every
// acknowledged message is on two replicas, so none is lost, even if the affected Broker is the master.
func TestAGroupWithBadDisks(t *testing.T) {
	w := newElected(t, true, members...)
	for i := range w.properties { // large messages, so that the commit log soon rolls to a new file
		w.properties[i] = string(message.AppendProperty(nil, "filling", strings.Repeat("x", 4000)))
	}
	w.awaitRecovery = func() { w.awaitHealthyGroup(members) }
	w.awaitRecovery()
	var kinds []int
	w.testFaults(members, *rounds, 3000, func(rng *rand.Rand, brokers []string) fault {
		victim := w.orMaster(rng, brokers[rng.IntN(len(brokers))], brokers)
		bad := victim.diskFaults(rng)
		if len(kinds) == 0 {
			kinds = rng.Perm(len(bad))
		}
		kind := kinds[0]
		kinds = slices.Delete(kinds, 0, 1)
		return bad[kind]
	})
}
