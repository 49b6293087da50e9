// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store/layout"
)

// Broadcast consumers store their own offsets. If consumed messages are lost and new ones reuse their offsets, the
// consumers are rewound.
func TestBroadcastConsumersAreRewoundAfterMessageLoss(t *testing.T) {
	const kept, read = 2, 5
	for name, lose := range map[string]func(p *pair){
		"power loss": func(p *pair) {
			lossy := p.masterDisk.Clone() // before time passes and the commit log is flushed
			p.stop(p.slave)
			for seed, left := int64(0), int64(read); left == read; seed++ {
				disk := lossy.CrashClone(rand.New(rand.NewSource(seed)))
				p.stop(p.master)
				p.startMaster(disk)
				_, left, _ = p.master.store.QueueRange("T", 0)
			}
		},
		"promoted slave": (*pair).promote,
	} {
		for _, sent := range []int{2, 5} {
			t.Run(fmt.Sprint(name, sent), func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					p := newPair(t, withAsyncFlush)
					request := func(client int, code int32, fields, body string) *protocol.Command {
						resp, err := p.master.Handle(t.Context(), &fakePeer{id: uint64(client)}, remotingtest.Request(code, fields, body))
						require.NoError(t, err)
						return resp
					}
					send := func(n int) {
						for range n {
							p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
						}
					}
					join := func(clients ...int) {
						for _, client := range clients {
							body := strings.Replace(heartbeatBody(fmt.Sprint("c", client), "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1)
							require.Equal(t, protocol.Success, request(client, protocol.HeartBeat, "", body).Code)
						}
					}
					// returns the offset of a response that moves the consumer, or ""
					movedTo := func(client int, offset int64) string {
						resp := request(client, protocol.PullMessage, pullFields("T", offset, ""), "")
						if next, _ := resp.Field("nextBeginOffset"); resp.Remark == offsetResetRemark {
							return next
						}
						return ""
					}
					const runs, behind, late, newcomer = 11, 12, 13, 14
					p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
					send(kept)
					// a stale offset from clustering mode
					p.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=1", "")
					p.awaitCaughtUp()
					p.awaitMetadataSync()
					require.NoError(t, p.master.offsets.Save())
					p.gate.close()
					send(read - kept)

					lose(p)
					_, first, _ := p.master.store.QueueRange("T", 0)
					join(runs, behind, newcomer)
					send(sent)
					end := first + int64(sent)
					for range 2 { // the redirect is repeated, because a response can be lost
						require.Equal(t, fmt.Sprint(first), movedTo(runs, read))
					}
					require.Equal(t, protocol.PullRetryImmediately, request(runs, protocol.PullMessage, pullFields("T", read, ""), "").Code, "the client keeps its buffer")
					require.Empty(t, movedTo(runs, first))
					require.Empty(t, movedTo(runs, end), "it has read them")
					require.Empty(t, movedTo(behind, 1), "it has lost nothing")
					require.Empty(t, movedTo(behind, end))
					offset, _ := request(newcomer, protocol.GetMaxOffset, "topic=T queueId=0", "").Field("offset")
					require.Equal(t, fmt.Sprint(first), offset, "the end when it joined")
					require.Empty(t, movedTo(newcomer, end), "a new consumer is not rewound")

					send(read)
					join(late)
					require.Equal(t, fmt.Sprint(first), movedTo(late, read))
					request(runs, protocol.InvokeBrokerToResetOffset, fmt.Sprintf("topic=T group=G timestamp=0 isForce=true queueId=0 offset=%d", end+1), "")
					require.Equal(t, fmt.Sprint(end+1), movedTo(late, read))
					require.Empty(t, movedTo(late, end+1), "an admin reset overrides the rewind")
				})
			})
		}
	}
}

// A restored snapshot looks like a power loss, in which SYNC_FLUSH would have lost no delivered message.
func TestABroadcastConsumerIsRewoundAfterASyncFlushSnapshotIsRestored(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLoneMaster(t, syncFlushing)
		snapshot := p.masterDisk.Clone()
		p.send("T", 2)
		require.NoError(t, p.master.stop())
		p.master = p.run(snapshot, syncFlushing)
		p.send("T", 3)
		resp := joinBroadcast(t, p.master, "c").call(protocol.PullMessage, pullFields("T", 3, ""), "")
		require.Equal(t, protocol.PullRetryImmediately, resp.Code)
		require.EqualValues(t, 1, number(t, resp, "nextBeginOffset"))
	})
}

// A restore leaves a store that was closed cleanly, although it lacks the newest messages.
func TestARestoredSlaveIsNoLongerMarkedOnceItFollowsItsMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		root := p.slave.cfg.Load().StorePathRootDir
		require.NoError(t, p.slave.stop())
		require.NoError(t, layout.BeginRestore(p.slaveDisk, root))
		require.NoError(t, layout.FinishRestore(p.slaveDisk, root))
		p.runSlave()
		testkit.Eventually(t, func() bool { return !layout.IsRestored(p.slaveDisk, root) }, "a later election is no restore")
	})
}

func TestABroadcastConsumerIsRewoundAfterARestore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLoneMaster(t, syncFlushing)
		root := p.master.cfg.Load().StorePathRootDir
		require.NoError(t, p.master.stop())
		require.NoError(t, layout.BeginRestore(p.masterDisk, root))
		require.NoError(t, layout.FinishRestore(p.masterDisk, root))
		for range 2 { // the consumer may return only after a restart
			p.master = p.run(p.masterDisk, syncFlushing)
			p.send("T", 3)
			require.NoError(t, p.master.stop())
			require.False(t, layout.IsRestored(p.masterDisk, root))
		}
		p.master = p.run(p.masterDisk, syncFlushing)
		resp := joinBroadcast(t, p.master, "c").call(protocol.PullMessage, pullFields("T", 3, ""), "")
		require.Equal(t, protocol.PullRetryImmediately, resp.Code)
		require.EqualValues(t, 1, number(t, resp, "nextBeginOffset"))
	})
}
