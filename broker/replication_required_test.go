// SPDX-License-Identifier: Apache-2.0

// replication_required_test.go: how many replicas a send needs without inSyncReplicas, and which slaves count.

package broker

import (
	"fmt"
	"math/rand"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

const slaveHistoryPath = "/store/config/slaveHistory.json"

func defaultSyncMaster(c *Config) { c.BrokerRole, c.NamesrvAddr = store.SyncMaster, "names:9876" }

// newDefaultPair returns a SYNC_MASTER without inSyncReplicas, whose slave is in sync. Topic T has one message.
func newDefaultPair(t *testing.T) *virtualPair {
	p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}
	p.serveNames("names:9876")
	p.master = p.run(p.masterDisk, defaultSyncMaster)
	p.requireSend(protocol.Success) // it has had no slave yet
	p.runSlave()
	p.awaitInSync(1)
	time.Sleep(time.Second) // virtual time
	return p
}

func (p *virtualPair) request(code int32, fields, body string) *protocol.Command {
	return <-p.begin(code, fields, body)
}

// requireSend checks the status of a send, and that it has not waited for a timeout.
func (p *virtualPair) requireSend(code int32) *protocol.Command {
	p.t.Helper()
	began := time.Now()
	resp := p.request(protocol.SendMessage, sendFields("T", ""), "m")
	require.Equal(p.t, code, resp.Code, resp.Remark)
	require.Less(p.t, time.Since(began), time.Second)
	return resp
}

func (p *virtualPair) stopSlave() {
	require.NoError(p.t, p.slave.stop())
	time.Sleep(time.Second) // virtual time
}

// restartAlone runs a SYNC_MASTER on what a power loss leaves of disk.
func (p *virtualPair) restartAlone(disk *vfs.Mem, change ...func(*vfs.Mem)) {
	disk = disk.CrashClone(rand.New(rand.NewSource(1)))
	require.NoError(p.t, p.slave.stop())
	require.NoError(p.t, p.master.stop())
	for _, f := range change {
		f(disk)
	}
	p.masterDisk, p.master = disk, p.run(disk, defaultSyncMaster)
}

func TestASyncMasterNeedsItsSlaveUntilItIsForgotten(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newDefaultPair(t)
		p.requireSend(protocol.Success)
		require.Equal(t, p.master.store.Marks().Appended, p.slave.store.Marks().Appended)
		require.Contains(t, p.request(protocol.ForgetSlave, "", "").Remark, "stop it first")

		p.stopSlave()
		resp := p.requireSend(protocol.SlaveNotAvailable)
		require.Contains(t, resp.Remark, "mqadmin forgetSlave -b ")
		require.EqualValues(t, 2, number(t, resp, "queueOffset"), "clients need the header of a stored message")
		require.Equal(t, 3, p.visibleEnd())
		testkit.Eventually(t, func() bool { return p.logs.contains("run mqadmin forgetSlave") }, "the server log names the command")

		p.restartAlone(p.masterDisk)
		p.requireSend(protocol.SlaveNotAvailable)
		p.mustCall(protocol.ForgetSlave, "", "")
		p.requireSend(protocol.Success)
		p.restartAlone(p.masterDisk)
		p.requireSend(protocol.Success)

		p.runSlave()
		p.awaitInSync(1)
		p.stopSlave()
		p.requireSend(protocol.SlaveNotAvailable)
	})
}

