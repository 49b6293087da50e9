// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

// newActingPair returns an asynchronous pair with enableSlaveActingMaster. Topic T has three messages, and group G exists.
func newActingPair(t *testing.T) *virtualPair {
	p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}
	p.change = func(c *Config) {
		if c.EnableSlaveActingMaster = true; c.BrokerID == 0 {
			c.BindAddress = "127.0.0.1" // the address that the master announces
		}
	}
	p.serveNames("names:9876")
	p.runSlave()
	p.runMaster(p.masterDisk)
	<-p.master.replication.Online()
	p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
	p.send("T", 3)
	p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
	testkit.Eventually(t, func() bool { _, ok := p.slave.groups.Get("G"); return ok }, "the slave has the group")
	return p
}

func TestATakeoverKeepsTheChangesThatTheSlaveHasMissed(t *testing.T) {
	for name, change := range map[string]func(p *virtualPair){
		"reset": func(p *virtualPair) {
			code := p.serve(p.master, protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=0")
			require.Equal(p.t, protocol.FlushSlaveTimeout, code, "an acting master could undo the reset")
		},
		"reset without force": func(p *virtualPair) {
			require.Equal(p.t, protocol.FlushSlaveTimeout, p.serve(p.master, protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=false"))
		},
		"deletion": (*virtualPair).deleteWithoutSlave,
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newActingPair(t)
				p.commit("G", 2)
				require.NoError(t, p.slave.stop())
				change(p)
				require.NoError(t, p.master.stop())
				p.runSlave()
				require.Equal(t, protocol.Success, p.serve(p.slave, protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=3"))
				p.runMaster(p.masterDisk)
				<-p.master.replication.Online()
				require.Zero(t, p.master.offsets.QueryAll("G", "T")[0])
			})
		})
	}
}

func TestAPopWaitsIfTheSlaveLacksTheConfigurationOfARetryTopic(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newActingPair(t)
		retry := message.PopRetryTopic("T", "G")
		p.send(retry, 1)
		p.commit("G", 3)
		require.NoError(t, p.master.stop())
		time.Sleep(11 * time.Second) // the master's announcement expires
		p.slave.replication.SetMembers(map[int64]string{1: "slave"})
		require.NoError(t, p.slave.topics.Delete(retry))
		start := time.Now()
		require.Equal(t, protocol.PollingTimeout, p.serve(p.slave, protocol.PopMessage, popFields("T", "pollTime=1000")))
		require.Greater(t, time.Since(start), 500*time.Millisecond)
	})
}

// The messages that follow reach the slave at once, and after a failover the group would start behind them.
func TestAnAsynchronousSlaveHasTheStartOfANewGroupBeforeTheResponse(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		p.send("T", 3)
		time.Sleep(7 * time.Second) // the slave connects and reports its metadata version
		p.master.offsets.Begin("G", "T", 0, 3)
		require.NoError(t, p.master.replication.AwaitOffsets(t.Context()))
		require.EqualValues(t, 3, p.slave.offsets.QueryAll("G", "T")[0])
	})
}

// The slave's pops are neither in the master's offsets nor in its commit log until the takeover.
func TestAReturningSyncMasterServesPopsOnlyAfterTheTakeover(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newActingPair(t)
		p.commit("G", 1)
		require.NoError(t, p.master.stop())
		time.Sleep(11 * time.Second) // the master's announcement expires
		p.slave.replication.SetMembers(map[int64]string{1: "slave"})
		require.Equal(t, protocol.Success, p.serve(p.slave, protocol.PopMessage, popFields("T", "maxMsgNums=3 invisibleTime=60000")))
		p.master = p.run(p.masterDisk, func(c *Config) { c.NamesrvAddr, c.BrokerRole, c.InSyncReplicas = "names:9876", store.SyncMaster, 2 })
		require.Equal(t, protocol.PollingTimeout, p.serve(p.master, protocol.PopMessage, popFields("T", "")))
		require.False(t, p.slave.pops.HasBuffered())
	})
}

// halfOpenConn hides that its peer has closed the connection, as after the peer's power loss.
type halfOpenConn struct {
	net.Conn
	closed context.Context
	close  context.CancelFunc
}

func (c halfOpenConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) {
		<-c.closed.Done()
	}
	return n, err
}

func (c halfOpenConn) Write(b []byte) (int, error) {
	_, _ = c.Conn.Write(b)
	return len(b), c.closed.Err()
}

func (c halfOpenConn) Close() error {
	c.close()
	return c.Conn.Close()
}

func TestATakeoverDoesNotAcceptTheConnectionFromBeforeAPowerLoss(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newActingPair(t)
		require.NoError(t, p.slave.stop())
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := p.network.Dial(ctx, network, addr)
			if err == nil && strings.HasSuffix(addr, ":10912") {
				closed, cancel := context.WithCancel(context.Background())
				conn = halfOpenConn{conn, closed, cancel}
			}
			return conn, err
		}
		p.slave = startBroker(t, &p.network, Deps{FS: p.slaveDisk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: dial}, func(c *Config) {
			c.BrokerID, c.BrokerRole, c.BindAddress, c.EnableSlaveActingMaster = 1, store.Slave, "slave", true
		})
		p.slave.setMaster("127.0.0.1:10911", "127.0.0.1:10912")
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		p.commit("G", 1)
		require.NoError(t, p.master.stop())
		time.Sleep(11 * time.Second)
		p.slave.replication.SetMembers(map[int64]string{1: "slave"})
		require.Equal(t, protocol.Success, p.serve(p.slave, protocol.PopMessage, popFields("T", "maxMsgNums=3 invisibleTime=60000")))
		require.NotEmpty(t, p.slave.replication.ConnectedMaster(), "the connection is half-open")
		p.master = p.run(p.masterDisk, func(c *Config) { c.NamesrvAddr, c.BrokerRole, c.InSyncReplicas = "names:9876", store.SyncMaster, 2 })
		<-p.master.replication.Online()
		require.False(t, p.slave.pops.HasBuffered(), "the master has the slave's pops before it goes online")
	})
}

func TestAFormerMasterServesNoConsumersUntilItHasReplicated(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		p.send("T", 1)
		p.awaitInSync(1)
		time.Sleep(time.Second) // the master saves its slave's address
		require.NoError(t, p.master.stop())
		require.NoError(t, p.slave.stop())
		p.masterDisk, p.slaveDisk = p.slaveDisk, p.masterDisk
		p.change = func(c *Config) { c.SlaveReadEnable = true }
		p.runSlave()
		require.Equal(t, protocol.SystemBusy, p.serve(p.slave, protocol.PullMessage, pullFields("T", 0, "")))
		p.runMaster(p.masterDisk)
		p.awaitInSync(1)
		time.Sleep(time.Second)
		require.NoError(t, p.master.stop())
		require.NoError(t, p.slave.stop())
		p.runSlave()
		require.Equal(t, protocol.Success, p.serve(p.slave, protocol.PullMessage, pullFields("T", 0, "")))
	})
}
