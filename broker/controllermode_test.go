// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv/controller"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

var underController = flag.Bool("member.controller", false, "run the replica groups of the failover tests in controller mode")

const controllerAddr = "10.0.0.9:9878"

// useController starts a controller, which the group's Brokers will use instead of electionVoters.
func (g *memberGroup) useController() {
	if g.controller == nil {
		g.controller = &liveMember{host: "10.0.0.9", dir: g.t.TempDir(), logs: new(logBuffer)}
		g.t.Cleanup(func() {
			if g.t.Failed() {
				g.t.Logf("the log of the controller:\n%s", g.controller.logs)
			}
		})
		g.startController()
	}
}

func (g *memberGroup) startController() {
	m, cfg := g.controller, controller.DefaultConfig()
	cfg.DLedgerGroup, cfg.DLedgerPeers, cfg.DLedgerSelfID = "group1", "n0-"+controllerAddr, "n0"
	cfg.BindAddress, cfg.ControllerStorePath = m.host, m.dir
	server, err := controller.New(cfg, controller.Deps{
		Clock: clockwork.NewRealClock(), Log: zerolog.New(m.logs).With().Timestamp().Logger(), Listen: g.network.Listen, Dial: g.dial(m.host),
	})
	require.NoError(g.t, err)
	g.run(m, server.Run)
}

// controlledConfig has the keys of Apache RocketMQ's sample.
func (g *memberGroup) controlledConfig(m *liveMember) (Config, Deps) {
	cfg, deps := g.config(m)
	cfg.EnableControllerMode, cfg.BrokerID, cfg.BrokerRole = true, -1, store.Slave
	if cfg.ControllerAddr == "" {
		cfg.ControllerAddr = controllerAddr
	}
	if m.wrapDeps != nil {
		m.wrapDeps(&deps)
	}
	return cfg, deps
}

// startControlled waits for the role of a Broker's first start, so that the first Broker is the first master.
func (g *memberGroup) startControlled(m *liveMember) {
	cfg, deps := g.controlledConfig(m)
	member, err := NewMember(cfg, deps, nil)
	require.NoError(g.t, err)
	isNew := m.Member == nil
	m.Member = member
	g.run(m, m.Run)
	if isNew {
		testkit.Eventually(g.t, func() bool { return member.controller.CheckReady() == nil }, "the Broker has a role")
	}
}

// newControlledGroup starts a controller and Brokers with the ids 1 to size, and waits until all are in sync.
func newControlledGroup(t *testing.T, size int, prepare ...func(g *memberGroup)) *memberGroup {
	g := newMachines(t)
	g.members = g.members[:size]
	g.useController()
	for _, f := range prepare {
		f(g)
	}
	for _, m := range g.members {
		g.start(m)
	}
	require.Equal(t, g.members[0], g.master("<one>"))
	if len(prepare) == 0 {
		g.awaitSyncStateSet([]int64{1, 2, 3}[:size]...)
	}
	return g
}

func (g *memberGroup) callController(req *protocol.Command) (*protocol.Command, error) {
	resp, err := g.client.Call(testkit.Context(g.t), controllerAddr, req)
	if err == nil && resp.Code != protocol.Success {
		err = fmt.Errorf("code %d: %s", resp.Code, resp.Remark)
	}
	return resp, err
}

// record returns the controller's master epoch and SyncStateSet, or zero values if it has none.
func (g *memberGroup) record() (epoch int64, inSync []int64) {
	resp, err := g.callController(protocol.NewRequest(protocol.ControllerGetReplicaInfo, &protocol.ReplicaInfoHeader{BrokerName: "broker-a"}))
	if err != nil {
		return 0, nil
	}
	var set protocol.SyncStateSet
	require.NoError(g.t, fastjson.Unmarshal(resp.Body, &set))
	return number(g.t, resp, "masterEpoch"), slices.Sorted(slices.Values(set.BrokerIDs))
}

func (g *memberGroup) awaitSyncStateSet(ids ...int64) {
	g.t.Helper()
	testkit.Eventually(g.t, func() bool {
		_, inSync := g.record()
		return slices.Equal(inSync, ids)
	}, fmt.Sprint("the SyncStateSet is ", ids))
}

func (g *memberGroup) electMaster(id int64) error {
	_, err := g.callController(protocol.NewRequest(protocol.ControllerElectMaster, &protocol.ElectMasterHeader{
		ClusterName: "DefaultCluster", BrokerName: "broker-a", BrokerID: id, DesignateElect: true,
	}))
	return err
}

func (m *liveMember) identity(t *testing.T) string {
	text, err := os.ReadFile(filepath.Join(m.dir, "brokerIdentity"))
	require.NoError(t, err)
	return string(text)
}

