// SPDX-License-Identifier: Apache-2.0

package suite

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// decider is a transaction listener controlled by the message body: the first word is the result of the local
// transaction, and the second is the response to a transaction check.
type decider struct {
	mu     sync.Mutex
	checks map[string]int // transaction checks by body
}

var decisions = map[string]primitive.LocalTransactionState{
	"commit": primitive.CommitMessageState, "rollback": primitive.RollbackMessageState, "unknown": primitive.UnknowState,
}

func (d *decider) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	return decisions[strings.Fields(string(m.Body))[0]]
}

func (d *decider) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.checks[string(m.Body)]++
	return decisions[strings.Fields(string(m.Body))[1]]
}

func (d *decider) checked() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.checks)
}

// Not run against Java 5: after the first commit or rollback, the Java Broker's op message writer keeps one CPU busy.
func TestTransactions(t *testing.T) {
	o := target.Options{Broker: map[string]string{"transactionCheckInterval": "1000", "transactionTimeOut": "500"}}
	eachAlone(t, o, []target.Kind{target.InProc, target.Binary, target.Java4}, func(t *testing.T, c *target.Cluster) {
		topic, d := newTopic(t, c, 2), &decider{checks: map[string]int{}}
		p, err := rocketmq.NewTransactionProducer(d, producer.WithNameServer(primitive.NamesrvAddr{c.Names.Addr}),
			producer.WithGroupName(unique(t, "producers")), producer.WithInstanceName(unique(t, "instance")), producer.WithSendMsgTimeout(10*time.Second))
		require.NoError(t, err)
		require.NoError(t, p.Start())
		t.Cleanup(func() { _ = p.Shutdown() })
		got := newInbox()
		newConsumer(t, c, unique(t, "group"), topic, everything, got.consume)
		arrive := map[string]bool{}
		for _, way := range []string{"commit rollback", "rollback commit", "unknown commit", "unknown rollback"} {
			for range 10 {
				m := newMessage(topic, len(arrive))
				m.Body = []byte(way + " " + unique(t, "body"))
				sent, err := p.SendMessageInTransaction(context.Background(), m)
				require.NoError(t, err)
				require.Equal(t, primitive.SendOK, sent.Status)
				arrive[string(m.Body)] = way == "commit rollback" || way == "unknown commit"
			}
		}
		eventually(t, "transaction checks for the undecided messages", func() bool { return d.checked() == 20 })
		eventually(t, "all committed messages", func() bool { return got.distinct() == 20 })
		for body, n := range bodies(t, c, topic, 20) {
			require.True(t, arrive[body], body)
			require.Equal(t, 1, n, body)
		}
	})
}
