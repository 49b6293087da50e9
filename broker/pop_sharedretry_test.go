// SPDX-License-Identifier: Apache-2.0

// pop_sharedretry_test.go: groups whose retry topics have the same name.

package broker

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// sharedRetry is the retry topic of shop on order_paid, of shop_order on paid, and of the push consumers of shop_order_paid.
const sharedRetry = "%RETRY%shop_order_paid"

func newSharedRetryModel(t *testing.T) *popModel {
	m := newPopModel(t, 1, nil)
	for _, topic := range []string{"order_paid", "paid"} {
		m.mustCall(protocol.UpdateAndCreateTopic, newTopicFields(topic, ""), "")
	}
	return m
}

// popAs pops without acknowledging, and returns the bodies.
func (m *popModel) popAs(group, topic, more string) []string {
	m.t.Helper()
	resp := m.call(protocol.PopMessage, popFields(topic, "consumerGroup="+group+" "+more), "")
	require.Contains(m.t, []int32{protocol.Success, protocol.PollingTimeout}, resp.Code, resp.Remark)
	return bodiesOf(m.t, resp.Body)
}

func (m *popModel) peekAs(group, topic string) []string {
	return bodiesOf(m.t, m.call(protocol.PeekMessage, "queueId=-1 maxMsgNums=32 consumerGroup="+group+" topic="+topic, "").Body)
}

// awaitRetries lets the invisible time of popFields, and the first retry delay, end.
func (m *popModel) awaitRetries() {
	m.pass(10 * time.Second)
	m.pass(popLate)
}

func TestAPopDeliversOnlyItsOwnGroupsRetries(t *testing.T) {
	for name, properties := range map[string]string{
		"plain":                  props("TAGS=a"),
		"sent with ORIGIN_GROUP": props("ORIGIN_GROUP=shop_order"),
		"no room for properties": props("UNIQ_KEY=U K=" + strings.Repeat("x", message.MaxPropertiesBytes-80)),
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newSharedRetryModel(t)
				m.mustCall(protocol.SendMessage, sendFields("order_paid", "properties="+properties), "secret")
				require.Equal(t, []string{"secret"}, m.popAs("shop", "order_paid", ""))
				m.awaitRetries()

				require.Empty(t, m.peekAs("shop_order", "paid"))
				notice := m.mustCall(protocol.Notification, "consumerGroup=shop_order topic=paid queueId=-1 pollTime=0 bornTime=0", "")
				hasMsg, _ := notice.Field("hasMsg")
				require.Equal(t, "false", hasMsg)
				require.Empty(t, m.popAs("shop_order_paid", sharedRetry, "order=true"))
				require.Empty(t, m.popAs("shop_order", "paid", ""))
				offset := m.mustCall(protocol.QueryConsumerOffset, "consumerGroup=shop_order queueId=0 topic="+sharedRetry, "")
				require.EqualValues(t, 1, number(t, offset, "offset"), "no lag remains")

				m.mustCall(protocol.SendMessage, sendFields("paid", "properties="+props("ORIGIN_GROUP=shop")), "own")
				require.Equal(t, []string{"own"}, m.popAs("shop_order", "paid", ""))
				require.Equal(t, []string{"secret"}, m.popAs("shop", "order_paid", ""))
				m.awaitRetries()
				require.Equal(t, []string{"own"}, m.popAs("shop_order", "paid", ""))
				require.Equal(t, []string{"secret"}, m.popAs("shop", "order_paid", ""))
				require.Empty(t, discardCounts(m.b.Broker))
			})
		})
	}
}

func TestRetriesThatNameNoFittingGroupReachBothGroups(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newSharedRetryModel(t)
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, ""), "unnamed")
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "producerGroup=CONSOLE properties="+props("ORIGIN_GROUP=sho")), "left over")
		require.Equal(t, []string{"unnamed", "left over"}, m.popAs("shop", "order_paid", ""))
		require.Equal(t, []string{"unnamed", "left over"}, m.popAs("shop_order", "paid", ""))
	})
}

func TestAPopDoesNotDeliverWhatAnotherGroupSentBack(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newSharedRetryModel(t)
		sent := m.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("ORIGIN_GROUP=shop")), "secret")
		id, _ := sent.Field("msgId")
		_, at, err := message.ParseOffsetMsgID(id)
		require.NoError(t, err)
		m.mustCall(protocol.ConsumerSendMsgBack, "group=shop_order_paid delayLevel=1 offset="+decimal(at), "")
		m.awaitRetries()
		pulled := m.mustCall(protocol.PullMessage, pullFields(sharedRetry, 0, "consumerGroup=shop_order_paid"), "")
		require.Equal(t, []string{"secret"}, bodiesOf(t, pulled.Body))
		require.Empty(t, m.popAs("shop", "order_paid", ""))
	})
}

