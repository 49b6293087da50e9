// SPDX-License-Identifier: Apache-2.0

// pop_sharedretry_test.go: groups whose retry topics have the same name.

package broker

import (
	"strings"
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
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "properties="+props("ORIGIN_GROUP=sho")), "left over")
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
			m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "properties="+props("ORIGIN_GROUP=shop")), "secret")
		}
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "properties="+props("ORIGIN_GROUP=shop_order")), "own")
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
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "properties="+props("ORIGIN_GROUP=shop TAGS=B")), "secret")
		m.mustCall(protocol.SendMessage, sendFields(sharedRetry, "properties="+props("ORIGIN_GROUP=shop_order TAGS=A")), "own")
		require.Equal(t, []string{"own"}, m.popAs("shop_order", "paid", "expType=TAG exp=A"))
		require.Empty(t, discardCounts(m.b.Broker))
	})
}
