// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func TestBroadcastConsumerSwitchesBetweenProxyAndBroker(t *testing.T) {
	b := newBareBroker(t, nil)
	for range 5 {
		b.mustSend("T", "", "x")
	}
	b.mustCall(protocol.HeartBeat, "", strings.Replace(heartbeatBody("cid", "G", 0, false, "T"), "CLUSTERING", "BROADCASTING", 1))
	pull := func(offset int64, more string, want ...any) {
		t.Helper()
		resp := b.call(protocol.PullMessage, pullFields("T", offset, more), "")
		next, _ := resp.Field("nextBeginOffset")
		require.Equal(t, want, []any{resp.Code, resp.Remark, next})
	}
	const byProxy = "requestSource=1 proxyFrowardClientId=cid"
	pull(3, "", protocol.Success, "FOUND", "5")
	pull(0, byProxy, protocol.PullOffsetMoved, "OFFSET_RESET", "3")
	pull(4, byProxy, protocol.Success, "FOUND", "5")
	pull(0, "", protocol.PullOffsetMoved, "OFFSET_RESET", "4")
	pull(4, "", protocol.Success, "FOUND", "5")
	pull(-1, "requestSource=1 proxyFrowardClientId=new", protocol.PullOffsetMoved, "OFFSET_RESET", "0")
	pull(2, "requestSource=1 proxyFrowardClientId=new", protocol.Success, "FOUND", "5")

	b.positions.CommitBroadcasts()
	reached, ok := b.offsets.Query("G@broadcast", "T", 0)
	require.True(t, ok)
	require.EqualValues(t, 2, reached, "the lowest of the clients")
	pull(-1, "requestSource=1 proxyFrowardClientId=third", protocol.PullOffsetMoved, "OFFSET_RESET", "2")
}

func TestOffsetsAreTrackedOnlyForBroadcastConsumers(t *testing.T) {
	b := newBareBroker(t, nil)
	b.mustSend("T", "", "x")
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "T"))
	b.call(protocol.PullMessage, pullFields("T", 0, ""), "")
	b.positions.CommitBroadcasts()
	_, ok := b.offsets.Query("G@broadcast", "T", 0)
	require.False(t, ok)

	off := newBareBroker(t, func(c *Config) { c.EnableBroadcastOffsetStore = false })
	off.mustSend("T", "", "x")
	resp := off.call(protocol.PullMessage, pullFields("T", 0, "requestSource=1 proxyFrowardClientId=cid"), "")
	require.Equal(t, protocol.Success, resp.Code)
	off.positions.CommitBroadcasts()
	_, ok = off.offsets.Query("G@broadcast", "T", 0)
	require.False(t, ok)
}

// broadcasters returns two broadcast consumers of G that have read n messages of T.
func broadcasters(t *testing.T, b *liveBroker, n int64) []*testConn {
	clients := []*testConn{dial(t, b, "10911"), dial(t, b, "10911")}
	clients[0].makeTopic(1)
	for range n {
		clients[0].sendTo(0)
	}
	body := strings.Replace(heartbeatBody("a", "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1)
	require.Equal(t, protocol.Success, clients[0].call(protocol.HeartBeat, "", body).Code)
	require.Equal(t, protocol.Success, clients[1].call(protocol.HeartBeat, "", strings.Replace(body, `"a"`, `"b"`, 1)).Code)
	for _, client := range clients {
		client.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
		require.Equal(t, protocol.PullNotFound, client.call(protocol.PullMessage, pullFields("T", n, ""), "").Code)
	}
	return clients
}

// Each broadcast consumer has its own offset, so each must be reset.
func TestAResetReachesAllBroadcasters(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	clients := broadcasters(t, b, 3)
	require.Equal(t, protocol.Success, clients[0].call(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true", "").Code)
	for _, client := range clients {
		resp := client.call(protocol.PullMessage, pullFields("T", 3, ""), "")
		next, _ := resp.Field("nextBeginOffset")
		require.Equal(t, []any{protocol.PullOffsetMoved, "0"}, []any{resp.Code, next})
		require.Equal(t, protocol.Success, client.call(protocol.PullMessage, pullFields("T", 0, ""), "").Code, "the reset applies only once")
	}
}

// The committed offset of a broadcast group is stale (from clustering mode or an offline reset) and must not count as
// lag.
func TestLagOfBroadcastConsumers(t *testing.T) {
	b, registry := measuredBroker(t, nil)
	clients := broadcasters(t, b, 3)
	require.Equal(t, protocol.Success, clients[0].call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=1", "").Code)
	requireLag := func(want int64) {
		t.Helper()
		var stats protocol.ConsumeStats
		require.NoError(t, fastjson.Unmarshal(clients[0].call(protocol.GetConsumeStats, "consumerGroup=G topic=T", "").Body, &stats))
		queue := stats.OffsetTable[protocol.MessageQueue{Topic: "T", BrokerName: b.cfg.Load().BrokerName}]
		require.Equal(t, want, queue.BrokerOffset-queue.ConsumerOffset)
		series := scrapeOf(t, registry)["rocketmq_consumer_lag_messages"]
		require.Len(t, series, 1)
		require.Contains(t, series[0], fmt.Sprint("value:", want))
	}
	requireLag(0)
	clients[0].sendTo(0)
	requireLag(1)
	require.Equal(t, protocol.PullNotFound, clients[0].call(protocol.PullMessage, pullFields("T", 4, ""), "").Code)
	requireLag(1) // the other consumer has not pulled the message yet
	require.Equal(t, protocol.PullNotFound, clients[1].call(protocol.PullMessage, pullFields("T", 4, ""), "").Code)
	requireLag(0)

	resp := clients[0].call(protocol.GetConsumeStats, "consumerGroup=G", "")
	require.Contains(t, string(resp.Body), `"offsetTable":{}`, "admin tools recognize a broadcast group by the empty table")
}
