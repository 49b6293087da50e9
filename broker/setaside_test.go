// SPDX-License-Identifier: Apache-2.0

// setaside_test.go: messages that are set aside for a member with another filter.

package broker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// newAsideBroker returns a Broker with the topic T and the unordered group G.
func newAsideBroker(t *testing.T) *bareBroker {
	b := newBareBroker(t, func(c *Config) { c.EnablePropertyFilter = true })
	runStore(t, b.Broker)
	b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
	return b
}

func (b *bareBroker) pulledRetries(queueID int, offset int64) string {
	return b.pulled(offset, "topic=%RETRY%G queueId="+fmt.Sprint(queueID))
}

// storedIn returns the messages of a queue.
func storedIn(t *testing.T, b *Broker, topic string, queueID int32) (all []*message.Message) {
	first, end, _ := b.store.QueueRange(topic, queueID)
	for offset := first; offset < end; offset++ {
		phyOffset, _, _, _ := b.store.TagsCodeAt(topic, queueID, offset)
		m, err := b.store.Message(phyOffset)
		require.NoError(t, err)
		all = append(all, m)
	}
	return all
}

func TestAPushConsumerSetsAMessageAsideForAnotherMember(t *testing.T) {
	for _, c := range [][2]string{{"A", "B||A"}, {"TAGS='A'", "TAGS IN ('A','B')"}} {
		t.Run(c[0], func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				b := newAsideBroker(t)
				old, canary := b.on(1).subscribe(c[0], 1), b.on(2).subscribe(c[1], 2)
				b.sendTags("A C B A C B")
				for range 2 { // as after a timeout
					require.Equal(t, "0 6 [A A]", old.pulled(0))
					require.Equal(t, b.store.Marks().Appended, b.store.Marks().Flushed, "the copies are durable before the client has the offset")
				}
				copies := storedIn(t, b.Broker, "%RETRY%G", 1)
				require.Len(t, copies, 2)
				origin, _ := copies[0].Property(message.PropRetryTopic)
				require.Equal(t, []any{"T", "B", int32(0)}, []any{origin, copies[0].Tags(), copies[0].ReconsumeTimes})
				require.Equal(t, diagnostics.Balance{Stored: 6, Inflight: 2, Filtered: 2, SetAside: 2}, balanceOfT(t, b.call))

				b.mustSend("%RETRY%G", "properties="+props("TAGS=B RETRY_TOPIC=T"), "retryB")
				b.mustSend("%RETRY%G", "properties="+props("TAGS=A RETRY_TOPIC=T"), "retryA")
				require.Equal(t, "0 2 [retryA]", old.pulledRetries(0, 0), "the copies delay no retry")
				for range 3 {
					require.Equal(t, "19 0 []", old.pulledRetries(1, 0))
					b.advance(time.Second)
				}
				require.Equal(t, "19 0 []", b.on(3).pulledRetries(1, 0), "this consumer has sent no heartbeat")
				old.pulledRetries(1, 0)
				require.Equal(t, []diagnostics.Held{{Group: "G", Topic: "%RETRY%G", QueueID: 1, ForMs: 3000, SetAside: true,
					Awaits: diagnostics.Subscriber{Client: "client2", Expression: c[1]}}}, b.subscriptionReport().Held)
				require.Equal(t, "0 3 [B B retryB]", canary.pulledRetries(1, 0))
				report := b.subscriptionReport()
				require.Empty(t, report.Discards)
				require.Empty(t, report.Failures)
			})
		})
	}
}

// Apache RocketMQ reads this expression as TAGS='B', so its consumer has been getting those messages.
const incompleteExpression = "TAGS='B'x"

func TestMessagesWaitForAPushConsumerWhoseExpressionIsRejected(t *testing.T) {
	b := newAsideBroker(t)
	other, rejected := b.on(1).subscribe("A", 1), b.on(2).subscribe(incompleteExpression, 2)
	b.sendTags("B C A")
	require.Equal(t, "27  []", rejected.pulled(0))
	require.Equal(t, "0 3 [A]", other.pulled(0))
	require.Len(t, storedIn(t, b.Broker, "%RETRY%G", 1), 1)
	require.Equal(t, "19 0 []", rejected.pulledRetries(1, 0))
	require.Equal(t, "0 1 [B]", rejected.subscribe("TAGS='B'", 3).pulledRetries(1, 0))
}

