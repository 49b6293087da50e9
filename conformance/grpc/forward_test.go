// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"fmt"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// twoOnOneHost starts two Brokers with different gRPC ports and a topic on both. Clients connect to the first.
func twoOnOneHost(t *testing.T, kind string) (a, b *target.Cluster, topic string) {
	a = target.New(t, target.Binary, options(nil))
	port, err := target.FreePort()
	require.NoError(t, err)
	other, err := a.AddMaster(target.Binary, "broker-b", map[string]string{"grpcServerPort": fmt.Sprint(port)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, other.Stop()) })
	b, topic = &target.Cluster{Names: a.Names, Broker: other}, newTopic(t, a, kind, 2)
	makeTopic(t, b, topic, kind, 2)
	require.Eventually(t, func() bool {
		route, err := a.Route(topic)
		return err == nil && len(route.QueueDatas) == 2
	}, target.WaitTimeout, 50*time.Millisecond)
	return a, b, topic
}

// callNameServer sends a request to the NameServer and requires success.
func callNameServer(t *testing.T, c *target.Cluster, req *protocol.Command) {
	response, err := (&target.Cluster{Broker: c.Names}).Request(req)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, response.Code, response.Remark)
}

func wipeWritePerm(t *testing.T, c *target.Cluster, broker string) {
	callNameServer(t, c, protocol.NewRequest(protocol.WipeWritePermOfBroker, &protocol.WipeWritePermHeader{BrokerName: broker}))
}

// storedOn returns how many messages of a topic with two queues a Broker has.
func storedOn(t *testing.T, c *target.Cluster, topic string) (sum int64) {
	for queue := range int32(2) {
		_, end, err := c.Range(topic, queue)
		require.NoError(t, err)
		sum += end
	}
	return sum
}

// A Broker without write permission stores no messages, even though the Go client ignores the permissions in a topic
// route.
func TestADrainedBrokerStoresNoMessages(t *testing.T) {
	t.Parallel()
	for name, drain := range map[string]func(t *testing.T, c *target.Cluster){
		"wipeWritePerm": func(t *testing.T, c *target.Cluster) { wipeWritePerm(t, c, "broker-a") },
		"brokerPermission": func(t *testing.T, c *target.Cluster) {
			req := protocol.NewRequest[protocol.Empty](protocol.UpdateBrokerConfig, nil)
			req.Body = []byte("brokerPermission=4\n")
			response, err := c.Request(req)
			require.NoError(t, err)
			require.Equal(t, protocol.Success, response.Code, response.Remark)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, topic := twoOnOneHost(t, "NORMAL")
			consumer := newPushConsumer(t, a, newGroup(t, a, nil), topic, mq.SUB_ALL, nil)
			p := newProducer(t, a, mq.WithTopics(topic))
			send(t, p, topic, "before", nil)
			require.EqualValues(t, 1, storedOn(t, a, topic))

			drain(t, a)
			sent := 1
			await(t, "a message on broker-b", func() bool {
				send(t, p, topic, "meanwhile", nil)
				sent++
				return storedOn(t, b, topic) > 0
			})
			before := storedOn(t, a, topic)
			for range 8 {
				send(t, p, topic, "after", nil)
				sent++
			}
			require.Equal(t, before, storedOn(t, a, topic))
			consumer.wait(t, sent) // including broker-b's messages, although the topic route points to broker-a's port

			r := dial(t, a)
			await(t, "read-only queues", func() bool {
				route, err := r.QueryRoute(r.ctx(), &v2.QueryRouteRequest{Topic: resource(topic)})
				require.NoError(t, err)
				require.Len(t, route.MessageQueues, 4)
				return route.MessageQueues[0].Permission == v2.Permission_READ && route.MessageQueues[3].Permission == v2.Permission_READ_WRITE
			})

			wipeWritePerm(t, a, "broker-b")
			await(t, "a rejected send", func() bool {
				_, err := p.Send(context.Background(), &mq.Message{Topic: topic, Body: []byte("nowhere")})
				if err != nil {
					require.ErrorContains(t, err, "no writable queue")
				}
				return err != nil
			})
			require.Equal(t, before, storedOn(t, a, topic))
		})
	}
}

func TestATransactionThroughADrainedBroker(t *testing.T) {
	t.Parallel()
	a, b, topic := twoOnOneHost(t, "TRANSACTION")
	wipeWritePerm(t, a, "broker-a")
	p := newProducer(t, a, mq.WithTopics(topic), mq.WithTransactionChecker(&mq.TransactionChecker{
		Check: func(*mq.MessageView) mq.TransactionResolution { return mq.UNKNOWN },
	}))
	await(t, "a committed message on broker-b", func() bool {
		transaction := p.BeginTransaction()
		_, err := p.SendWithTransaction(context.Background(), &mq.Message{Topic: topic, Body: []byte("a book")}, transaction)
		require.NoError(t, err)
		require.NoError(t, transaction.Commit())
		return storedOn(t, b, topic) > 0
	})
}

// await polls on the test's goroutine, so that the condition may fail the test.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(target.WaitTimeout); !holds(); <-time.After(200 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}