func TestConsumersContinueWhileASyncMasterLacksItsSlave(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newDefaultPair(t)
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		p.stopSlave()
		began := time.Now()
		p.mustCall(protocol.ConsumerSendMsgBack, "group=G delayLevel=-1 offset=0", "")
		require.Len(t, p.master.records("%DLQ%G"), 1)
		popped := p.mustCall(protocol.PopMessage, popFields("T", "consumerGroup=G"), "")
		req := remotingtest.Request(protocol.AckMessage, "consumerGroup=G topic=T queueId=0 offset=0", "")
		req.SetField("extraInfo", fmt.Sprintf("0 %d %d 0 0 %s 0 0", number(t, popped, "popTime"), number(t, popped, "invisibleTime"), testConfig().BrokerName))
		resp, err := p.master.Handle(t.Context(), &fakePeer{id: 1}, req)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		require.Less(t, time.Since(began), 2*time.Second)

		resp = p.request(protocol.SendMessage, sendFields("Later", "properties="+props("TIMER_DELAY_SEC=3")), "m")
		require.Equal(t, protocol.SlaveNotAvailable, resp.Code)
		testkit.Eventually(t, func() bool { return len(p.master.records("Later")) == 1 }, "the timer delivers")
	})
}

func TestWhichStoresHaveHadASlave(t *testing.T) {
	write := func(text string) func(*vfs.Mem) {
		return func(disk *vfs.Mem) { require.NoError(t, vfs.WriteFile(disk, slaveHistoryPath, []byte(text))) }
	}
	for name, c := range map[string]struct {
		restart func(p *virtualPair)
		want    int32
	}{
		"an empty file":  {func(p *virtualPair) { p.restartAlone(p.masterDisk, write("")) }, protocol.SlaveNotAvailable},
		"a damaged name": {func(p *virtualPair) { p.restartAlone(p.masterDisk, write(`{"hadSlavd":true}`)) }, protocol.SlaveNotAvailable},
		"promoted slave": {func(p *virtualPair) { p.restartAlone(p.slaveDisk) }, protocol.Success},
		"store of 0.3.0": {func(p *virtualPair) {
			p.restartAlone(p.masterDisk, func(disk *vfs.Mem) { require.NoError(t, disk.Remove(slaveHistoryPath)) })
		}, protocol.SlaveNotAvailable},
		"promoted copy of the master's store": {func(p *virtualPair) {
			p.stopSlave()
			p.slaveDisk = p.masterDisk.CrashClone(rand.New(rand.NewSource(1)))
			p.runSlave()
			p.restartAlone(p.slaveDisk)
		}, protocol.Success},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newDefaultPair(t)
				c.restart(p)
				p.requireSend(c.want)
			})
		})
	}
}

func TestNoSendReliesOnASlaveBeforeThatIsRecorded(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}
		p.serveNames("names:9876")
		p.master = p.run(p.masterDisk, defaultSyncMaster)
		p.masterDisk.SetFault(func(op vfs.Op) error {
			if op.Changes() && strings.HasPrefix(op.Name, slaveHistoryPath) {
				return syscall.EIO
			}
			return nil
		})
		p.runSlave()
		p.awaitInSync(1)
		require.Equal(t, protocol.FlushSlaveTimeout, p.request(protocol.SendMessage, sendFields("T", ""), "m").Code)
		p.masterDisk.SetFault(nil)
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
		p.restartAlone(p.masterDisk)
		p.requireSend(protocol.SlaveNotAvailable)
	})
}

func TestExplicitKeysOverrideTheNeedForASlave(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newDefaultPair(t)
		p.stopSlave()
		set := func(keys string) { p.mustCall(protocol.UpdateBrokerConfig, "", keys) }
		for line := range strings.Lines(string(p.mustCall(protocol.GetBrokerConfig, "", "").Body)) {
			if strings.Contains(strings.ToLower(line), "insyncreplicas=") {
				set(line) // as a dashboard saves what it has shown
			}
		}
		p.requireSend(protocol.SlaveNotAvailable)
		set("inSyncReplicas=1")
		p.requireSend(protocol.Success)
		set("inSyncReplicas=2")
		require.Equal(t, protocol.FlushSlaveTimeout, p.request(protocol.SendMessage, sendFields("T", ""), "m").Code)
		set("inSyncReplicas=0\nenableAutoInSyncReplicas=true")
		p.requireSend(protocol.Success)
		set("minInSyncReplicas=2")
		p.requireSend(protocol.SlaveNotAvailable)
	})
}

