// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/replication"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store"
)

// virtualPair is a master, a slave and a NameServer that knows the slave, for tests that use withVirtualTime.
type virtualPair struct{ pair }

func newVirtualPair(t *testing.T) *virtualPair {
	p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}
	p.serveNames("names:9876")
	p.runMaster(p.masterDisk)
	p.runSlave()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs:\n%s", &p.logs)
		}
	})
	return p
}

func (p *virtualPair) run(disk *vfs.Mem, change func(*Config)) *liveBroker {
	deps := Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.dial, Log: zerolog.New(&p.logs), Intercept: p.count}
	return startBroker(p.t, &p.network, deps, func(c *Config) {
		if change(c); p.change != nil {
			p.change(c)
		}
	})
}

func (p *virtualPair) runMaster(disk *vfs.Mem) {
	p.master = p.run(disk, func(c *Config) { c.NamesrvAddr = "names:9876" })
}

func (p *virtualPair) runSlave() {
	p.slave = p.run(p.slaveDisk, func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" })
	p.slave.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
}

// commit sets the offset of a group in topic T at the master, and waits until the slave has it.
func (p *virtualPair) commit(group string, offset int64) {
	p.t.Helper()
	p.mustCall(protocol.UpdateConsumerOffset, fmt.Sprintf("consumerGroup=%s topic=T queueId=0 commitOffset=%d", group, offset), "")
	testkit.Eventually(p.t, func() bool { got, _ := p.slave.offsets.Query(group, "T", 0); return got == offset }, "the slave has the offset")
	testkit.Eventually(p.t, func() bool {
		saved, _ := vfs.ReadFile(p.masterDisk, "/store/config/slaves.json")
		return strings.Contains(string(saved), "reportingSlaves")
	}, "the master remembers that the slave reports its metadata version")
	synctest.Wait()
}

func (p *virtualPair) awaitInSync(slaves int) {
	p.t.Helper()
	testkit.Eventually(p.t, func() bool {
		var status protocol.HAStatus
		require.NoError(p.t, fastjson.Unmarshal(p.mustCall(protocol.GetBrokerHAStatus, "", "").Body, &status))
		return len(status.HAConnectionInfo) == 1 && status.InSyncSlaveNums == slaves
	}, fmt.Sprint(slaves, " slaves are in sync"))
}

func failGroupsFile(op vfs.Op) error {
	if op.Changes() && strings.Contains(op.Name, "subscriptionGroup.json") {
		return syscall.EIO
	}
	return nil
}

func TestASlaveThatCannotCopyOneTableCopiesTheOthersAndIsNotInSync(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		for range 2 {
			p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
		}
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		p.commit("G", 1)
		p.awaitInSync(1)

		p.slaveDisk.SetFault(failGroupsFile)
		defer p.slaveDisk.SetFault(nil)
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"New"}`)
		p.awaitInSync(0)
		p.commit("G", 2)

		p.slaveDisk.SetFault(nil)
		p.awaitInSync(1)
		_, known := p.slave.groups.Get("New")
		require.True(t, known)
	})
}

func TestASlaveThatCannotCopyOneTableLeavesTheSyncStateSet(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		first, disk := g.members[0], vfs.NewMem()
		g.members[1].disk = disk
		for _, m := range g.members {
			g.start(m)
		}
		awaitSet := func(brokers string) {
			t.Helper()
			testkit.Eventually(t, func() bool { return strings.Contains(lastLine(first.logs, "the SyncStateSet has changed"), brokers) }, brokers)
		}
		require.Equal(t, first, g.master("<one>"))
		awaitSet(`"now":3`)

		disk.SetFault(failGroupsFile)
		defer disk.SetFault(nil)
		_, err := g.admin(first, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"New"}`)
		require.ErrorContains(t, err, fmt.Sprint("code ", protocol.FlushSlaveTimeout))
		awaitSet(`"brokers":[1,3]`)
		g.mustAdmin(first, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"New"}`)

		disk.SetFault(nil)
		awaitSet(`"now":3`)
	})
}

func TestASilentSlaveLeavesTheSyncStateSetAndAnIdleOneStays(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		first := g.members[0]
		syncStateSet := func() string { return lastLine(first.logs, "the SyncStateSet has changed") }
		ignoreReports := func(containing string) {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.oldRelease = containing
		}
		ignoreReports(`"brokerId":2`)
		before := syncStateSet()
		time.Sleep(replication.ReportTimeout - 2*replication.SyncInterval) // virtual time
		require.Equal(t, before, syncStateSet())
		time.Sleep(3 * replication.SyncInterval)
		require.Contains(t, syncStateSet(), `"brokers":[1,3]`)
		require.NoError(t, g.send(first, "<two>"))

		ignoreReports("")
		testkit.Eventually(t, func() bool { return strings.Contains(syncStateSet(), `"now":3`) }, "it is in sync again")
	})
}
