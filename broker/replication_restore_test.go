// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// loseConfig restarts the master without its config directory.
func (p *pair) loseConfig() {
	p.stop(p.master)
	require.NoError(p.t, vfs.RemoveAll(p.masterDisk, "/store/config"))
	cfg := testConfig()
	p.config(&cfg)
	cfg.NamesrvAddr = "names:9876"
	p.serveNames(cfg.NamesrvAddr)
	p.master = startBroker(p.t, &p.network, Deps{FS: p.masterDisk, Clock: p.clock, Listen: p.network.Listen, Dial: p.network.Dial, Intercept: p.count},
		func(c *Config) { *c = cfg })
	p.t.Cleanup(func() { p.stop(p.master) })
}

// serveNames runs a NameServer that knows the slave.
func (p *pair) serveNames(addr string, otherMasters ...string) {
	mux, lane := remoting.NewMux(zerolog.Nop()), remoting.NewLane("all", 100, false)
	remoting.Handle(mux, protocol.GetBrokerMemberGroup, lane, func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
		second := ""
		if p.listsSecond.Load() {
			second = `,2:"second:10911"`
		}
		c.SetBody(fmt.Appendf(nil, `{"brokerMemberGroup":{"brokerAddrs":{1:"slave:%d"%s}}}`, cmp.Or(p.slavePort.Load(), 10911), second))
		return nil, nil
	})
	remoting.Handle(mux, protocol.GetRouteInfoByTopic, lane, func(context.Context, *remoting.Call, *protocol.Empty) (*protocol.Empty, error) {
		return nil, protocol.Errorf(protocol.TopicNotExist, "no route")
	})
	if len(otherMasters) > 0 {
		info := protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{}}
		for _, master := range otherMasters {
			info.BrokerAddrTable[master] = protocol.BrokerData{Cluster: testConfig().BrokerClusterName, BrokerAddrs: map[int64]string{0: master}}
		}
		remoting.Handle(mux, protocol.GetBrokerClusterInfo, lane, func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
			return nil, c.SetJSONBody(info)
		})
	}
	l, err := p.network.Listen("tcp", addr)
	require.NoError(p.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- remoting.NewServer(remoting.DefaultServerConfig(), mux, zerolog.Nop(), remoting.Hooks{}).Serve(ctx, l)
	}()
	p.t.Cleanup(func() {
		cancel()
		require.NoError(p.t, <-done)
	})
}

// The timer checkpoint is in the config directory, too.
func TestAMasterWithLostTablesRepeatsNoTimedMessage(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("TIMER_DELAY_SEC=3")), "done")
		p.until("the master delivers it", func() bool { return len(p.master.records("T")) == 1 })
		p.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("TIMER_DELAY_SEC=120")), "waits")
		p.awaitCaughtUp()
		p.awaitMetadataSync()
		p.awaitMetadataSync()
		p.loseConfig()
		_, known := p.master.topics.Get("T")
		require.True(t, known)
		p.until("the other one is delivered", func() bool {
			p.clock.Advance(time.Second)
			records := p.master.records("T")
			return string(records[len(records)-1].Body) == "waits"
		})
		require.Len(t, p.master.records("T"), 2)
	})
}

// No other master of the cluster has the users, and the slave would replace its own with the master's empty table.
func TestAMasterRestoresLostUsers(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) {
			c.AuthenticationEnabled, c.InnerClientCredentials = true, `{"accessKey":"inner","secretKey":"pw"}`
		})
		signed := remotingtest.Request(protocol.SendMessage, sendFields("T", ""), "m")
		remoting.Credentials{AccessKey: "inner", SecretKey: "pw"}.Sign(signed)
		resp, err := p.master.Handle(t.Context(), &fakePeer{id: 1}, signed)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		alice := protocol.UserInfo{Username: "alice", Password: "pw", UserType: "Normal", UserStatus: "enable"}
		require.NoError(t, p.master.auth.Accounts.Create(alice, false))
		p.awaitCaughtUp()
		p.until("the slave knows her", func() bool { _, known := p.slave.auth.Accounts.User("alice"); return known })
		p.loseConfig()
		p.awaitMetadataSync()
		for name, b := range map[string]*liveBroker{"master": p.master, "slave": p.slave} {
			there, _ := b.auth.Accounts.User("alice")
			assert.Equal(t, alice, there, name)
		}
	})
}

// A start that is stopped while it searches for a slave writes no topics.json, so the next start searches again.
func TestAStopKeepsTheTablesLost(t *testing.T) {
	disk := vfs.NewMem()
	first := newBroker(t, disk, clockwork.NewRealClock(), nil)
	require.Equal(t, protocol.Success, dial(t, first, "10911").call(protocol.SendMessage, sendFields("T", ""), "m").Code)
	require.NoError(t, first.stop())
	require.NoError(t, vfs.RemoveAll(disk, "/store/config"))

	ctx, stop := context.WithCancel(t.Context())
	cfg := testConfig()
	cfg.NamesrvAddr = "names:9876"
	b, err := New(cfg, Deps{FS: disk, Listen: new(remotingtest.Network).Listen, Dial: func(context.Context, string, string) (net.Conn, error) {
		stop()
		return nil, context.Canceled
	}})
	require.NoError(t, err)
	require.NoError(t, b.Run(ctx))
	there, _ := vfs.Exists(disk, "/store/config/topics.json")
	require.False(t, there)
}

func TestAStartLogsLostMetadata(t *testing.T) {
	disk := vfs.NewMem()
	for _, lost := range []bool{false, false, true, false} {
		if lost {
			require.NoError(t, vfs.RemoveAll(disk, "/store/config"))
		}
		var logs logBuffer
		network := new(remotingtest.Network)
		b := startBroker(t, network, Deps{FS: disk, Listen: network.Listen, Dial: network.Dial, Log: zerolog.New(&logs)}, nil)
		require.Equal(t, protocol.Success, dial(t, b, "10911").call(protocol.SendMessage, sendFields("T", ""), "m").Code)
		require.NoError(t, b.stop())
		require.Equal(t, lost, logs.contains("metadata files are missing from this master's config directory"))
	}
}
