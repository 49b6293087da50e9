// SPDX-License-Identifier: Apache-2.0

// Drives rocketmq-clients/golang, with its default of TLS without verification.

package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

type goGRPC struct {
	test      testPeer
	producers sync.Map
}

const awaitDuration = 10 * time.Second

func grpcConfig(command fields) *mq.Config {
	keys := &credentials.SessionCredentials{AccessKey: command["user"], AccessSecret: command["password"]}
	return &mq.Config{Endpoint: command["address"], NameSpace: command["namespace"], ConsumerGroup: command["group"], Credentials: keys}
}

func (g *goGRPC) startProducer(command fields) error {
	resolutions := map[string]mq.TransactionResolution{commit: mq.COMMIT, rollback: mq.ROLLBACK, unknown: mq.UNKNOWN}
	checker := &mq.TransactionChecker{Check: func(m *mq.MessageView) mq.TransactionResolution {
		return resolutions[g.test.outcome("check", command, strings.Join(m.GetKeys(), " "))]
	}}
	p, err := mq.NewProducer(grpcConfig(command), mq.WithTopics(command["topic"]), mq.WithTransactionChecker(checker))
	if err != nil {
		return err
	}
	g.producers.Store(command["name"], p)
	return startGRPCClient(p, command)
}

type grpcClient interface {
	SetRequestTimeout(time.Duration)
	Start() error
}

func startGRPCClient(c grpcClient, command fields) error {
	c.SetRequestTimeout(command.duration("timeout"))
	return c.Start()
}

func (g *goGRPC) consume(command fields, m *mq.MessageView) mq.ConsumerResult {
	if g.test.consume(command, strings.Join(m.GetKeys(), " "), *m.GetTag(), m.GetProperties()["color"], m.GetBody()) {
		return mq.SUCCESS
	}
	return mq.FAILURE
}

func (g *goGRPC) startConsumer(command fields) error {
	filter := mq.NewFilterExpression(command["tags"])
	if command["sql"] != "" {
		filter = mq.NewFilterExpressionWithType(command["sql"], mq.SQL92)
	}
	config, subscriptions := grpcConfig(command), map[string]*mq.FilterExpression{command["topic"]: filter}
	listener := mq.WithPushMessageListener(&mq.FuncMessageListener{Consume: func(m *mq.MessageView) mq.ConsumerResult { return g.consume(command, m) }})
	switch command["kind"] {
	case "simple":
		c, err := mq.NewSimpleConsumer(config, mq.WithSimpleAwaitDuration(awaitDuration), mq.WithSimpleSubscriptionExpressions(subscriptions))
		if err != nil {
			return err
		}
		if err := startGRPCClient(c, command); err != nil {
			return err
		}
		go g.receive(command, c)
		return nil
	case "lite":
		lite := mq.NewLitePushConsumerConfig(command["topic"], command.duration("invisible"))
		c, err := mq.NewLitePushConsumer(config, lite, mq.WithPushAwaitDuration(awaitDuration), listener)
		if err != nil {
			return err
		}
		return errors.Join(startGRPCClient(c, command), c.SubscribeLite(command["lite"]))
	}
	c, err := mq.NewPushConsumer(config, mq.WithPushAwaitDuration(awaitDuration), mq.WithPushSubscriptionExpressions(subscriptions), listener)
	if err != nil {
		return err
	}
	return startGRPCClient(c, command)
}

func (g *goGRPC) receive(command fields, c mq.SimpleConsumer) {
	for {
		messages, err := c.Receive(context.Background(), int32(command.number("batch")), command.duration("invisible"))
		for _, m := range messages {
			if g.consume(command, m) == mq.SUCCESS {
				err = errors.Join(err, c.Ack(context.Background(), m))
			}
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(time.Second)
		}
	}
}

func grpcMessage(command fields) *mq.Message {
	m := &mq.Message{Topic: command["topic"], Body: []byte(command["body"])}
	m.SetKeys(command["key"])
	m.SetTag(command["tag"])
	m.AddProperty("color", command["color"])
	switch {
	case command["shard"] != "":
		m.SetMessageGroup(command["shard"])
	case command["due"] != "":
		m.SetDelayTimestamp(time.Unix(int64(command.number("due")), 0))
	case command["priority"] != "":
		_ = m.SetPriority(int32(command.number("priority"))) // no scenario has an invalid priority
	case command["lite"] != "":
		m.SetLiteTopic(command["lite"])
	}
	return m
}

func (g *goGRPC) send(command fields) (string, error) {
	stored, _ := g.producers.Load(command["name"])
	ctx, p, m := context.Background(), stored.(mq.Producer), grpcMessage(command)
	switch command["mode"] {
	case "async":
		done := make(chan error, 1)
		p.SendAsync(ctx, m, func(_ context.Context, _ []*mq.SendReceipt, err error) { done <- err })
		return "", <-done
	case "transaction":
		transaction := p.BeginTransaction()
		if _, err := p.SendWithTransaction(ctx, m, transaction); err != nil {
			return "", err
		}
		switch g.test.outcome("execute", command, command["key"]) {
		case commit:
			return "", transaction.Commit()
		case rollback:
			return "", transaction.RollBack()
		}
		return "", nil
	}
	receipts, err := p.Send(ctx, m)
	if err == nil && command["mode"] == "recall" {
		_, err = p.Recall(ctx, m.Topic, receipts[0].RecallHandle)
	}
	return "", err
}
