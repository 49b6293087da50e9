// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/replication"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
)

func (p *virtualPair) loseFile(name string) {
	require.NoError(p.t, p.masterDisk.Remove("/store/config/"+name))
	if err := p.masterDisk.Remove("/store/config/" + name + ".bak"); !errors.Is(err, fs.ErrNotExist) {
		require.NoError(p.t, err)
	}
}

// settingsSummary returns one value of each metadata table.
func settingsSummary(b *liveBroker) string {
	var perm, retries int32
	if topic, known := b.topics.Get("Orders"); known {
		perm = topic.Perm
	}
	if group, known := b.groups.Get("G"); known {
		retries = group.RetryMaxTimes
	}
	offset, _ := b.offsets.Query("G", "T", 0)
	_, mode := b.replication.Modes.Get("T", "G")
	return fmt.Sprint(perm, retries, b.groups.ForbiddenTable()["G"]["Orders"], offset, mode)
}

func TestAMasterRestoresOneLostFile(t *testing.T) {
	for _, file := range []string{"topics.json", "subscriptionGroup.json", "consumerOffset.json", "messageRequestMode.json"} {
		for _, slaveDown := range []bool{false, true} {
			t.Run(fmt.Sprint(file, " slaveDown=", slaveDown), func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) { restoreOneLostFile(t, file, slaveDown) })
			})
		}
	}
}

