// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

const (
	transactionClass = "org.apache.rocketmq.client.producer.TransactionMQProducer"

	committed  = "COMMIT_MESSAGE"
	rolledBack = "ROLLBACK_MESSAGE"
	undecided  = "UNKNOW"
)

// quickChecks makes the Broker send transaction checks early. These tests do not run against Java, whose op message
// writer keeps one CPU busy after the first commit or rollback; conformance/wire compares the two servers.
var quickChecks = target.Options{Broker: map[string]string{"transactionCheckInterval": "1000", "transactionTimeOut": "500"}}

// startDecider starts a transaction producer whose decisions come from message properties (see Decider.java). The inbox
// collects the transaction checks that the producer receives.
func (j *client) startDecider(group string) (p *object, checks *inbox) {
	j.t.Helper()
	p = j.newClient(transactionClass, fields{"producerGroup": group, "sendMsgTimeout": 30_000, "retryTimesWhenSendFailed": 0})
	checks = p.openInbox()
	require.NoError(j.t, j.do(fields{"do": "decide", "on": p.name}, nil))
	return p.start(), checks
}

func TestTransactions(t *testing.T) {
	// Only undecided messages may be checked, and a busy JVM can take a second to decide.
	laterChecks := target.Options{Broker: map[string]string{"transactionCheckInterval": "1000", "transactionTimeOut": "3000"}}
	eachAlone(t, forms, laterChecks, func(t *testing.T, j *client) {
		topic := j.newTopic(4)
		p, checks := j.startDecider(j.unique("producers"))
		got := j.startConsumer(j.unique("group"), topic, options{})

		ways := []struct {
			first, onCheck string
			arrives        bool
		}{
			{committed, rolledBack, true},
			{rolledBack, committed, false},
			{undecided, committed, true},
			{undecided, rolledBack, false},
		}
		messages := newMessages(topic, 0, 40)
		for i := range messages {
			way := ways[i%len(ways)]
			messages[i].Tags, messages[i].Flag = "TagA", int32(i)
			messages[i].Properties["first"], messages[i].Properties["onCheck"] = way.first, way.onCheck
		}
		results := p.send("transaction", messages)
		eventually(t, "transaction checks for the undecided messages", func() bool { return checks.distinct() == len(messages)/2 })
		eventually(t, "all committed messages", func() bool { return got.distinct() == len(messages)/2 })
		j.mustHoldOnce(topic, len(messages)/2)
		byID := map[string]int{}
		for i, r := range results {
			byID[r.MsgID] = i
		}
		for _, m := range got.all() {
			i := byID[m.MsgID]
			require.True(t, ways[i%len(ways)].arrives, "%d", i)
			requireSame(t, messages[i], m)
			require.Equal(t, results[i].MessageQueue, queue{m.Topic, m.BrokerName, m.QueueID})
			require.Equal(t, "true", m.Properties["TRAN_MSG"])
		}
		for _, m := range checks.all() {
			i, known := byID[m.Properties["UNIQ_KEY"]]
			require.True(t, known)
			require.Equal(t, undecided, ways[i%len(ways)].first)
			require.Equal(t, topic, m.Topic)
			require.Equal(t, results[i].MessageQueue.QueueID, m.QueueID)
			require.Equal(t, string(messages[i].Body), string(m.Body))
		}
	})
}

// When a producer has shut down, the Broker sends the checks for its half messages to another producer of the group.
func TestTransactionCheckGoesToAnotherProducer(t *testing.T) {
	eachAlone(t, releases, quickChecks, func(t *testing.T, j *client) {
		topic, group := j.newTopic(1), j.unique("producers")
		gone, _ := j.startDecider(group)
		m := newMessage(topic, 1)
		m.Properties["first"], m.Properties["onCheck"] = undecided, committed
		gone.send("transaction", []message{m})
		gone.call(nil, "shutdown")
		require.NoError(t, j.c.Broker.Stop())
		require.NoError(t, j.c.Broker.Start())
		other, _ := j.startDecider(group)
		first := newMessage(topic, 2) // this send makes the producer connect to the Broker
		first.Properties["first"] = committed
		other.send("transaction", []message{first})
		got := j.startConsumer(j.unique("group"), topic, options{})
		eventually(t, "both messages", func() bool { return got.distinct() == 2 })
	})
}