func TestAStraySlaveIsNoReplica(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"another brokerName":             func(c *Config) { c.BrokerName = "other" },
		"another cluster":                func(c *Config) { c.BrokerClusterName = "other" },
		"at the address of a real slave": func(c *Config) { c.BrokerName, c.BindAddress = "other", "slave" },
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newDefaultPair(t)
				p.stopSlave()
				stray := p.run(vfs.NewMem(), func(c *Config) {
					c.BrokerID, c.BrokerRole, c.BindAddress, c.HAMasterAddress = 1, store.Slave, "stray", "0.0.0.0:10912"
					change(c)
				})
				if name == "another cluster" { // the NameServers name the master of its brokerName
					stray.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
				}
				testkit.Eventually(t, func() bool { return p.logs.contains("does not count as its slave") }, "the master warns")
				require.Equal(t, p.master.store.Marks().Appended, stray.store.Marks().Appended)
				p.requireSend(protocol.SlaveNotAvailable)
				p.mustCall(protocol.ForgetSlave, "", "")
				time.Sleep(time.Minute) // virtual time
				require.NoError(t, stray.stop())
				time.Sleep(time.Second)
				p.requireSend(protocol.Success)
			})
		})
	}
}

// The slave sends no version poll, like a Java slave. The master cannot tell its connection from the stray's.
func TestAnAnonymousSlaveCountsAndAStrayCannotStandInForIt(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t, change: strictConfirm}} // a slave fsyncs before it acknowledges
		p.serveNames("names:9876")
		p.master = p.run(vfs.NewMem(), func(c *Config) { defaultSyncMaster(c); c.InSyncReplicas = 2 })
		runSlave := func(disk *vfs.Mem, name, host string) *liveBroker {
			return p.run(disk, func(c *Config) {
				c.BrokerName, c.BrokerID, c.BrokerRole, c.BindAddress, c.HAMasterAddress = name, 1, store.Slave, host, "0.0.0.0:10912"
			})
		}
		send := func() int32 { return p.request(protocol.SendMessage, sendFields("T", ""), "m").Code }
		runSlave(vfs.NewMem(), "other", "stray")
		require.Equal(t, protocol.FlushSlaveTimeout, send())

		disk := vfs.NewMem()
		p.slave = runSlave(disk, testConfig().BrokerName, "slave")
		time.Sleep(5 * time.Second) // virtual time
		require.Equal(t, protocol.Success, send())
		require.Equal(t, p.master.store.Marks().Appended, p.slave.store.Marks().Appended)

		resume := stallLogFsync(t, disk)
		require.Equal(t, protocol.FlushSlaveTimeout, send())
		resume()
		p.stopSlave()
		require.Equal(t, protocol.FlushSlaveTimeout, send())
	})
}

func TestAGroupOfThreeVotersNeedsTwoReplicas(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		master := g.members[0]
		g.stallReplication(true) // the slaves still vote
		for range 2 {
			require.Error(t, g.send(master, "<alone>"))
			time.Sleep(2 * time.Second) // virtual time
		}
		g.stallReplication(false)
		g.master("<two replicas>")
	})
}

func TestAControlledGroupOfThreeNeedsTwoReplicas(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 3)
		master := g.members[0]
		g.members[2].stop()
		g.awaitSyncStateSet(1, 2)
		require.NoError(t, g.send(master, "<two replicas>"))
		g.members[1].stop()
		g.awaitSyncStateSet(1)
		require.ErrorContains(t, g.send(master, "<alone>"), "fewer replicas are in sync")

		master.stop()
		g.start(master)
		time.Sleep(30 * time.Second) // virtual time
		require.ErrorContains(t, g.send(master, "<restarted alone>"), "fewer replicas are in sync")
	})
}

func TestAnElectedGroupOfTwoContinuesAlone(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		g.members[0].stop()
		require.Equal(t, g.members[1], g.master("<alone>"))
	})
}
