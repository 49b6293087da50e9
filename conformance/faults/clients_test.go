// SPDX-License-Identifier: Apache-2.0

// clients_test.go: the topics, groups and official Go clients (remoting and gRPC) of one case.

package faults_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
)

// scene is one case in a cluster that it may share with others.
type scene struct {
	*cluster
	t            *testing.T
	topic, group string
	warns        string // the kind of warning that a healthy workload may raise
}

var ids atomic.Int64

func uniqueName(prefix string) string { return fmt.Sprint(prefix, "-", ids.Add(1), "x") }

// run runs an mqadmin command that must succeed. TOPIC, GROUP and MASTER stand for those of the scene.
func (s *scene) run(line string) string {
	s.t.Helper()
	out, errs, code := s.mqadmin(strings.Fields(strings.NewReplacer("TOPIC", s.topic, "GROUP", s.group, "MASTER", s.master).Replace(line))...)
	require.Zero(s.t, code, "%s: %s%s", line, out, errs)
	return out
}

// create creates the topic with one queue, unless the options say otherwise, and the group with its retry topic.
func (s *scene) create(topicOptions, groupOptions string) {
	if !strings.Contains(topicOptions, "-w") {
		topicOptions += " -r 1 -w 1"
	}
	if !strings.Contains(topicOptions, "-a") {
		topicOptions += " -a +message.type=NORMAL"
	}
	s.run("updateTopic -b MASTER -t TOPIC " + topicOptions)
	s.run("updateTopic -b MASTER -r 1 -w 1 -t " + message.RetryTopic(s.group))
	s.run("updateSubGroup -b MASTER -g GROUP " + groupOptions)
	a := s.admin(s.t)
	await(s.t, "the topic routes", func() bool {
		_, topic := a.Route(s.topic)
		_, retry := a.Route(message.RetryTopic(s.group))
		return topic == nil && retry == nil
	})
}

// commit gives the group an offset, as if it had consumed earlier.
func (s *scene) commit(offset int64) {
	require.NoError(s.t, s.admin(s.t).Commit(s.master, s.group, s.topic, 0, offset))
}

// repeat calls step in the background, with a pause after each call, until the case ends.
func (s *scene) repeat(pause time.Duration, step func(ctx context.Context)) {
	ctx, done := s.t.Context(), make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			step(ctx)
			sleep(ctx, pause)
		}
	}()
	s.t.Cleanup(func() { <-done })
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func (s *scene) producerOptions() []producer.Option {
	return []producer.Option{
		producer.WithNameServer(s.names), producer.WithGroupName(uniqueName("producers")), producer.WithInstanceName(uniqueName("producer")),
		producer.WithRetry(0), producer.WithSendMsgTimeout(20 * time.Second),
	}
}

func (s *scene) producer(options ...producer.Option) rocketmq.Producer {
	p, err := rocketmq.NewProducer(append(s.producerOptions(), options...)...)
	require.NoError(s.t, err)
	require.NoError(s.t, p.Start())
	s.t.Cleanup(func() { _ = p.Shutdown() })
	return p
}

func (s *scene) message() *primitive.Message {
	return primitive.NewMessage(s.topic, []byte("an order")).WithTag("paid")
}

// send sends messages that must be accepted.
func (s *scene) send(count int) {
	p := s.producer()
	for range count {
		_, err := p.SendSync(s.t.Context(), s.message())
		require.NoError(s.t, err)
	}
}

// keepSending sends five messages a second, whether or not they are accepted.
func (s *scene) keepSending(p rocketmq.Producer) {
	s.repeat(200*time.Millisecond, func(ctx context.Context) { _, _ = p.SendSync(ctx, s.message()) })
}

// listener reports whether it has consumed a message successfully.
type listener func(m *primitive.MessageExt) bool

func succeed(*primitive.MessageExt) bool { return true }

// hang is a listener that works on its message until the case ends. It reports when it has begun.
func (s *scene) hang() (l listener, working func() bool) {
	var begun atomic.Bool
	return func(*primitive.MessageExt) bool {
		begun.Store(true)
		<-s.t.Context().Done()
		return true
	}, begun.Load
}

// slow is a listener that takes some time for each message.
func (s *scene) slow(d time.Duration) listener {
	return func(*primitive.MessageExt) bool { sleep(s.t.Context(), d); return true }
}

var everything = consumer.MessageSelector{}

func tags(expression string) consumer.MessageSelector {
	return consumer.MessageSelector{Type: consumer.TAG, Expression: expression}
}

func (s *scene) pushConsumer(selector consumer.MessageSelector, l listener, options ...consumer.Option) rocketmq.PushConsumer {
	c, err := rocketmq.NewPushConsumer(append([]consumer.Option{
		consumer.WithNameServer(s.names), consumer.WithGroupName(s.group), consumer.WithInstance(uniqueName("consumer")),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset), consumer.WithConsumeTimeout(time.Hour),
	}, options...)...)
	require.NoError(s.t, err)
	require.NoError(s.t, c.Subscribe(s.topic, selector, func(_ context.Context, batch ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		if l(batch[0]) {
			return consumer.ConsumeSuccess, nil
		}
		return consumer.ConsumeRetryLater, nil
	}))
	require.NoError(s.t, c.Start())
	s.t.Cleanup(func() { _ = c.Shutdown() })
	return c
}

func (s *scene) awaitConsumer() {
	a := s.admin(s.t)
	await(s.t, "the consumer's connection", func() bool { _, err := a.ConsumersAt(s.master, s.group); return err == nil })
}

// simpleConsumer receives by gRPC in the background, and acknowledges the messages for which handle returns true.
func (s *scene) simpleConsumer(batch int32, invisible time.Duration, handle func(ctx context.Context) bool) {
	c, err := mq.NewSimpleConsumer(&mq.Config{Endpoint: s.grpc, ConsumerGroup: s.group, Credentials: &credentials.SessionCredentials{}},
		mq.WithSimpleAwaitDuration(5*time.Second), mq.WithSimpleSubscriptionExpressions(map[string]*mq.FilterExpression{s.topic: mq.SUB_ALL}))
	require.NoError(s.t, err)
	require.NoError(s.t, c.Start())
	s.t.Cleanup(func() { _ = c.GracefulStop() })
	s.repeat(50*time.Millisecond, func(ctx context.Context) {
		received, _ := c.Receive(ctx, batch, invisible) // the client reports an empty poll as an error
		for _, m := range received {
			if handle(ctx) {
				_ = c.Ack(ctx, m)
			}
		}
	})
}

func acknowledge(context.Context) bool { return true }
func ignore(context.Context) bool      { return false }

// transactions is a transaction listener that always returns one state.
type transactions primitive.LocalTransactionState

func (state transactions) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.LocalTransactionState(state)
}

func (state transactions) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.LocalTransactionState(state)
}

// earlyCommit is a transaction listener whose check commits while the local transaction runs, which then rolls back.
type earlyCommit struct {
	checked     <-chan struct{}
	markChecked func()
}

func (l earlyCommit) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	<-l.checked
	return primitive.RollbackMessageState
}

func (l earlyCommit) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	l.markChecked()
	return primitive.CommitMessageState
}

func (s *scene) transactionProducer(state primitive.LocalTransactionState) rocketmq.TransactionProducer {
	return s.producerWith(transactions(state))
}

func (s *scene) producerWith(l primitive.TransactionListener) rocketmq.TransactionProducer {
	p, err := rocketmq.NewTransactionProducer(l, s.producerOptions()...)
	require.NoError(s.t, err)
	require.NoError(s.t, p.Start())
	s.t.Cleanup(func() { _ = p.Shutdown() })
	return p
}