func (m *liveMember) awaitLog(t *testing.T, text string) {
	t.Helper()
	testkit.Eventually(t, func() bool { return m.logs.contains(text) }, "the server log says: "+text)
}

// An orderly shutdown and electMaster each take one epoch: the role changes do not look like failures.
func TestAControllerMovesTheMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 3)
		first, second, third := g.members[0], g.members[1], g.members[2]
		require.Equal(t, "DefaultCluster#broker-a#2", second.identity(t))
		require.NoFileExists(t, filepath.Join(second.dir, "brokerIdentity-temp"))
		require.Contains(t, g.mustAdmin(first, protocol.GetBrokerConfig, "", ""), "brokerId=0\n")
		require.Contains(t, g.mustAdmin(second, protocol.GetBrokerConfig, "", ""), "brokerId=2\n")
		require.Contains(t, g.mustAdmin(second, protocol.GetBrokerEpochCache, "", ""), `"epoch":1`)
		forged := remotingtest.Request(protocol.NotifyBrokerRoleChanged, "masterBrokerId=2 masterAddress=10.0.0.2:10911 masterEpoch=9 syncStateSetEpoch=9", `{"syncStateSet":[2]}`)
		_, err := g.call(second, forged)
		require.NoError(t, err)

		g.mustAdmin(third, protocol.UpdateBrokerConfig, "", "brokerElectionPriority=1")
		time.Sleep(2 * time.Second) // virtual time, for the next heartbeats
		began := time.Now()
		first.stop()
		require.Equal(t, third, g.master("<two>"))
		require.Less(t, time.Since(began), 5*time.Second, "no heartbeat timeout has passed")
		g.start(first)
		g.awaitSyncStateSet(1, 2, 3)
		require.NoError(t, g.electMaster(2))
		testkit.Eventually(t, func() bool { return g.send(second, "<three>") == nil }, "the chosen Broker is master")
		g.awaitSyncStateSet(1, 2, 3)
		g.requireSameLog("<one>", "<two>", "<three>")
		epoch, _ := g.record()
		require.EqualValues(t, 3, epoch)
	})
}

func TestAGroupServesWithoutControllers(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		master, slave := g.members[0], g.members[1]
		g.controller.stop()
		master.awaitLog(t, "no controller is reachable")
		require.NoError(t, g.send(master, "<two>"))

		slave.stop()
		require.Error(t, g.send(master, "<unacknowledged>"), "the controller could elect the slave")
		require.ErrorContains(t, g.send(master, "<rejected>"), "no controller has confirmed its removal")
		g.start(slave)
		require.Equal(t, master, g.master("<three>"), "the slave finds its master by itself")

		master.stop()
		g.start(master)
		testkit.Eventually(t, func() bool { return strings.Contains(fmt.Sprint(master.CheckReady()), "no controller is reachable") }, "it waits")
		require.ErrorContains(t, g.send(master, "<rejected>"), "REJECTREQUEST")
		g.startController()
		last := g.master("<four>")
		require.Contains(t, string(last.commitLog(t)), "<three>")
		epoch, _ := g.record()
		require.Greater(t, epoch, int64(1), "a restarted master does not resume its epoch")
	})
}

func TestAControllerThatStartsDuringAPartitionKeepsTheMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		before, _ := g.record()
		g.controller.stop()
		g.partition(g.controller)
		g.startController()
		time.Sleep(30 * time.Second)
		g.partition(nil)
		time.Sleep(10 * time.Second)
		after, _ := g.record()
		require.Equal(t, before, after, "the master's epoch")
		require.NoError(t, g.send(g.members[0], "<two>"))
	})
}

// The only in-sync replica loses data. The other Broker has acknowledged messages, which a new master would truncate.
func TestAControllerCannotElectABrokerThatLostData(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]string{
		"its disk":                  {""},
		"its store":                 storeFiles,
		"all but Java's epoch file": append([]string{"election"}, storeFiles...),
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				g := newControlledGroup(t, 2)
				first, second := g.members[0], g.members[1]
				second.stop()
				g.awaitSyncStateSet(1)
				first.stop()
				first.lose(t, lost...)
				g.start(first)
				g.start(second)
				first.awaitLog(t, "only the Brokers [1] (SyncStateSet) have all acknowledged messages")
				require.Equal(t, "DefaultCluster#broker-a#3", first.identity(t))
				require.Error(t, g.send(first, "<two>"))
				require.Contains(t, string(second.commitLog(t)), "<one>")
			})
		})
	}
}

