// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// A topic is deleted and recreated while its consumers run. They pull at their old offsets, whether the new queue is
// shorter or longer.
func TestConsumersAreResetInARecreatedTopic(t *testing.T) {
	for _, model := range []string{protocol.Clustering, protocol.Broadcasting} {
		for _, sent := range []int{2, 5} {
			t.Run(fmt.Sprint(model, sent), func(t *testing.T) {
				b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), func(c *Config) { c.AccessMessageInMemoryMaxRatio = 0 })
				consumers := []*testConn{dial(t, b, "10911"), dial(t, b, "10911")}
				w := consumers[0]
				w.makeTopic(1)
				for i, consumer := range consumers {
					body := strings.Replace(heartbeatBody(fmt.Sprint("c", i), "G", 0, false, "T"), protocol.Clustering, model, 1)
					require.Equal(t, protocol.Success, consumer.call(protocol.HeartBeat, "", body).Code)
				}
				if model == protocol.Clustering {
					consumers = consumers[:1] // the other consumer has no queue assigned
				}
				commit := "consumerGroup=G topic=T queueId=0 commitOffset=3"
				for range 3 {
					w.sendTo(0)
				}
				require.Equal(t, protocol.Success, w.call(protocol.UpdateConsumerOffset, commit, "").Code)

				require.Equal(t, protocol.Success, w.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
				w.makeTopic(1)
				for range sent {
					w.sendTo(0)
				}
				if model == protocol.Clustering {
					require.Equal(t, protocol.Success, w.call(protocol.UpdateConsumerOffset, commit, "").Code)
					resp := w.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "")
					offset, _ := resp.Field("offset")
					require.Equal(t, "0", offset, "the old offset is not committed for the new queue")
				}
				for _, consumer := range consumers {
					resp := consumer.call(protocol.PullMessage, pullFields("T", 3, ""), "")
					next, _ := resp.Field("nextBeginOffset")
					require.Equal(t, []any{protocol.PullOffsetMoved, "0"}, []any{resp.Code, next})
					require.Len(t, consumer.pullAll(t, "T"), sent)
				}
				resp := w.call(protocol.PullMessage, pullFields("T", 1, ""), "")
				require.Equal(t, protocol.Success, resp.Code, "the consumer is reset only once")
			})
		}
	}
}

// The Broker restarts while the topic is deleted, and its consumers reconnect.
func TestConsumersAreResetInATopicRecreatedAfterARestart(t *testing.T) {
	disk := vfs.NewMem()
	start := func() (*liveBroker, *testConn) {
		b := newBroker(t, disk, clockwork.NewRealClock(), nil)
		return b, dial(t, b, "10911")
	}
	b, w := start()
	w.makeTopic(1)
	w.beat(protocol.ConsumeFromLastOffset)
	for range 3 {
		w.sendTo(0)
	}
	require.Equal(t, protocol.Success, w.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
	require.NoError(t, b.stop())
	_, w = start()
	w.beat(protocol.ConsumeFromLastOffset)
	w.makeTopic(1)
	w.sendTo(0)
	resp := w.call(protocol.PullMessage, pullFields("T", 3, ""), "")
	next, _ := resp.Field("nextBeginOffset")
	require.Equal(t, []any{protocol.PullOffsetMoved, "0"}, []any{resp.Code, next})
}

// Otherwise a caught-up consumer would wait for an offset that the new queue may never reach.
func TestAParkedPullIsResetInARecreatedTopic(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewFakeClock(), nil)
	w, tool := dial(t, b, "10911"), dial(t, b, "10911")
	w.makeTopic(1)
	w.beat(protocol.ConsumeFromLastOffset)
	w.sendTo(0)
	resp := make(chan *protocol.Command, 1)
	go func() { resp <- w.call(protocol.PullMessage, pullFields("T", 1, "sysFlag=6"), "") }()
	testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "the pull waits")
	require.Equal(t, protocol.Success, tool.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
	tool.makeTopic(1)
	next, _ := (<-resp).Field("nextBeginOffset")
	require.Equal(t, "0", next)
}

// A failover or a power loss loses the last messages, and new messages reuse their offsets. A consumer that had read
// the lost ones still pulls the offset after them.
func TestConsumersReadMessagesThatReuseLostOffsets(t *testing.T) {
	for name, begin := range map[string]func(p *pair, older *vfs.Mem){
		"power loss": func(p *pair, older *vfs.Mem) {
			p.stop(p.master)
			p.startMaster(older)
		},
		"promoted slave": func(p *pair, _ *vfs.Mem) { p.promote() },
	} {
		for _, sent := range []int{2, 5} {
			t.Run(fmt.Sprint(name, sent), func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					p := newPair(t, asyncFlushing)
					send := func(n int) {
						for range n {
							p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
						}
					}
					commit := func(offset int) { // as clients do every five seconds
						p.mustCall(protocol.UpdateConsumerOffset, fmt.Sprint("consumerGroup=G topic=T queueId=0 commitOffset=", offset), "")
					}
					send(2)
					p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
					commit(1)
					p.awaitCaughtUp()
					p.awaitMetadataSync()
					require.NoError(t, p.master.offsets.Save())
					older := p.masterDisk.Clone()
					p.gate.close()
					send(3)

					begin(p, older)
					send(sent)
					commit(5)
					resp := p.call(p.master, protocol.PullMessage, pullFields("T", 5, ""), "")
					next, _ := resp.Field("nextBeginOffset")
					require.Equal(t, []any{protocol.PullOffsetMoved, "1"}, []any{resp.Code, next}, "the consumer returns to its committed offset")
					p.mustCall(protocol.PullMessage, pullFields("T", 1, ""), "")
					commit(4)
					offset, _ := p.master.offsets.Query("G", "T", 0)
					require.EqualValues(t, 4, offset, "commits are accepted again after the reset")
				})
			})
		}
	}
}

func TestPendingMessagesAreDeletedWithTheirTopic(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for _, hasQueue := range []bool{false, true} {
			f := newTimerFixture(t, func(c *Config) { c.TimerRollWindowSlot = 6 })
			send := func(prefix string) {
				f.sent(prefix+"Delayed", "DELAY=1")
				f.sent(prefix+"Scheduled", "TIMER_DELAY_SEC=3")
				f.sent(prefix+"Rolled", "TIMER_DELAY_SEC=9")
			}
			f.w.makeTopic(1)
			if hasQueue {
				f.w.sendTo(0)
			}
			send("old")
			require.Equal(t, protocol.Success, f.w.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
			f.w.makeTopic(1)
			send("new")
			f.restart()
			testkit.Eventually(t, func() bool {
				f.clock.Advance(time.Second)
				waiting, _ := f.b.Waiting()
				return waiting == 0 && len(f.bodies()) >= 3
			}, "all messages are due")
			require.ElementsMatch(t, []string{"newDelayed", "newScheduled", "newRolled"}, f.bodies())
		}
	})
}
