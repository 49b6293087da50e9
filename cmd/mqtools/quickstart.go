// SPDX-License-Identifier: Apache-2.0

// quickstart.go: the quick start examples, with the same topic, groups, messages and output as
// org.apache.rocketmq.example.quickstart.Producer and Consumer.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

const (
	exampleTopic         = "TopicTest"
	exampleProducerGroup = "please_rename_unique_group_name"
	quickstartMessages   = 1000
	maxOverlap           = 32
)

// quickstartProducer sends 1,000 messages. Unlike the Java example it sends several at a time, which share an fsync: one
// after the other they would take 20 s on a Mac. Like the Java example, it pauses for a second after a failed send.
func quickstartProducer(servers primitive.NamesrvAddr) error {
	p, err := startProducer(servers, exampleProducerGroup)
	if err != nil {
		return err
	}
	return errors.Join(sendOverlapping(p.SendSync, quickstartMessages, time.Second, func(i int) *primitive.Message {
		return newMessage(exampleTopic, "TagA", "", fmt.Sprintf("Hello RocketMQ %d", i))
	}, func(result *primitive.SendResult) { fmt.Println(formatSendResult(result)) }), p.Shutdown())
}

// sendOverlapping is sendEach with up to maxOverlap sends in flight. The first message, which creates the topic, is sent
// alone, and so is each one after a failure.
func sendOverlapping(send sender, count int, pause time.Duration, message func(i int) *primitive.Message, show func(*primitive.SendResult)) error {
	failed, overlap := 0, 1
	for first := 0; first < count; {
		results := make([]*primitive.SendResult, min(overlap, count-first))
		errs := make([]error, len(results))
		var sends sync.WaitGroup
		for i := range results {
			sends.Go(func() { results[i], errs[i] = send(context.Background(), message(first+i)) })
		}
		sends.Wait()
		overlap = maxOverlap
		for i, err := range errs {
			if err == nil {
				show(results[i])
				continue
			}
			failed, overlap = failed+1, 1
			fmt.Fprintf(os.Stderr, "Message %d was not sent: %v\n", first+i, err)
		}
		if first += len(results); overlap == 1 {
			time.Sleep(pause)
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d messages were not sent.", failed, count)
	}
	return nil
}

func quickstartConsumer(servers primitive.NamesrvAddr) error {
	const group = "please_rename_unique_group_name_4"
	return consume(servers, group, exampleTopic, consumer.MessageSelector{}, "Consumer Started.", printer(group),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
}
