// SPDX-License-Identifier: Apache-2.0

// simple.go: the examples of org.apache.rocketmq.example.simple.*. PopConsumer, PullScheduleService and
// LitePullConsumerAssignWithSubExpression are missing, because the Go client has no POP, no rebalancing for pulls, and
// assigns queues of only one topic, without an expression. RandomAsyncCommit and CachedQueue have no main method.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

const (
	simpleGroup    = "ProducerGroupName"
	simpleMessages = 128
	pullNumber     = 32
	pollTimeout    = 5 * time.Second
)

func orderMessage(int) *primitive.Message {
	return newMessage(exampleTopic, "TagA", "OrderID188", "Hello world")
}

func simpleProducer(servers primitive.NamesrvAddr) error {
	return produce(servers, simpleGroup, simpleMessages, orderMessage)
}

// asyncProducer waits up to five seconds for the responses, like the Java example.
func asyncProducer(servers primitive.NamesrvAddr) error {
	const messages = 100
	p, err := startProducer(servers, "Jodie_Daily_test", producer.WithRetry(0))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	var pending sync.WaitGroup
	for i := range messages {
		m := newMessage("Jodie_topic_1023", "TagA", "OrderID188", "Hello world")
		pending.Add(1)
		err := p.SendAsync(ctx, func(_ context.Context, result *primitive.SendResult, err error) {
			defer pending.Done()
			if err != nil {
				fmt.Printf("%-10d Exception %v \n", i, err)
				runtime.Goexit() // after a timeout, the Go client 2.1.2 would go on to read the missing response, and panic
			}
			fmt.Printf("%-10d OK %s \n", i, result.MsgID)
		}, m)
		if err != nil {
			pending.Done()
			fmt.Fprintf(os.Stderr, "Message %d was not sent: %v\n", i, err)
		}
	}
	done := make(chan struct{})
	go func() {
		pending.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return p.Shutdown()
}

// onewayProducer sends 100 one-way messages, and waits five seconds before exiting so that they are written.
func onewayProducer(servers primitive.NamesrvAddr) error {
	p, err := startProducer(servers, exampleProducerGroup)
	if err != nil {
		return err
	}
	for i := range 100 {
		m := newMessage(exampleTopic, "TagA", "", fmt.Sprintf("Hello RocketMQ %d", i))
		if err := p.SendOneWay(context.Background(), m); err != nil {
			return errors.Join(fmt.Errorf("Message %d was not sent: %w", i, err), p.Shutdown())
		}
	}
	time.Sleep(5 * time.Second)
	return p.Shutdown()
}

func simplePushConsumer(servers primitive.NamesrvAddr) error {
	const group = "CID_JODIE_1"
	return consume(servers, group, exampleTopic, consumer.MessageSelector{}, "Consumer Started.", printer(group),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
}

// startPuller starts a pull consumer. It returns nil if it is interrupted before the topic exists.
func startPuller(ctx context.Context, servers primitive.NamesrvAddr, group string, subscribe func(rocketmq.PullConsumer) error, options ...consumer.Option) (rocketmq.PullConsumer, error) {
	options = append([]consumer.Option{consumer.WithNameServer(servers), consumer.WithGroupName(group), consumer.WithCredentials(credentials)}, options...)
	return waitForTopic(ctx, servers, exampleTopic, func() (rocketmq.PullConsumer, error) {
		c, err := rocketmq.NewPullConsumer(options...)
		if err != nil {
			return nil, err
		}
		return c, subscribe(c)
	})
}

func subscribeAll(c rocketmq.PullConsumer) error {
	return c.Subscribe(exampleTopic, consumer.MessageSelector{})
}

// pullConsumer pulls all queues and, like the Java example, prints nothing. It does not take part in rebalancing.
func pullConsumer(servers primitive.NamesrvAddr) error {
	ctx, stop := interruptContext()
	defer stop()
	c, err := startPuller(ctx, servers, "please_rename_unique_group_name_5", subscribeAll)
	if err != nil || c == nil {
		return err
	}
	queues, err := queuesOf(ctx, servers)
	if err != nil {
		return errors.Join(err, c.Shutdown())
	}
	t := roundRobinPuller{c: c}
	for _, queue := range queues {
		offset, err := c.CurrentOffset(queue)
		if err != nil {
			return errors.Join(err, c.Shutdown())
		}
		t.add(queue, offset)
	}
	for ctx.Err() == nil {
		t.poll(ctx)
	}
	return c.Shutdown()
}

func litePullSubscribe(servers primitive.NamesrvAddr) error {
	ctx, stop := interruptContext()
	defer stop()
	c, err := startPuller(ctx, servers, "lite_pull_consumer_test", subscribeAll, consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	if err != nil || c == nil {
		return err
	}
	for ctx.Err() == nil {
		batch, err := c.Poll(ctx, pollTimeout)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			fmt.Println("[]")
		default:
			fmt.Println(formatMessages(batch.GetMQ().BrokerName, batch.GetMsgList()))
			c.ACK(ctx, batch, consumer.ConsumeSuccess)
		}
	}
	return c.Shutdown()
}

// litePullAssign consumes the first half of the queues: the first queue from offset 10, the others from their end.
func litePullAssign(servers primitive.NamesrvAddr) error {
	ctx, stop := interruptContext()
	defer stop()
	c, err := startPuller(ctx, servers, exampleProducerGroup, subscribeAll)
	if err != nil || c == nil {
		return err
	}
	queues, err := queuesOf(ctx, servers)
	if err == nil && len(queues) < 2 {
		err = fmt.Errorf("The topic %s needs at least two queues for this example.", exampleTopic)
	}
	if err != nil {
		return errors.Join(err, c.Shutdown())
	}
	t := roundRobinPuller{c: c}
	t.add(queues[0], 10)
	for _, queue := range queues[1 : len(queues)/2] {
		t.add(queue, atEnd)
	}
	for ctx.Err() == nil {
		if brokerName, messages := t.poll(ctx); ctx.Err() == nil {
			fmt.Printf("%s \n", formatMessages(brokerName, messages))
		}
	}
	return c.Shutdown()
}
