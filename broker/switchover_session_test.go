// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

const idleProducerHeartbeat = `{"clientID":"requester","producerDataSet":[{"groupName":"P"}]}`

// idleProducer registers a producer with one Broker. The channel receives the codes of the Broker's requests.
func (g *memberGroup) idleProducer(m *liveMember) (*staleClient, <-chan int32) {
	mux, lane, received := remoting.NewMux(zerolog.Nop()), remoting.NewLane("test", 0, true), make(chan int32, 1000)
	for _, code := range []int32{protocol.PushReplyMessageToClient, protocol.CheckTransactionState} {
		remoting.Handle(mux, code, lane, func(context.Context, *remoting.Call, *protocol.Empty) (*protocol.Empty, error) {
			received <- code
			return nil, nil
		})
	}
	client := remoting.NewClient(remoting.DefaultClientConfig(), mux, zerolog.Nop(), g.dial("client"))
	g.t.Cleanup(func() { require.NoError(g.t, client.Close()) })
	conn, err := client.Peer(g.t.Context(), m.host+":10911")
	require.NoError(g.t, err)
	c := &staleClient{g.t, conn}
	require.Equal(g.t, protocol.Success, c.call(protocol.HeartBeat, "", idleProducerHeartbeat).Code)
	return c, received
}

func (c *staleClient) reply(to string) *protocol.Command {
	return c.call(protocol.SendReplyMessage, sendFields("T", "properties="+props("REPLY_TO_CLIENT="+to)), "reply")
}

func TestRepliesReachAWaitingProducerAcrossSwitches(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		first := g.master("<one>")
		_, received := g.idleProducer(first)
		responder := g.staleClient(first, nil)
		const replies = 200
		failures := make(chan []string, 1)
		go func() {
			var remarks []string
			for range replies {
				if resp := responder.reply("requester"); resp.Code != protocol.Success {
					remarks = append(remarks, resp.Remark)
				}
				time.Sleep(50 * time.Millisecond)
			}
			failures <- remarks
		}()
		for _, id := range []int64{2, 3, 1} {
			time.Sleep(time.Second)
			elect(id)
		}
		require.Empty(t, <-failures)
		require.Len(t, received, replies)
	})
}

// slowlyOpeningDisk delays the next opening of the store once slow is set.
type slowlyOpeningDisk struct {
	vfs.FS
	slow atomic.Bool
}

func (d *slowlyOpeningDisk) Lock(name string) (io.Closer, error) {
	if d.slow.Swap(false) {
		time.Sleep(5 * time.Second)
	}
	return d.FS.Lock(name)
}

func TestAPendingReplySurvivesASlowChangeOfRole(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		g.useController()
		disk := &slowlyOpeningDisk{FS: g.members[0].disk}
		g.members[0].disk = disk
		for _, m := range g.members {
			g.start(m)
		}
		g.awaitAllInSync()
		requester, received := g.idleProducer(g.master("<one>"))
		request := sendFields("T", "properties="+props("REPLY_TO_CLIENT=requester"))
		require.Equal(t, protocol.Success, requester.call(protocol.SendMessage, request, "request").Code)

		disk.slow.Store(true)
		require.True(t, g.members[0].current.Load().replication.StepDown(t.Context()))
		time.Sleep(3 * time.Second)
		require.False(t, disk.slow.Load(), "the former master is opening its store")
		resp := g.staleClient(g.members[1], nil).reply("requester")
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		require.Len(t, received, 1)
	})
}

func TestOnlyANewMasterWaitsForTheRecipientOfAReply(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		g.master("<one>")
		elect(2)
		responder, response := g.staleClient(g.members[1], nil), make(chan *protocol.Command, 1)
		go func() { response <- responder.reply("requester") }()
		time.Sleep(500 * time.Millisecond)
		g.idleProducer(g.members[0])
		require.Equal(t, protocol.Success, (<-response).Code)

		time.Sleep(12 * time.Second)
		began := time.Now()
		require.Contains(t, responder.reply("offline").Remark, "not found")
		require.Zero(t, time.Since(began))
	})
}

