// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// withMqproxy returns the cluster behind a new mqproxy.
func withMqproxy(t *testing.T, c *target.Cluster) *target.Cluster {
	front, p, err := c.WithProxy(target.Binary)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Stop()) })
	return front
}

// Two Brokers have a Proxy each, and clients send to either. The Go client subscribes only at the endpoint that it was
// given, and Java's simple consumer receives only from the first Broker.
func TestLiteTopicsOnTwoBrokers(t *testing.T) {
	t.Parallel()
	a := target.New(t, target.Binary, options(liteKeys))
	port, err := target.FreePort()
	require.NoError(t, err)
	keys := maps.Clone(liteKeys)
	keys["grpcServerPort"] = fmt.Sprint(port)
	other, err := a.AddMaster(target.Binary, "broker-b", keys)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, other.Stop()) })
	b := &target.Cluster{Names: a.Names, Broker: other}
	for _, topic := range []string{"go", "java"} {
		for _, c := range []*target.Cluster{a, b} {
			makeTopic(t, c, topic, "LITE", 2)
			makeLiteGroup(t, c, topic, topic, nil)
		}
		require.Eventually(t, func() bool {
			route, err := a.Route(topic)
			return err == nil && len(route.QueueDatas) == 2
		}, target.WaitTimeout, 50*time.Millisecond)
	}
	// Guava's Hashing.consistentHash(name.hashCode(), 4) is 0 or 1 for the first name, and 2 or 3 for the second.
	const onA, onB = "alice", "dave"
	inbox, p := newLiteConsumer(t, a, "go", "go", onA, onB), newProducer(t, a, mq.WithTopics("go"))
	sendLite(t, p, "go", onA, "1", "2", "3")
	inbox.expect(t, onA+" 1 1", onA+" 2 1", onA+" 3 1")
	sendLite(t, p, "go", onB, "1", "2")
	inbox.expect(t, onA+" 1 1", onA+" 2 1", onA+" 3 1", onB+" 1 1", onB+" 2 1")
	require.Equal(t, []int64{3, 2}, []int64{storedOn(t, a, "go"), storedOn(t, b, "go")})

	t.Run("simple consumer of Java", func(t *testing.T) {
		liteInOrder(&session{t: t, driver: startDriver(t, liteJavaDriver, a), cluster: a, topic: "java", group: "java"}, "litesimple", onA, onB)
	})
}

// The client subscribes once and never resends its set, so only the Proxy can restore the subscription.
func TestLiteSubscriptionSurvivesABrokerRestart(t *testing.T) {
	chosen, err := target.Chosen()
	require.NoError(t, err)
	t.Parallel()
	for _, kind := range []target.Kind{target.Binary, target.Java} {
		if kind == target.Java && !slices.Contains(chosen, kind) {
			continue
		}
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			c := withMqproxy(t, target.New(t, kind, target.Options{Broker: liteKeys}))
			topic, group := newLiteTopicAndGroup(t, c, nil)
			r := dial(t, c)
			r.subscribeCompletely(topic, group, "a")
			require.NoError(t, c.Broker.Kill())
			r.failedReceive(topic, group)
			require.NoError(t, c.Broker.Start())
			r.expectLiteDelivery(topic, group, "a")
		})
	}
}

func TestLiteSubscriptionSurvivesAFailover(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{})
	members, err := c.AddElectedWith("elected", 0, liteKeys)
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
	master := &target.Cluster{Names: c.Names, Broker: first}
	makeTopic(t, master, "chat", "LITE", 2)
	makeLiteGroup(t, master, "agents", "chat", nil)
	require.NoError(t, c.WaitRoute("chat"))
	r := dial(t, withMqproxy(t, c))
	r.subscribeCompletely("chat", "agents", "a")
	require.NoError(t, first.Kill())
	r.expectLiteDelivery("chat", "agents", "a")
}

func (r *raw) subscribeCompletely(topic, group string, names ...string) {
	resp, err := r.SyncLiteSubscription(r.ctx(), &v2.SyncLiteSubscriptionRequest{
		Action: v2.LiteSubscriptionAction_COMPLETE_ADD, Topic: resource(topic), Group: resource(group), LiteTopicSet: names,
	})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
}

// failedReceive makes the receive call that a running consumer makes while its Broker is down.
func (r *raw) failedReceive(topic, group string) {
	resp, err := r.received(topic, group, &v2.ReceiveMessageRequest{AutoRenew: true})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_INTERNAL_SERVER_ERROR, resp.GetStatus().Code, resp.GetStatus().Message)
}

// expectLiteDelivery sends to a lite topic as soon as that is possible, and receives the message.
func (r *raw) expectLiteDelivery(topic, group, name string) {
	require.Eventually(r.t, func() bool {
		// An empty partial change keeps the Proxy's copy current, however long the Broker takes to start.
		_, err := r.SyncLiteSubscription(r.ctx(), &v2.SyncLiteSubscriptionRequest{
			Action: v2.LiteSubscriptionAction_PARTIAL_REMOVE, Topic: resource(topic), Group: resource(group),
		})
		return err == nil && r.sendLite(topic, name).Code == v2.Code_OK
	}, target.WaitTimeout, 100*time.Millisecond)
	require.Equal(r.t, name, r.nextLite(topic, group).SystemProperties.GetLiteTopic())
}