func TestARunningBrokerRecordsItsEndOffset(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		require.NoError(t, g.send(g.members[0], "<two>"))
		for _, m := range g.members {
			end := m.current.Load().store.Marks().Appended
			testkit.Eventually(t, func() bool {
				text, err := os.ReadFile(filepath.Join(m.dir, "election", "lineage.json"))
				return err == nil && bytes.Contains(text, fmt.Appendf(nil, `"end":%d,`, end))
			}, "a start after a crash could detect a shorter commit log")
		}
	})
}

// wrapConns wraps the connections that a Broker opens after its next start.
func (m *liveMember) wrapConns(wrap func(net.Conn) net.Conn) {
	m.wrapDeps = func(deps *Deps) {
		dial := deps.Dial
		deps.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return wrap(conn), nil
		}
	}
}

// interceptedConn lets a test take a request off the wire. The connection breaks then.
type interceptedConn struct {
	net.Conn
	take func(frame []byte) bool
}

func (c *interceptedConn) Write(frame []byte) (int, error) {
	if c.take(frame) {
		return 0, errors.Join(errors.New("connection reset"), c.Close())
	}
	return c.Conn.Write(frame)
}

// A request that adds a slave to the SyncStateSet gets no response, and reaches the controller much later.
func TestADelayedSyncStateSetChangeLosesNothing(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		var delayed atomic.Pointer[[]byte]
		var delaying atomic.Bool
		delaying.Store(true)
		g := newControlledGroup(t, 2, func(g *memberGroup) {
			g.members[0].wrapConns(func(conn net.Conn) net.Conn {
				return &interceptedConn{conn, func(frame []byte) bool {
					if !delaying.Load() || !bytes.Contains(frame, []byte(`"code":1001`)) {
						return false
					}
					delayed.CompareAndSwap(nil, new(bytes.Clone(frame)))
					return true
				}}
			})
		})
		master, slave := g.members[0], g.members[1]
		testkit.Eventually(t, func() bool { return delayed.Load() != nil }, "the master adds its slave")
		slave.stop()
		require.Equal(t, master, g.master("<without the slave>"))
		epoch, _ := g.record()
		require.Greater(t, epoch, int64(1), "the master has invalidated its request before it went on alone")

		delaying.Store(false)
		conn, err := g.network.Dial(t.Context(), "tcp", controllerAddr)
		require.NoError(t, err)
		_, err = conn.Write(*delayed.Load())
		require.NoError(t, err)
		response := make([]byte, 4096)
		n, err := conn.Read(response)
		require.NoError(t, errors.Join(err, conn.Close()))
		require.Contains(t, string(response[:n]), fmt.Sprintf(`"code":%d`, protocol.ControllerFencedMasterEpoch))
		g.start(slave)
		g.awaitSyncStateSet(1, 2)
	})
}

// The controller rejects every SyncStateSet with a replica that it takes for dead.
func TestASlaveWithoutControllerDoesNotBlockTheMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 3)
		g.mustAdmin(g.members[0], protocol.UpdateBrokerConfig, "", "minInSyncReplicas=1")
		g.controller.stop()
		g.members[1].stop()
		g.members[1].configure = func(cfg *Config) { cfg.ControllerAddr = "10.0.0.8:9878" }
		g.start(g.members[1])
		g.members[2].stop()
		g.startController()
		require.Equal(t, g.members[0], g.master("<two>"))
	})
}

func TestALearnerIsNeitherWaitedForNorElected(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2, func(g *memberGroup) {
			g.members[1].configure = func(cfg *Config) { // it also finds the controller through DNS
				cfg.AsyncLearner, cfg.ControllerAddr, cfg.FetchControllerAddrByDNSLookup = true, "controllers.test:9878", true
			}
			g.members[1].wrapDeps = func(deps *Deps) {
				deps.LookupHost = func(context.Context, string) ([]string, error) { return []string{"10.0.0.8", "10.0.0.9"}, nil }
			}
		})
		master, learner := g.members[0], g.members[1]
		testkit.Eventually(t, func() bool { return bytes.Contains(learner.commitLog(t), []byte("<one>")) }, "the learner replicates")
		g.mustAdmin(master, protocol.UpdateBrokerConfig, "", "minInSyncReplicas=2")
		require.ErrorContains(t, g.send(master, "<two>"), "fewer replicas are in sync")
		master.stop()
		learner.awaitLog(t, "this Broker is no candidate (asyncLearner)")
	})
}

