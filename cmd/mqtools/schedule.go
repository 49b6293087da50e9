// SPDX-License-Identifier: Apache-2.0

// schedule.go: the examples for delayed messages (delay levels) and scheduled (timer) messages. Java:
// org.apache.rocketmq.example.schedule.*.

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

const (
	scheduledTopic = "TestTopic"
	timerTopic     = "TimerTopic"
	delayLevel     = 3 // ten seconds with the default messageDelayLevel
	timerDelay     = 10 * time.Second
)

func scheduledMessage(topic string, i int) *primitive.Message {
	return newMessage(topic, "", "", fmt.Sprintf("Hello scheduled message %d", i))
}

// scheduledProducer sends 100 delayed messages and, like the Java example, prints all results on one line.
func scheduledProducer(servers primitive.NamesrvAddr) error {
	p, err := startProducer(servers, "ExampleProducerGroup")
	if err != nil {
		return err
	}
	return errors.Join(sendEach(p.SendSync, 100, func(i int) *primitive.Message {
		return scheduledMessage(scheduledTopic, i).WithDelayTimeLevel(delayLevel)
	}, func(result *primitive.SendResult) { fmt.Print(formatSendResult(result)) }), p.Shutdown())
}

func timerProducer(servers primitive.NamesrvAddr) error {
	return produce(servers, "TimerMessageProducerGroup", 10, func(i int) *primitive.Message {
		m := scheduledMessage(timerTopic, i)
		m.WithProperty("TIMER_DELIVER_MS", strconv.FormatInt(time.Now().Add(timerDelay).UnixMilli(), 10))
		return m
	})
}

// scheduledConsumer prints how long ago the Broker moved each message to its real topic.
func scheduledConsumer(servers primitive.NamesrvAddr) error {
	return consume(servers, "ExampleConsumer", scheduledTopic, consumer.MessageSelector{}, "",
		delayPrinter(func(m *primitive.MessageExt) int64 { return m.StoreTimestamp }))
}

// timerConsumer prints how long ago each message was sent.
func timerConsumer(servers primitive.NamesrvAddr) error {
	return consume(servers, "TimerMessageConsumerGroup", timerTopic, consumer.MessageSelector{}, "",
		delayPrinter(func(m *primitive.MessageExt) int64 { return m.BornTimestamp }))
}

func delayPrinter(since func(m *primitive.MessageExt) int64) listener {
	return func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range messages {
			fmt.Printf("Receive message[msgId=%s %d  ms later]\n", m.MsgId, time.Now().UnixMilli()-since(m))
		}
		return consumer.ConsumeSuccess, nil
	}
}
