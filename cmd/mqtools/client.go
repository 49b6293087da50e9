// SPDX-License-Identifier: Apache-2.0

// client.go: producer and consumer helpers that the example programs share.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

const (
	sendTimeout     = 20 * time.Second
	consumerThreads = 20 // size of the Java consumer's thread pool; the output shows thread numbers
)

type (
	listener = func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error)
	sender   = func(context.Context, ...*primitive.Message) (*primitive.SendResult, error)
	starter  interface{ Start() error }
)

func newMessage(topic, tag, key, body string) *primitive.Message {
	m := primitive.NewMessage(topic, []byte(body))
	if tag != "" {
		m.WithTag(tag)
	}
	if key != "" {
		m.WithKeys([]string{key})
	}
	m.WithProperty(primitive.PropertyWaitStoreMsgOk, "true")
	return m
}

// startProducer returns a started producer, which the caller must shut down.
func startProducer(servers primitive.NamesrvAddr, group string, options ...producer.Option) (rocketmq.Producer, error) {
	return startCreated(rocketmq.NewProducer(producerOptions(servers, group, options...)...))
}

func producerOptions(servers primitive.NamesrvAddr, group string, options ...producer.Option) []producer.Option {
	return append([]producer.Option{producer.WithNameServer(servers), producer.WithGroupName(group),
		producer.WithSendMsgTimeout(sendTimeout), producer.WithRetry(2), producer.WithCredentials(credentials)}, options...)
}

// startCreated starts the producer that a constructor returned, unless the constructor failed.
func startCreated[P starter](p P, err error) (none P, _ error) {
	if err != nil {
		return none, fmt.Errorf("The producer cannot be created: %w", err)
	}
	if err := p.Start(); err != nil {
		return none, fmt.Errorf("The producer cannot start: %w", err)
	}
	return p, nil
}

// sendAll sends count messages one by one and prints each result. After a failed send it prints the error.
func sendAll(p rocketmq.Producer, count int, message func(i int) *primitive.Message) error {
	return sendEach(p.SendSync, count, message, func(result *primitive.SendResult) { fmt.Println(formatSendResult(result)) })
}

func sendEach(send sender, count int, message func(i int) *primitive.Message, show func(*primitive.SendResult)) error {
	failed := 0
	for i := range count {
		result, err := send(context.Background(), message(i))
		if err != nil {
			failed++
			fmt.Fprintf(os.Stderr, "Message %d was not sent: %v\n", i, err)
			continue
		}
		show(result)
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d messages were not sent.", failed, count)
	}
	return nil
}

// produce runs a producer example: it starts a producer, sends count messages and shuts down.
func produce(servers primitive.NamesrvAddr, group string, count int, message func(i int) *primitive.Message, options ...producer.Option) error {
	p, err := startProducer(servers, group, options...)
	if err != nil {
		return err
	}
	return errors.Join(sendAll(p, count, message), p.Shutdown())
}

// consume runs a push consumer example until it is interrupted. started, if not empty, is the line to print at start.
func consume(servers primitive.NamesrvAddr, group, topic string, selector consumer.MessageSelector, started string, listen listener, options ...consumer.Option) error {
	ctx, stop := interruptContext()
	defer stop()
	c, err := startPushConsumer(ctx, servers, group, topic, selector, listen, options...)
	if err != nil || c == nil {
		return err
	}
	if started != "" {
		fmt.Println(started)
	}
	<-ctx.Done()
	return c.Shutdown()
}

// interruptContext returns a context that SIGINT or SIGTERM cancels.
func interruptContext() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}

// startPushConsumer starts a push consumer. It returns nil if it is interrupted before the topic exists.
func startPushConsumer(ctx context.Context, servers primitive.NamesrvAddr, group, topic string, selector consumer.MessageSelector, listen listener, options ...consumer.Option) (rocketmq.PushConsumer, error) {
	options = append([]consumer.Option{consumer.WithNameServer(servers), consumer.WithGroupName(group),
		consumer.WithConsumeGoroutineNums(consumerThreads), consumer.WithCredentials(credentials)}, options...)
	return waitForTopic(ctx, servers, topic, func() (rocketmq.PushConsumer, error) {
		c, err := rocketmq.NewPushConsumer(options...)
		if err != nil {
			return nil, err
		}
		return c, c.Subscribe(topic, selector, listen)
	})
}

// waitForTopic starts a consumer once its topic has a route, because the Go client's Start fails without one.
func waitForTopic[C starter](ctx context.Context, servers primitive.NamesrvAddr, topic string, build func() (C, error)) (none C, _ error) {
	for warned := false; ; {
		c, err := build()
		if err != nil {
			return none, fmt.Errorf("The consumer cannot be created: %w", err)
		}
		err = c.Start()
		if err == nil {
			return c, nil
		}
		if !strings.Contains(err.Error(), "route info not found") {
			return none, fmt.Errorf("The consumer cannot start: %w", err)
		}
		if !warned {
			warned = true
			fmt.Fprintf(os.Stderr, "The topic %s has no route at %s yet: waiting for it.\n", topic, strings.Join(servers, ";"))
		}
		select {
		case <-ctx.Done():
			return none, nil
		case <-time.After(time.Second):
		}
	}
}

// printer returns a listener that prints messages, with thread names like those of the Java consumer.
func printer(group string) listener {
	var printed atomic.Int64
	return func(ctx context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		brokerName := ""
		if c, ok := primitive.GetConcurrentlyCtx(ctx); ok {
			brokerName = c.MQ.BrokerName
		}
		if c, ok := primitive.GetOrderlyCtx(ctx); ok {
			brokerName = c.MQ.BrokerName
		}
		thread := (printed.Add(1)-1)%consumerThreads + 1
		fmt.Printf("ConsumeMessageThread_%s_%d Receive New Messages: %s \n", group, thread, formatMessages(brokerName, messages))
		return consumer.ConsumeSuccess, nil
	}
}