func TestAMasterThatIsCutOffFromItsSlavesHandsOver(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 3, func(g *memberGroup) {
			for _, m := range g.members {
				m.configure = func(cfg *Config) { cfg.MinInSyncReplicas = 2 }
			}
			g.members[0].wrapDeps = func(deps *Deps) { deps.Dial = g.dial("client") } // always reaches the controller
		})
		g.awaitSyncStateSet(1, 2, 3)
		g.partition(g.members[0])
		require.Error(t, g.send(g.members[0], "<unconfirmed>"))
		time.Sleep(5 * time.Second)
		_, inSync := g.record()
		require.Greater(t, len(inSync), 1, "a slave stays electable")
		require.NotEqual(t, g.members[0], g.master("<two>"))
		g.partition(nil)
		g.requireSameLog("<one>", "<two>")
	})
}

func TestAGroupOutlivesItsControllersState(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newControlledGroup(t, 2)
		g.controller.stop()
		g.controller.lose(t, "")
		g.startController()
		g.members[0].awaitLog(t, "the controller has lost its record of this replica group")
		require.NoError(t, g.send(g.members[0], "<two>"))
		testkit.Eventually(t, func() bool { return g.electMaster(1) == nil }, "the controller has adopted the Broker")
		g.awaitSyncStateSet(1, 2)
		require.Equal(t, g.members[0], g.master("<three>"))
	})
}

func TestABrokerRepeatsItsClaimOfAnID(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		g.useController()
		g.start(g.members[0])
		_, err := g.callController(protocol.NewRequest(protocol.ControllerApplyBrokerID, &protocol.ApplyBrokerIDHeader{
			ClusterName: "DefaultCluster", BrokerName: "broker-a", AppliedBrokerID: 2, RegisterCheckCode: "10.0.0.2:10911;1",
		}))
		require.NoError(t, err)
		for _, m := range g.members[1:] { // both crashed while they claimed the id 2, and the second Broker won
			m.Member, m.configure = new(Member), func(cfg *Config) { cfg.ControllerAddr = "10.0.0.8:9878" }
			g.start(m) // creates the store
			<-m.Ready()
			m.stop()
			m.configure = nil
			claim := "DefaultCluster#broker-a#2#" + m.host + ":10911;1"
			require.NoError(t, os.WriteFile(filepath.Join(m.dir, "brokerIdentity-temp"), []byte(claim), 0o644))
			g.start(m)
		}
		g.awaitSyncStateSet(1, 2, 3)
		require.Equal(t, "DefaultCluster#broker-a#2", g.members[1].identity(t))
		require.Equal(t, "DefaultCluster#broker-a#3", g.members[2].identity(t))
	})
}

func TestControllerModeRejectsBadInputAndChangesNothing(t *testing.T) {
	for want, c := range map[string]struct {
		configure     func(*Config)
		file, content string
	}{
		"needs controllerAddr":              {configure: func(c *Config) { c.ControllerAddr = ";" }},
		`"host" is not of the form`:         {configure: func(c *Config) { c.ControllerAddr = "host" }},
		"two ways to elect the master":      {configure: func(c *Config) { c.ElectionVoters = voters }},
		"enableDLegerCommitLog":             {configure: func(c *Config) { c.EnableDLegerCommitLog = true }},
		"must not contain `#`":              {configure: func(c *Config) { c.BrokerName = "a#b" }},
		"controllerHeartBeatTimeoutMills=5": {configure: func(c *Config) { c.ControllerHeartbeatTimeoutMs = 5 }},
		"brokerIdentity is damaged":         {file: "brokerIdentity", content: "DefaultCluster#broker-a#"},
		"belongs to Broker broker-b":        {file: "brokerIdentity", content: "DefaultCluster#broker-b#1"},
		"of cluster Other":                  {file: "brokerIdentity-temp", content: "Other#broker-a#1#10.0.0.1:10911;1"},
		"epochFileCheckpoint":               {file: "epochFileCheckpoint", content: "1\n7\n1-0\n"},
	} {
		g, m := &memberGroup{t: t}, &liveMember{host: "10.0.0.1", dir: t.TempDir(), logs: new(logBuffer), configure: c.configure}
		if c.file != "" {
			require.NoError(t, os.WriteFile(filepath.Join(m.dir, c.file), []byte(c.content), 0o644))
		}
		before, err := filepath.Glob(filepath.Join(m.dir, "*"))
		require.NoError(t, err)
		cfg, deps := g.controlledConfig(m)
		member, err := NewMember(cfg, deps, newVote)
		if err == nil {
			err = member.Run(testkit.Context(t))
		}
		require.ErrorContains(t, err, want)
		after, err := filepath.Glob(filepath.Join(m.dir, "*"))
		require.NoError(t, err)
		require.Equal(t, before, after, want)
	}
}