func TestMessagesWaitForAPopConsumerWhoseExpressionIsRejected(t *testing.T) {
	for name, code := range map[string]int32{"pop": protocol.PopMessage, "notification": protocol.Notification} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, 1, nil)
				require.Empty(t, m.popAs("G", "T", "expType=TAG exp=A"))
				resp := m.call(code, popFields("T", "expType=SQL92 exp="+incompleteExpression), "")
				require.Equal(t, protocol.SubscriptionParseFailed, resp.Code)
				for _, tag := range []string{"B", "C", "A"} {
					m.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("TAGS="+tag)), tag)
				}
				require.Equal(t, []string{"A"}, m.popAs("G", "T", "expType=TAG exp=A"))
				require.Equal(t, []string{"B"}, m.popAs("G", "T", "expType=SQL92 exp=TAGS='B'"))
			})
		})
	}
}

func TestAMessageThatWasSetAsideInVainBecomesADeadLetter(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		b := newAsideBroker(t)
		old, canary := b.on(1).subscribe("A", 1), b.on(2).subscribe("A||B", 2)
		canary.leave()
		b.sendTags("B A")
		require.Equal(t, "0 2 [A]", old.pulled(0))
		b.advance(holdGrace - time.Second)
		require.Equal(t, "19 0 []", old.pulledRetries(1, 0), "the canary may be restarting")
		b.advance(2 * time.Hour) // the Broker has forgotten its filter
		old.subscribe("A", 1)
		b.clients.Scan()
		for range 2 {
			require.Equal(t, "20 1 []", old.pulledRetries(1, 0))
		}
		dead := storedIn(t, b.Broker, "%DLQ%G", 0)
		require.Len(t, dead, 1)
		origin, _ := dead[0].Property(message.PropRetryTopic)
		require.Equal(t, []string{"T", "B"}, []string{origin, string(dead[0].Body)})
		require.Empty(t, discardCounts(b.Broker))
	})
}

func TestConsumersThatCannotGetACopyWait(t *testing.T) {
	for name, change := range map[string]func(old *bareBroker){
		"a lite pull consumer": func(old *bareBroker) {
			old.subscribe("A", 1, func(h *protocol.Heartbeat) { h.ConsumerDataSet[0].ConsumeType = protocol.ConsumeActively })
		},
		"an orderly consumer": func(old *bareBroker) {
			old.clients.Locks.TryLockBatch("G", "client1", []protocol.MessageQueue{{Topic: "T"}})
		},
		"a group without retries": func(old *bareBroker) {
			old.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","retryQueueNums":0}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newAsideBroker(t)
			old := b.on(1).subscribe("A", 1)
			b.on(2).subscribe("A||B", 2)
			change(old)
			b.sendTags("A B A")
			require.Equal(t, "0 1 [A]", old.pulled(0, "sysFlag=2"))
		})
	}
}

func TestAReadEndsAfterManyCopies(t *testing.T) {
	b := newAsideBroker(t)
	old := b.on(1).subscribe("A", 1)
	b.on(2).subscribe("B", 2)
	b.sendTags(strings.Repeat("B ", 300) + "A")
	require.Equal(t, "20 256 []", old.pulled(0))
	require.Equal(t, "0 301 [A]", old.pulled(256))
	require.Len(t, storedIn(t, b.Broker, "%RETRY%G", 1), 300)
}

func TestAGroupWithOneFilterNeedsNoGuard(t *testing.T) {
	b := newAsideBroker(t)
	b.on(1).subscribe("A||B", 1).on(2).subscribe("A||B", 1)
	requested := &protocol.SubscriptionData{SubString: "A||B"}
	require.Zero(t, testing.AllocsPerRun(10, func() {
		if b.subscriptions.Guard("G", "T", 1, true, nil) != nil || b.subscriptions.Guard("G", "T", 2, true, requested) != nil {
			t.Error("the read is guarded")
		}
	}))
}