// One read scans 800 messages at most.
func TestManyRetriesOfAnotherGroupDoNotBlockAReader(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newSharedRetryModel(t)
		for range 1000 {
			m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "producerGroup=CONSOLE properties="+props("ORIGIN_GROUP=shop")), "secret")
		}
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "producerGroup=CONSOLE properties="+props("ORIGIN_GROUP=shop_order")), "own")
		require.Equal(t, []string{"own"}, m.peekAs("shop_order", "paid"))
		require.Equal(t, []string{"own"}, m.popAs("shop_order", "paid", "pollTime=30000"))
		require.Empty(t, discardCounts(m.b.Broker))
	})
}

func TestAHoldingGroupIsNotHeldAtARetryOfAnotherGroup(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newSharedRetryModel(t)
		m.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"shop_order","attributes":{"+subscription.hold":"true"}}`)
		require.Empty(t, m.popAs("shop_order", "paid", "expType=TAG exp=A"))
		require.Empty(t, m.popAs("shop_order", "paid", "expType=TAG exp=B"))
		m.pass(time.Second)
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "producerGroup=CONSOLE properties="+props("ORIGIN_GROUP=shop TAGS=B")), "secret")
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "producerGroup=CONSOLE properties="+props("ORIGIN_GROUP=shop_order TAGS=A")), "own")
		require.Equal(t, []string{"own"}, m.popAs("shop_order", "paid", "expType=TAG exp=A"))
		require.Empty(t, discardCounts(m.b.Broker))
	})
}

// pullAs pulls the shared retry topic from its start, and returns the bodies.
func (m *popModel) pullAs(group string) []string {
	return bodiesOf(m.t, m.call(protocol.PullMessage, pullFields(sharedRetry, 0, "consumerGroup="+group), "").Body)
}

func TestAPullDeliversOnlyItsOwnGroupsRetries(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newSharedRetryModel(t)
		for group, topic := range map[string]string{"shop": "order_paid", "shop_order": "paid"} {
			m.mustCall(protocol.SendMessage, sendFields(topic, ""), "secret")
			require.Equal(t, []string{"secret"}, m.popAs(group, topic, ""))
		}
		m.awaitRetries()
		passed := m.call(protocol.PullMessage, pullFields(sharedRetry, 0, "consumerGroup=shop_order_paid sysFlag=5"), "")
		require.Empty(t, bodiesOf(t, passed.Body))
		require.Equal(t, protocol.PullRetryImmediately, passed.Code)
		require.EqualValues(t, 2, number(t, passed, "nextBeginOffset"))
		require.Empty(t, discardCounts(m.b.Broker))

		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "producerGroup=CLIENT_INNER_PRODUCER properties="+props("DELAY=1")), "own")
		var clock sync.WaitGroup
		clock.Go(func() { m.clock.Advance(10 * time.Second) }) // waits until the pull is parked
		woken := m.mustCall(protocol.PullMessage, pullFields(sharedRetry, 2, "consumerGroup=shop_order_paid sysFlag=6"), "")
		clock.Wait()
		require.Equal(t, []string{"own"}, bodiesOf(t, woken.Body))
		require.Equal(t, []string{"secret", "secret", "own"}, m.pullAs("TOOLS_CONSUMER"))
	})
}

func TestWhoGetsASendToASharedRetryTopicThatNamesThePopGroup(t *testing.T) {
	for name, c := range map[string]struct {
		sender, more   string
		pulled, popped int
	}{
		"a consumer's own send":            {"producerGroup=CLIENT_INNER_PRODUCER", "DELAY=1", 1, 0},
		"an application":                   {"producerGroup=P", "", 1, 1},
		"the console":                      {"producerGroup=CONSOLE", "", 0, 1},
		"a forward":                        {"producerGroup=P awaitDisk=true", "", 0, 1},
		"a forward by Java":                {"producerGroup=InnerProducerGroup_b_0", "", 0, 1},
		"a send-back that Java has stored": {"producerGroup=InnerProducerGroup_b_0", "DELAY=1", 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newSharedRetryModel(t)
				m.mustCall(protocol.SendMessage, sendFields(sharedRetry, c.sender+" properties="+props("ORIGIN_GROUP=shop "+c.more)), "retry")
				m.awaitRetries()
				require.Len(t, m.pullAs("shop_order_paid"), c.pulled)
				require.Len(t, m.popAs("shop", "order_paid", ""), c.popped)
			})
		})
	}
}
