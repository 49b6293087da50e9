// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestADeletionKeepsTheRetriesOfAnotherGroup(t *testing.T) {
	deleteGroup := func(m *popModel, group string) {
		m.mustCall(protocol.DeleteSubscriptionGroup, "cleanOffset=true groupName="+group, "")
	}
	for name, deletion := range map[string]func(m *popModel){
		"a group that pops": func(m *popModel) { deleteGroup(m, "shop") },
		"its topic":         func(m *popModel) { m.mustCall(protocol.DeleteTopicInBroker, "topic=order_paid", "") },
		"a push group, as deleteSubGroup deletes it": func(m *popModel) {
			deleteGroup(m, "shop_order_paid")
			require.Equal(m.t, protocol.IllegalOperation, m.call(protocol.DeleteTopicInBroker, "topic="+sharedRetry, "").Code)
			require.Equal(m.t, protocol.IllegalOperation, m.call(protocol.DeleteTopicInBrokerList, "", `{"topicList":["`+sharedRetry+`"]}`).Code)
			deleteGroup(m, "shop")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newSharedRetryModel(t)
				for group, topic := range map[string]string{"shop": "order_paid", "shop_order": "paid"} {
					m.mustCall(protocol.SendMessage, sendFields(topic, ""), topic)
					require.Equal(t, []string{topic}, m.popAs(group, topic, ""))
				}
				m.awaitRetries()
				deletion(m)
				require.Equal(t, []string{"paid"}, m.popAs("shop_order", "paid", ""))

				deleteGroup(m, "shop_order")
				_, exists := m.b.topics.Get(sharedRetry)
				require.False(t, exists, "the topic is deleted with its last group")
			})
		})
	}
}

func TestAPushGroupDoesNotKeepTheRetryTopicOfAnother(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newSharedRetryModel(t)
		m.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"shop"}`)
		m.mustCall(protocol.UpdateAndCreateTopic, newTopicFields(sharedRetry, ""), "")
		m.b.offsets.Commit("shop", "order_paid", 0, 0)
		m.b.offsets.Commit("shop", "%RETRY%shop", 0, 0)
		m.mustCall(protocol.DeleteTopicInBroker, "topic="+sharedRetry, "")
	})
}
