// SPDX-License-Identifier: Apache-2.0

// transaction.go: the transactional message example. Java: org.apache.rocketmq.example.transaction.TransactionProducer
// and TransactionListenerImpl.

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// transactionProducer sends ten half messages and then responds to the Broker's transaction checks until it is
// interrupted. The Java example exits after about a day.
func transactionProducer(servers primitive.NamesrvAddr) error {
	ctx, stop := interruptContext()
	defer stop()
	p, err := startCreated(rocketmq.NewTransactionProducer(&transactionListener{}, producerOptions(servers, exampleProducerGroup)...))
	if err != nil {
		return err
	}
	tags := []string{"TagA", "TagB", "TagC", "TagD", "TagE"}
	err = sendEach(inTransaction(p), 10, func(i int) *primitive.Message {
		return newMessage("TopicTest1234", tags[i%len(tags)], fmt.Sprintf("KEY%d", i), fmt.Sprintf("Hello RocketMQ %d", i))
	}, func(result *primitive.SendResult) {
		fmt.Println(formatSendResult(result))
		time.Sleep(10 * time.Millisecond)
	})
	<-ctx.Done()
	return errors.Join(err, p.Shutdown())
}

// inTransaction adapts p to a sender. The result has no offsetMsgId, as in Java.
func inTransaction(p rocketmq.TransactionProducer) sender {
	return func(ctx context.Context, messages ...*primitive.Message) (*primitive.SendResult, error) {
		sent, err := p.SendMessageInTransaction(ctx, messages[0])
		if err != nil {
			return nil, err
		}
		sent.OffsetMsgID = "null"
		return sent.SendResult, nil
	}
}

// transactionListener returns UNKNOWN for every local transaction. On a transaction check it returns UNKNOWN, COMMIT
// and ROLLBACK for the transactions in turn, and COMMIT for a transaction that it did not send.
type transactionListener struct {
	sent   atomic.Int64
	states sync.Map // transaction ID → state to return on a check
}

var checkStates = []primitive.LocalTransactionState{primitive.UnknowState, primitive.CommitMessageState, primitive.RollbackMessageState}

func (d *transactionListener) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	d.states.Store(m.TransactionId, checkStates[(d.sent.Add(1)-1)%int64(len(checkStates))])
	return primitive.UnknowState
}

func (d *transactionListener) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	if kind, known := d.states.Load(m.TransactionId); known {
		return kind.(primitive.LocalTransactionState)
	}
	return primitive.CommitMessageState
}