func restoreOneLostFile(t *testing.T, file string, slaveDown bool) {
	const want = "4 3 4 1 true"
	p := newVirtualPair(t)
	p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
	p.mustCall(protocol.UpdateAndCreateTopic, topicFields("Orders", 4), "")
	p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","retryMaxTimes":3}`)
	p.mustCall(protocol.UpdateAndGetGroupForbidden, "group=G topic=Orders readable=false", "")
	p.mustCall(protocol.SetMessageRequestMode, "", `{"topic":"T","consumerGroup":"G","mode":"POP"}`)
	p.commit("G", 1)
	testkit.Eventually(t, func() bool { return settingsSummary(p.slave) == want }, "the slave has all tables")
	require.NoError(t, p.master.stop())
	p.loseFile(file)
	if slaveDown {
		require.NoError(t, p.slave.stop())
		p.runMaster(p.masterDisk)
		p.mustCall(protocol.GetSubscriptionGroupConfig, "group=G", "") // creates the group, as its consumers would
		require.NoError(t, p.master.stop())
	}
	p.runMaster(p.masterDisk)
	if !slaveDown {
		require.Equal(t, want, settingsSummary(p.master), "restored before the first request")
	}
	p.mustCall(protocol.UpdateAndCreateTopic, topicFields("Since", 6), "")
	p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"Since"}`)
	p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
	if slaveDown {
		p.runSlave()
	}
	p.commit("Since", 1)
	require.Equal(t, want, settingsSummary(p.slave))
	require.Equal(t, want, settingsSummary(p.master))
	_, known := p.slave.topics.Get("Since")
	require.True(t, known, "what was created after the loss stays")
}

func TestAMasterRestoresLostDeliveryProgress(t *testing.T) {
	for file, property := range map[string]string{"delayOffset.json": "DELAY=1", "timercheck": "TIMER_DELAY_SEC=1"} {
		t.Run(file, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newVirtualPair(t)
				p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props(property)), "m")
				time.Sleep(20 * time.Second) // virtual time, in which the master saves its progress and the slave copies it
				require.NoError(t, p.master.stop())
				p.loseFile(file)
				p.runMaster(p.masterDisk)
				time.Sleep(5 * time.Second)
				require.Len(t, p.master.records("T"), 1)
			})
		})
	}
}

func TestABrokerThatLostOneFileIsNotElected(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		first, second := g.members[0], g.members[1]
		g.mustAdmin(first, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		g.mustAdmin(first, protocol.SetMessageRequestMode, "", `{"topic":"T","consumerGroup":"G","mode":"POP"}`)
		time.Sleep(10 * time.Second) // virtual time, in which the manifest is saved
		second.lose(t, "config/messageRequestMode.json", "config/messageRequestMode.json.bak")
		first.stop()
		require.Contains(t, g.mustAdmin(g.master("<two>"), protocol.GetAllMessageRequestMode, "", ""), `"POP"`)
	})
}

func TestAMasterRestoresUsersFromASlaveThatConnectsLater(t *testing.T) {
	for _, busyResponses := range []int32{0, 2} {
		t.Run(fmt.Sprint("busyResponses=", busyResponses), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) { restoreUsersLater(t, busyResponses) })
		})
	}
}

func restoreUsersLater(t *testing.T, busyResponses int32) {
	p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}
	p.serveNames("names:9876")
	secure := func(c *Config) {
		c.AuthenticationEnabled, c.InnerClientCredentials = true, `{"accessKey":"inner","secretKey":"pw"}`
	}
	runMaster := func() { p.master = p.run(p.masterDisk, func(c *Config) { secure(c); c.NamesrvAddr = "names:9876" }) }
	var requests atomic.Int32
	busy := func(_ context.Context, c *remoting.Call) error {
		if c.Request().Code == protocol.AuthListUser && requests.Add(1) <= busyResponses {
			return protocol.Errorf(protocol.SystemBusy, "too many requests")
		}
		return nil
	}
	runSlave := func() {
		deps := Deps{FS: p.slaveDisk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.network.Dial, Intercept: busy}
		p.slave = startBroker(t, &p.network, deps, func(c *Config) { secure(c); c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" })
		p.slave.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
	}
	runMaster()
	runSlave()
	alice := protocol.UserInfo{Username: "alice", Password: "pw", UserType: "Normal", UserStatus: "enable"}
	require.NoError(t, p.master.auth.Accounts.Create(alice, false))
	testkit.Eventually(t, func() bool { _, known := p.slave.auth.Accounts.User("alice"); return known }, "the slave has the user")
	require.NoError(t, p.master.stop())
	require.NoError(t, p.slave.stop())
	p.loseFile(replication.AccountsFile)

	runMaster()
	runSlave()
	testkit.Eventually(t, func() bool { return len(p.master.replication.Manifest.Lost()) == 0 }, "the restore")
	require.NoError(t, p.master.auth.Accounts.Create(protocol.UserInfo{Username: "bob", Password: "pw", UserType: "Normal", UserStatus: "enable"}, false))
	testkit.Eventually(t, func() bool { _, known := p.slave.auth.Accounts.User("bob"); return known }, "the slave replicates the accounts again")
	for name, b := range map[string]*liveBroker{"master": p.master, "slave": p.slave} {
		there, _ := b.auth.Accounts.User("alice")
		require.Equal(t, alice, there, name)
	}
}

// Offsets from a slave that connects late must not undo a reset, or apply to a recreated topic.
func TestALateRestoreOfOffsetsSkipsNoMessage(t *testing.T) {
	for name, change := range map[string]func(p *virtualPair){
		"reset": func(p *virtualPair) {
			p.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=0", "")
		},
		"recreated": (*virtualPair).deleteWithoutSlave,
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newVirtualPair(t)
				p.mustCall(protocol.SendMessage, sendFields("T", ""), "old")
				p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
				p.commit("G", 1)
				require.NoError(t, errors.Join(p.master.stop(), p.slave.stop()))
				p.loseFile("consumerOffset.json")
				p.runMaster(p.masterDisk)
				change(p)
				p.mustCall(protocol.SendMessage, sendFields("T", ""), "new")
				p.runSlave()
				testkit.Eventually(t, func() bool { return len(p.master.replication.Manifest.Lost()) == 0 }, "the restore")
				offset, _ := p.master.offsets.Query("G", "T", 0)
				require.LessOrEqual(t, offset, int64(0))
			})
		})
	}
}
