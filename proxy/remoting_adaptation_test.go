// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/failure"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/election/vote"
	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// electedGroup is the network of three Brokers, such as "10.7.0.". Tests that run in parallel need different ones.
// The first voter becomes the master.
type electedGroup string

func (g electedGroup) host(id int64) string { return fmt.Sprint(g, id) }
func (g electedGroup) addr(id int64) string { return g.host(id) + ":10911" }

// injectFault fails a request as its field "fault" says. The remarks are those of other causes.
func injectFault(_ context.Context, c *remoting.Call) error {
	switch fault, _ := c.Request().Field("fault"); fault {
	case "busy":
		return protocol.Errorf(protocol.SystemBusy, "no consumer for this group")
	case "denied":
		return protocol.Errorf(protocol.NoPermission, "[LIMIT]")
	case "deleted":
		return failure.Deleted.Errorf(protocol.SystemError, "[LIMIT]")
	case "silent":
		c.Request().Flag |= protocol.FlagOneway
	case "disconnect":
		c.Request().Flag |= protocol.FlagOneway
		return c.Peer().Close()
	}
	return nil
}

func (g electedGroup) start(t *testing.T, srv *rmqtest.Server, id int64, intercept func(context.Context, *remoting.Call) error) *broker.Member {
	cfg, dir, host := broker.DefaultConfig(), t.TempDir(), g.host(id)
	cfg.BrokerName, cfg.BrokerID = "elected", id
	cfg.ElectionVoters = fmt.Sprintf("1@%s:10913;2@%s:10913;3@%s:10913", g.host(1), g.host(2), g.host(3))
	cfg.BindAddress, cfg.BrokerIP1, cfg.NamesrvAddr = host, host, srv.NamesrvAddr()
	cfg.StorePathRootDir, cfg.StorePathCommitLog = dir, filepath.Join(dir, "commitlog")
	cfg.CommitLogFileSize, cfg.MappedFileSizeTimerLog, cfg.ConsumeQueueFileSize = 1<<20, 1<<20, 20*1000
	cfg.MaxHashSlotNum, cfg.MaxIndexNum = 1000, 4000
	deps := broker.Deps{Intercept: intercept, FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Listen: bubble.Listen, Dial: bubble.Dial}
	m, err := broker.NewMember(cfg, deps, func(cfg election.Config) broker.Vote { return vote.New(cfg) })
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		assert.NoError(t, <-ended)
	})
	return m
}

// outcome describes what a client has received after the 3 s for which the Go client waits.
func (c *remotingClient) outcome(lib library, code int32, fields string) string {
	const common = "bname=elected consumerGroup=billing group=billing topic=orders originTopic=orders queueId=0 delayLevel=0 offset=0 "
	resp := c.callAs(lib, 3*time.Second-time.Millisecond, code, common+fields)
	if resp == nil {
		return "no response"
	}
	_, hasCause := resp.Field(failure.Field)
	assert.False(c.t, hasCause, "only servers get the cause")
	if resp.Code != protocol.Success {
		return "error"
	}
	offset, _ := resp.Field("offset")
	return "offset=" + offset
}

func TestEveryServerAdaptsFailuresToEachClient(t *testing.T) {
	retriesQuery := map[library]string{java420: "offset=", java498: "offset=", cpp: "offset=-2", go212: "offset=-2"}
	goTimesOut := map[library]string{go212: "no response"}
	rows := []struct {
		code    int32
		fields  string
		adapted map[library]string // the other clients get the error
	}{
		{protocol.QueryConsumerOffset, "fault=busy", retriesQuery},
		{protocol.QueryConsumerOffset, "fault=denied", retriesQuery},
		{protocol.QueryConsumerOffset, "bname=other", retriesQuery},
		{protocol.QueryConsumerOffset, "consumerGroup=new setZeroIfNotFound=false", nil},
		{protocol.GetConsumerListByGroup, "fault=busy", goTimesOut},
		{protocol.GetConsumerListByGroup, "fault=denied", nil},
		{protocol.GetConsumerListByGroup, "consumerGroup=new", nil},
		{protocol.ConsumerSendMsgBack, "fault=busy", goTimesOut},
		{protocol.ConsumerSendMsgBack, "fault=denied", goTimesOut},
		{protocol.ConsumerSendMsgBack, "offset=99999", goTimesOut},
		{protocol.ConsumerSendMsgBack, "fault=deleted", nil},
		{protocol.UpdateConsumerOffset, "commitOffset=0 fault=busy", nil},
	}
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.Config("autoCreateTopicEnable", "false"), rmqtest.Config("autoCreateSubscriptionGroup", "false"))
		const elected electedGroup = "10.7.0."
		master := elected.start(t, srv, 1, injectFault)
		elected.start(t, srv, 2, nil)
		elected.start(t, srv, 3, nil)
		direct := dialRemoting(t, elected.addr(1), "", "")
		testkit.Eventually(t, func() bool {
			resp, err := direct.try(protocol.SendMessageV2, sendFields+"orders c=TBW102 d=1", "consumed")
			return err == nil && resp.Code == protocol.Success
		}, "a master is elected")
		require.True(t, master.IsMaster())
		waiting, _ := direct.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "waiting").Field("queueOffset")
		direct.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("direct"))
		direct.expect(protocol.Success, protocol.UpdateConsumerOffset, "consumerGroup=billing topic=orders queueId=0 commitOffset="+waiting, "")

		separate, _ := serveRemoting(t, srv, proxy.Deps{Brokers: clusterOf(srv)}, proxy.DefaultConfig())
		embedded, _ := serveRemoting(t, srv, proxy.Deps{Brokers: ownBroker(master, zerolog.Nop())}, proxy.DefaultConfig())
		for _, server := range [][2]string{{"master", elected.addr(1)}, {"slave", elected.addr(2)}, {"mqproxy", separate}, {"embedded Proxy", embedded}} {
			name, addr := server[0], server[1]
			c := dialRemoting(t, addr, "", "")
			testkit.Eventually(t, func() bool { return c.outcome(java500, protocol.QueryConsumerOffset, "") == "offset="+waiting }, "it reaches the master")
			for _, row := range rows {
				for _, lib := range []library{java420, java498, java500, cpp, go212, newLife} {
					c.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf(name)) // c reconnects after a timeout
					want, adapted := row.adapted[lib]
					if !adapted {
						want = "error"
					}
					assert.Equal(t, want, c.outcome(lib, row.code, row.fields), "%s: %v %s %s", name, lib, protocol.RequestName(row.code), row.fields)
				}
			}
			if addr == elected.addr(2) || addr == separate {
				for _, fault := range []string{"fault=silent", "fault=disconnect"} {
					assert.Equal(t, retriesQuery[cpp], c.outcome(cpp, protocol.QueryConsumerOffset, fault), "%s: %s", name, fault)
				}
			}
			for _, lib := range []library{cpp, go212} {
				assert.Equal(t, "error", c.outcome(lib, protocol.UpdateConsumerOffset, "commitOffset=-2"), "%s: %v", name, lib)
			}
			for _, lib := range []library{java420, java498, go212} { // their orderly consumers, after a failed query
				resp := c.callAs(lib, time.Minute, protocol.PullMessage, pullFields+"-1 sysFlag=6 bname=elected")
				assert.Contains(t, string(resp.Body), "waiting", "%s: %v: %s", name, lib, resp.Remark)
				assert.NotContains(t, string(resp.Body), "consumed", "%s: %v", name, lib)
			}
		}
	})
}
