// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/require"

	"rocketd/rmqtest"
	"rocketd/rmqtest/grpctest"
	"rocketd/tools/adminclient"
)

// In one minute, producers send 120 messages. A simple consumer receives them all, and acknowledges 90.
func TestRatesMatchAKnownLoad(t *testing.T) {
	t.Parallel()
	stopped := time.Now()
	s := inProcess(t, rmqtest.StoppedClock())
	s.stopped = stopped
	s.topic("orders", 1, "billing")
	consumer, err := mq.NewSimpleConsumer(&mq.Config{Endpoint: grpctest.Serve(t, s.servers), ConsumerGroup: "billing", Credentials: &credentials.SessionCredentials{}},
		mq.WithSimpleAwaitDuration(5*time.Second), mq.WithSimpleSubscriptionExpressions(map[string]*mq.FilterExpression{"orders": mq.SUB_ALL}))
	require.NoError(t, err)
	require.NoError(t, consumer.Start())
	t.Cleanup(func() { consumer.GracefulStop() })
	s.sample(time.Minute)
	adminclient.Each(make([]int, 120), func(n, _ int) { s.order("orders", 0, n) })
	for received := 0; received < 120; {
		messages, err := consumer.Receive(t.Context(), 30, 90*time.Second)
		require.NoError(t, err)
		for _, m := range messages {
			if received++; received <= 90 {
				require.NoError(t, consumer.Ack(t.Context(), m))
			}
		}
	}
	s.sample(time.Minute)
	s.await("", `Messages in/s 2.0 Delivered/s 2.0 Consumed/s 1.5 Total lag 30 `, `billing orders 30 30 in flight 60 s 2.0 1.5 0 1 gRPC simple`)
	s.await("topic?name=orders", `In/s 2.0 `)
	s.await("group?name=billing", `Lag 30 In flight 30 Oldest 60 s Delivered/s 2.0 Consumed/s 1.5 Failed/s 0 Consumers 1 gRPC simple`)

	s.sample(time.Minute) // the invisible time expires; the retries may be counted in either minute
	s.sample(10 * time.Second)
	s.await("groups", `billing orders 30 (\S+ in flight )?2 min 0 0 0.[45] 100 % `)
	s.await("", `Messages in/s 0 `)
}

func TestTitleSaysThatTheDiagnosisIsNotComplete(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing", "stock")
	s.order("orders", 0, 1)
	s.advance(2 * time.Minute)
	s.join("stock", "10.0.0.8@977", "orders", "*")
	s.await("", `^1 critical problem so far; still checking…`)
	s.advance(65 * time.Second)
	s.await("", `^2 critical problems Checked`)
}
