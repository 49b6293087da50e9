// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"slices"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// A killed Broker loses no acknowledged message. Its clients reconnect by themselves and appear in the connection lists
// again.
func TestAKilledServer(t *testing.T) {
	t.Parallel()
	const kills, messages = 2, 300
	c := target.New(t, target.Binary, options(nil))
	topic, group := newTopic(t, c, "NORMAL", 4), newGroup(t, c, nil)
	b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, nil)
	p := newProducer(t, c, mq.WithTopics(topic))
	load := target.StartLoad(4, func(body []byte) error {
		_, err := p.Send(context.Background(), &mq.Message{Topic: topic, Body: body})
		return err
	})
	for range kills {
		before, got := load.Count(), len(b.bodies())
		require.Eventually(t, func() bool { return load.Count() >= before+messages && len(b.bodies()) >= got+messages }, target.WaitTimeout, 10*time.Millisecond)
		require.NoError(t, c.Broker.Kill())
		require.NoError(t, c.Broker.Start())
		require.Eventually(t, func() bool {
			consumers, err := c.Request(protocol.NewRequest(protocol.GetConsumerConnectionList, &protocol.ConsumerConnectionHeader{ConsumerGroup: group}))
			if err != nil || consumers.Code != protocol.Success {
				return false
			}
			producers, err := c.Request(protocol.NewRequest(protocol.GetProducerConnectionList, &protocol.ProducerConnectionHeader{ProducerGroup: topic}))
			return err == nil && producers.Code == protocol.Success
		}, target.WaitTimeout, 100*time.Millisecond, "the connection lists show the clients")
	}
	before := load.Count()
	require.Eventually(t, func() bool { return load.Count() >= before+messages }, target.WaitTimeout, 10*time.Millisecond)
	acked := load.End()
	t.Logf("%d messages acknowledged", len(acked))
	require.Eventually(t, func() bool {
		got := b.bodies()
		slices.Sort(got)
		for body := range acked {
			if _, found := slices.BinarySearch(got, body); !found {
				return false
			}
		}
		return true
	}, 2*target.WaitTimeout, time.Second, "all acknowledged messages are delivered")
}
