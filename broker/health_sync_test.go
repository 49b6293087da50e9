// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv"
	"rocketd/store"
)

// stallReplication makes the HA port unreachable, or reachable again.
func (g *memberGroup) stallReplication(stalled bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.haStalled = stalled
	for _, conn := range g.haConns {
		if stalled {
			_ = conn.Close()
		}
	}
}

// syncGroup is a replica group with a NameServer, in any replication mode.
type syncGroup struct {
	*memberGroup
	mode   string
	checks map[*liveMember]func(context.Context) error
}

func newSyncGroup(t *testing.T, mode string) *syncGroup {
	g := &syncGroup{newMachinesWithoutController(t), mode, map[*liveMember]func(context.Context) error{}}
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress, cfg.KVConfigPath = "10.0.0.8", "/kvConfig.json"
	server, err := namesrv.New(cfg, namesrv.Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Listen: g.network.Listen, Dial: g.network.Dial})
	require.NoError(t, err)
	g.run(new(liveMember), server.Run)
	if mode == "controller" {
		g.useController()
	}
	for i, m := range g.members {
		m.configure = func(c *Config) {
			c.NamesrvAddr = "10.0.0.8:9876"
			if mode == "dledger" {
				c.EnableDLegerCommitLog, c.DLedgerGroup, c.DLedgerSelfID = true, "broker-a", fmt.Sprint("n", i)
				c.DLedgerPeers = "n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911"
			}
			if mode == "static" {
				c.BrokerID, c.BrokerRole = int64(i), []store.Role{store.AsyncMaster, store.Slave, store.Slave}[i]
			}
		}
		g.start(m)
	}
	g.master("<one>")
	g.awaitInSync(g.members...)
	return g
}

func (g *syncGroup) start(m *liveMember) {
	switch g.mode {
	case "static":
		b, err := New(g.config(m))
		require.NoError(g.t, err)
		g.run(m, b.Run)
		g.checks[m] = b.CheckInSync
	case "dledger":
		cfg, deps := g.config(m)
		b, err := NewMember(cfg, deps, newVote)
		require.NoError(g.t, err)
		g.run(m, b.Run)
		g.checks[m] = b.CheckInSync
	default:
		g.memberGroup.start(m)
		g.checks[m] = m.CheckInSync
	}
}

func (g *syncGroup) awaitInSync(members ...*liveMember) {
	g.t.Helper()
	for _, m := range members {
		began := time.Now()
		for err := g.checks[m](g.t.Context()); err != nil; err = g.checks[m](g.t.Context()) {
			require.Less(g.t, time.Since(began), time.Minute, "%s is not in sync: %v", m.host, err)
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// requireFor checks for some time that the Brokers are, or are not, in sync.
func (g *syncGroup) requireFor(d time.Duration, inSync bool, members ...*liveMember) {
	g.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(200 * time.Millisecond) {
		for _, m := range members {
			err := g.checks[m](g.t.Context())
			require.Equal(g.t, inSync, err == nil, "%s after %v: %v", m.host, time.Since(began), err)
		}
	}
}

func inEachMode(t *testing.T, test func(t *testing.T, g *syncGroup), more ...string) {
	for _, mode := range append([]string{"static", "elected", "controller"}, more...) {
		t.Run(mode, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) { test(t, newSyncGroup(t, mode)) })
		})
	}
}

func TestARestartedSlaveIsInSyncOnlyWhenItHasCaughtUp(t *testing.T) {
	inEachMode(t, func(t *testing.T, g *syncGroup) {
		one, two, three := g.members[0], g.members[1], g.members[2]
		three.stop()
		require.Error(t, g.checks[three](t.Context()), "a stopped Broker has no grace period")
		g.master("<missed>")
		g.requireFor(3*time.Second, true, one, two)
		g.stallReplication(true)
		g.start(three)
		g.requireFor(17*time.Second, false, three)
		g.stallReplication(false)
		g.awaitInSync(three)
		require.Contains(t, string(three.commitLog(t)), "<missed>")
	})
}

func TestAFailedMasterLeavesItsSlavesInSync(t *testing.T) {
	inEachMode(t, func(t *testing.T, g *syncGroup) {
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			g.members[0].stop()
		}()
		g.requireFor(20*time.Second, true, g.members[1:]...)
		<-stopped
	}, "dledger")
}

func TestAnUpdateCanProceedInAGroupWithoutAMaster(t *testing.T) {
	inEachMode(t, func(t *testing.T, g *syncGroup) {
		three := g.members[2]
		three.stop()
		g.master("<missed>")
		g.members[1].stop()
		g.members[0].stop()
		g.start(three)
		g.requireFor(14*time.Second, false, three)
		g.awaitInSync(three)
	})
}

func TestAMasterWithoutAQuorumIsNotInSync(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newSyncGroup(t, "elected")
		one := g.members[0]
		g.members[1].stop()
		g.members[2].stop()
		testkit.Eventually(t, func() bool {
			time.Sleep(time.Second)
			return one.CheckInSync(t.Context()) != nil
		}, "the check fails")
		require.EqualError(t, one.CheckInSync(t.Context()), "this master has lost its quorum")
		require.NoError(t, one.CheckReady())
	})
}
