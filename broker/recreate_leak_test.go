// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestOffsetsOfMissingQueuesExpire(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTimerFixture(t, func(c *Config) { c.EnableLmq, c.EnableMultiDispatch, c.FileReservedTime = true, true, 1 })
		commit := func(name string) {
			require.Equal(t, protocol.Success, f.w.call(protocol.UpdateConsumerOffset, "consumerGroup=%LMQ%G queueId=0 commitOffset=0 topic="+name, "").Code)
		}
		pass := func(minutes int) {
			for range minutes {
				f.clock.Advance(time.Minute)
			}
		}
		f.sent("m", "INNER_MULTI_DISPATCH=%LMQ%exists")
		for _, name := range []string{"%LMQ%abandoned", "%LMQ%exists", "%LMQ%polled"} {
			commit(name)
		}
		commit("T")
		require.Equal(t, protocol.Success, f.w.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
		pass(55)
		require.NotEmpty(t, f.b.offsets.RenewedGroupsOf("T"))
		require.Len(t, f.b.offsets.TopicsOf("%LMQ%G"), 3)
		commit("%LMQ%polled")
		pass(10)
		require.Empty(t, f.b.offsets.RenewedGroupsOf("T"))
		f.restart()
		require.Equal(t, []string{"%LMQ%exists", "%LMQ%polled"}, f.b.offsets.TopicsOf("%LMQ%G"))
	})
}

func TestPopRecordsOfDeletedNamesCreateNoMetrics(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		b.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"Gone"}`)
		for _, topic := range []string{"Gone", "Kept"} {
			b.must(protocol.SendMessage, sendFields(topic, ""), "m")
			b.must(protocol.PopMessage, popFields(topic, "consumerGroup=Gone invisibleTime=5000"), "")
		}
		b.must(protocol.DeleteSubscriptionGroup, "cleanOffset=true groupName=Gone", "")
		b.must(protocol.DeleteTopicInBroker, "topic=Gone", "")
		time.Sleep(20 * time.Second)
		families, err := b.registry.Gather()
		require.NoError(t, err)
		for _, family := range families {
			require.NotContains(t, family.String(), "Gone")
		}
	})
}