func TestAnIdleProducerGetsTransactionChecksAfterASwitch(t *testing.T) {
	inElectedModes(t, func(cfg *Config) { cfg.TransactionCheckInterval = 5000 }, func(t *testing.T, g *memberGroup, elect func(int64)) {
		producer, received := g.idleProducer(g.master("<one>"))
		half := fmt.Sprintf("sysFlag=4 bornTimestamp=%d properties=%s", time.Now().UnixMilli(), props("TRAN_MSG=true PGROUP=P UNIQ_KEY=id"))
		require.Equal(t, protocol.Success, producer.call(protocol.SendMessage, sendFields("T", half), "half").Code)
		elect(2)
		require.Empty(t, received)
		time.Sleep(15 * time.Second)
		require.NotEmpty(t, received)
	})
}

func TestIdleClientsAreRegisteredWithTheNextMaster(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		first, embedded := g.master("<one>"), &fakePeer{id: remoting.NewPeerID()}
		_, err := rpc.Check(first.Handle(t.Context(), embedded, remotingtest.Request(protocol.HeartBeat, "", idleProducerHeartbeat)))
		require.NoError(t, err)
		g.staleClient(first, nil).join("idle", "G")
		elect(2)
		time.Sleep(time.Second)
		tool := g.staleClient(g.members[1], nil)
		producers := func() string {
			return string(tool.call(protocol.GetProducerConnectionList, "producerGroup=P", "").Body)
		}
		require.Contains(t, producers(), "requester")
		require.JSONEq(t, `{"consumerIdList":["idle"]}`, string(tool.call(protocol.GetConsumerListByGroup, "consumerGroup=G", "").Body))
		first.PeerClosed(embedded)
		time.Sleep(time.Second)
		require.NotContains(t, producers(), "requester")
	})
}

func TestAHandedOverConsumerCanUnregisterWithEitherBroker(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		first := g.master("<one>")
		stale := g.staleClient(first, nil)
		stale.join("stale", "G")
		g.staleClient(first, nil).join("moved", "G")
		g.staleClient(first, nil).join("stays", "G")
		elect(2)
		time.Sleep(time.Second)
		moved := g.staleClient(g.members[1], nil)
		members := func() string { return string(moved.call(protocol.GetConsumerListByGroup, "consumerGroup=G", "").Body) }
		require.JSONEq(t, `{"consumerIdList":["moved","stale","stays"]}`, members())
		require.Equal(t, protocol.Success, stale.call(protocol.UnregisterClient, "clientID=stale consumerGroup=G", "").Code)
		require.Equal(t, protocol.Success, moved.call(protocol.UnregisterClient, "clientID=moved consumerGroup=G", "").Code)
		require.JSONEq(t, `{"consumerIdList":["stays"]}`, members())
	})
}

func TestASlaveKeepsCommitsInOrderOverASlowLink(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) }) // the slow links deliver their last bytes
		g := newMemberGroup(t)
		const commits, queue = 200, "consumerGroup=G topic=T queueId=0"
		for range commits {
			require.NoError(t, g.send(g.members[0], "body"))
		}
		g.mu.Lock()
		g.latency = 20 * time.Millisecond
		g.mu.Unlock()
		c, tool := g.staleClient(g.members[1], nil), g.staleClient(g.members[0], nil)
		c.join("consumer", "G")
		for i := range commits {
			require.NoError(t, c.conn.Oneway(remotingtest.Request(protocol.UpdateConsumerOffset, fmt.Sprint(queue, " commitOffset=", i+1), "")))
		}
		require.EqualValues(t, commits, number(t, c.call(protocol.QueryConsumerOffset, queue, ""), "offset"))
		time.Sleep(10 * time.Second)
		require.EqualValues(t, commits, number(t, tool.call(protocol.QueryConsumerOffset, queue, ""), "offset"))
	})
}