func TestPopsSetAMessageAsideForAnotherMember(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		pop := func(tags string) []string { return m.popAs("G", "T", "invisibleTime=86400000 expType=TAG exp="+tags) }
		send := func(tags string) {
			for tag := range strings.FieldsSeq(tags) {
				m.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("TAGS="+tag)), tag)
			}
		}
		for _, tags := range []string{"A", "B", "C"} {
			require.Empty(t, pop(tags))
		}
		send("C B A D C B A") // the member for C has crashed
		require.Equal(t, []string{"A", "A"}, pop("A"))
		require.Equal(t, []string{"B", "B"}, pop("B"))
		require.Equal(t, diagnostics.Balance{Stored: 7, Inflight: 2, Filtered: 1, SetAside: 4}, balanceOfT(t, m.call))
		waiting := func() (n int) {
			for id := range int32(8) {
				for _, stored := range storedIn(t, m.b.Broker, "%RETRY%G_T", id) {
					require.Zero(t, stored.ReconsumeTimes)
					n++
				}
			}
			return n
		}
		for range 5 {
			m.pass(10 * time.Second)
			require.Empty(t, append(pop("A"), pop("B")...))
		}
		require.Equal(t, 4, waiting(), "no message is copied twice")
		require.Empty(t, storedIn(t, m.b.Broker, "%DLQ%G", 0))

		m.pass(2 * time.Hour)
		require.Empty(t, pop("A"))
		dead := storedIn(t, m.b.Broker, "%DLQ%G", 0)
		require.Len(t, dead, 2)
		require.Equal(t, "C", dead[0].Tags())
		require.Empty(t, discardCounts(m.b.Broker))
		require.Empty(t, m.b.accounting.Diagnosis.Report().Failures)
	})
}

// The heartbeats of NewLife.RocketMQ and of the C++ pull consumer have *, whatever they pull with.
func TestPullConsumersThatDeclareAPlaceholderDoNotHoldEachOther(t *testing.T) {
	for consumeType, want := range map[string]string{protocol.ConsumeActively: "0 3 [A A]", protocol.ConsumePassively: "0 1 [A]"} {
		b := newHoldingBroker(t, true)
		for _, peer := range []uint64{1, 2} {
			b.on(peer).subscribe("*", 1, func(h *protocol.Heartbeat) { h.ConsumerDataSet[0].ConsumeType = consumeType })
		}
		b.sendTags("A B A")
		require.Equal(t, want, b.on(1).pulled(0, "sysFlag=6 subscription=A"), consumeType)
	}
}

func TestAParkedPopSkipsNothingThatItsMemberHasSubscribedToSince(t *testing.T) {
	withFilterFixture(t, func(t *testing.T, f *filterFixture) {
		member := dial(t, f.b, "10911")
		brokerCall(member.call).must(t, protocol.HeartBeat, "", filterBeat("A"))
		member.send(protocol.PopMessage, popFields("T", "pollTime=5000 expType=TAG exp=A"), "")
		time.Sleep(time.Second)
		brokerCall(member.call).must(t, protocol.HeartBeat, "", filterBeat("A||B"))
		f.call.sendTags(t, "B A")
		time.Sleep(time.Second)
		require.Equal(t, []string{"B"}, bodiesOf(t, f.call(protocol.PopMessage, popFields("T", "expType=TAG exp=A||B"), "").Body))
	})
}

func TestANotificationWithoutAnExpressionIsNoFilter(t *testing.T) {
	withFilterFixture(t, func(t *testing.T, f *filterFixture) {
		f.call(protocol.PopMessage, popFields("T", "expType=TAG exp=A"), "")
		f.call.must(t, protocol.Notification, "consumerGroup=G topic=T queueId=-1 pollTime=0 bornTime=0", "")
		require.Equal(t, []string{"A"}, f.call.filters(t))
	})
}

func TestACopyIsOnTheSynchronousSlaveBeforeTheReaderMovesOn(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) { c.BrokerRole = store.SyncMaster })
		p.awaitMetadataSync()
		call := brokerCall(func(code int32, fields, body string) *protocol.Command { return p.call(p.master, code, fields, body) })
		pop := func(tag string) *protocol.Command {
			return call(protocol.PopMessage, popFields("T", "expType=TAG exp="+tag), "")
		}
		call.must(t, protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
		call.must(t, protocol.HeartBeat, "", filterBeat("A"))
		_, err := p.master.Handle(t.Context(), &fakePeer{id: 2}, remotingtest.Request(protocol.HeartBeat, "", filterBeat("B")))
		require.NoError(t, err)
		call.sendTags(t, "B")
		pop("A") // adds the set-aside queue
		call.sendTags(t, "B")

		p.gate.close()
		responded := make(chan struct{})
		go func() {
			defer close(responded)
			_, _ = p.master.Handle(t.Context(), &fakePeer{id: 1}, remotingtest.Request(protocol.PopMessage, popFields("T", "expType=TAG exp=A"), ""))
		}()
		synctest.Wait()
		offset, _ := p.master.offsets.Query("G", "T", 0)
		p.gate.open()
		<-responded
		require.EqualValues(t, 1, offset, "the slave lacks the second copy")
		require.Len(t, storedIn(t, p.slave.Broker, "%RETRY%G_T", 1), 2)
	})
}
