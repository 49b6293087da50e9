// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// mqproxy serves a cluster with one rocketd Broker and one Java Broker.
func TestProxyOfACluster(t *testing.T) {
	t.Parallel()
	target.Require(t, target.Java)
	c := target.New(t, target.Binary, options(nil))
	other, err := c.AddMaster(target.Java, "broker-b", map[string]string{"transactionCheckInterval": "1000", "transactionTimeOut": "1000"})
	require.NoError(t, err)
	t.Cleanup(func() { _ = other.Stop() })
	p, err := c.AddProxy()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Stop()) })

	topic, group := newTopic(t, c, "TRANSACTION", 2), newGroup(t, c, nil)
	java := &target.Cluster{Names: c.Names, Broker: other}
	makeTopic(t, java, topic, "TRANSACTION", 2)
	require.Eventually(t, func() bool {
		route, err := c.Route(topic)
		return err == nil && len(route.QueueDatas) == 2
	}, target.WaitTimeout, 50*time.Millisecond)
	makeGroup(t, java, protocol.NewGroupConfig(group))
	b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, nil)
	producer := newProducer(t, c, mq.WithTopics(topic), mq.WithTransactionChecker(&mq.TransactionChecker{
		Check: func(*mq.MessageView) mq.TransactionResolution { return mq.COMMIT },
	}))
	const messages = 12
	for i := range messages {
		transaction := producer.BeginTransaction()
		_, err := producer.SendWithTransaction(context.Background(), &mq.Message{Topic: topic, Body: fmt.Append(nil, i)}, transaction)
		require.NoError(t, err)
		if i%2 == 0 { // the other transactions are committed by the transaction check
			require.NoError(t, transaction.Commit())
		}
	}
	require.Eventually(t, func() bool {
		// a set, because Java may repeat a transaction check before it has read the response, and then stores the
		// message twice
		got := map[string]bool{}
		for _, body := range b.bodies() {
			got[body] = true
		}
		return len(got) == messages
	}, target.WaitTimeout, 20*time.Millisecond)

	for name, broker := range map[string]*target.Cluster{"rocketd": c, "Java": java} {
		stats, err := broker.Request(protocol.NewRequest(protocol.GetTopicStatsInfo, &protocol.TopicStatsHeader{Topic: topic}))
		require.NoError(t, err)
		require.Contains(t, string(stats.Body), `"maxOffset":`, name)
		require.NotContains(t, string(stats.Body), `"maxOffset":0`, name)
		require.Eventually(t, func() bool { // the Broker lists the client after its next heartbeat at the latest
			resp, err := broker.Request(protocol.NewRequest(protocol.GetConsumerConnectionList, &protocol.ConsumerConnectionHeader{ConsumerGroup: group}))
			return err == nil && strings.Contains(string(resp.Body), `"language":"GO"`)
		}, target.WaitTimeout, 100*time.Millisecond, name)
	}
}

// Every Broker of a replica group serves gRPC on the same port. After a failover, whichever one a client reaches routes
// it to the new master.
func TestClientsFollowTheMaster(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{})
	port, err := target.FreePort()
	require.NoError(t, err)
	members, err := c.AddElected("elected", port)
	t.Cleanup(func() {
		for _, m := range members {
			_ = m.Stop()
		}
	})
	require.NoError(t, err)
	var first *target.Server
	require.Eventually(t, func() bool {
		first = target.MasterOf(members, 2)
		return first != nil
	}, target.WaitTimeout, 100*time.Millisecond)
	topic, group := "followed", "followers"
	makeTopic(t, &target.Cluster{Names: c.Names, Broker: first}, topic, "NORMAL", 2)
	require.NoError(t, c.WaitRoute(topic))

	b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, nil)
	p := newProducer(t, c, mq.WithTopics(topic))
	sent := func(body string) bool {
		_, err := p.Send(context.Background(), &mq.Message{Topic: topic, Body: []byte(body)})
		return err == nil
	}
	require.Eventually(t, func() bool { return sent("before") }, target.WaitTimeout, 100*time.Millisecond)
	b.wait(t, 1)
	require.NoError(t, first.Kill())
	require.Eventually(t, func() bool { return sent("after") }, target.WaitTimeout, 100*time.Millisecond)
	require.Eventually(t, func() bool { return slices.Contains(b.bodies(), "after") }, target.WaitTimeout, 100*time.Millisecond)
}
