// SPDX-License-Identifier: Apache-2.0

// Transactional messages from two producers of one group. Java: DefaultMQProducerImpl.sendMessageInTransaction.

package workload

import (
	"fmt"
	"sync"
	"time"

	"rocketd/internal/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// transactions is the application's database of local transactions.
type transactions struct {
	decided sync.Map // a decision for each UNIQ_KEY
}

type decision struct {
	subject string
	commit  bool
}

func transaction(l *load) {
	l.watch(1, "")
	t := &transactions{}
	for _, role := range []string{"producer1", "producer2"} {
		l.spawn(role, func(c *client) {
			c.onCheck.Store(new(func(addr string, h protocol.CheckTransactionStateHeader) {
				t.end(c, addr, &protocol.EndTransactionHeader{MsgID: h.MsgID, TransactionID: h.TransactionID, RPC: h.RPC,
					TranStateTableOffset: h.TranStateTableOffset, CommitLogOffset: h.CommitLogOffset, FromTransactionCheck: true})
			}))
			c.keepRegistered(protocol.Heartbeat{ProducerDataSet: []protocol.ProducerData{{GroupName: l.topic}}})
			c.produce(600*time.Millisecond, t.run)
		})
	}
}

func (t *transactions) run(c *client) {
	m := c.newMessage().with(message.PropTranMsg, "true").with(message.PropProducerGroup, c.topic)
	m.Class, m.sysFlag = history.Transactional, message.TranPrepared
	m.body = fmt.Appendf(nil, "%-32s", m.Subject) // with equal sizes, a new half message can get the offsets of a lost one
	r := c.send(m)
	commit := r.ok() && c.sleep(c.upTo(20*time.Millisecond, 9*time.Second, 15*time.Second)) && !c.oneIn(3)
	if commit {
		c.record(history.Op{Kind: history.Commit, Subject: m.Subject})
	}
	t.decided.Store(m.key, decision{m.Subject, commit})
	switch r.Code {
	case protocol.Success, protocol.FlushDiskTimeout, protocol.FlushSlaveTimeout, protocol.SlaveNotAvailable:
		if _, offset, err := message.ParseOffsetMsgID(r.text("msgId")); err == nil && !c.oneIn(5) { // the others wait for a check
			t.end(c, c.master(m.Queue.Broker), &protocol.EndTransactionHeader{MsgID: m.key, TransactionID: r.text("transactionId"),
				TranStateTableOffset: m.Offset, CommitLogOffset: offset, RPC: protocol.RPC{BrokerName: m.Queue.Broker}})
		}
	}
}

// end reports the decision, or that there is none yet. The official clients ignore the result, which only timelines show.
func (t *transactions) end(c *client, addr string, h *protocol.EndTransactionHeader) {
	value, _ := t.decided.Load(h.MsgID)
	d, ok := value.(decision)
	h.Topic, h.ProducerGroup, h.CommitOrRollback = c.topic, c.topic, protocol.TransactionRollback
	if !ok {
		h.CommitOrRollback = protocol.TransactionUnknown
		c.call(addr, protocol.NewRequest(protocol.EndTransaction, h))
		return
	}
	if d.commit {
		h.CommitOrRollback = protocol.TransactionCommit
	}
	text := fmt.Sprintf("commit=%v check=%v offsets=%d/%d", d.commit, h.FromTransactionCheck, h.TranStateTableOffset, h.CommitLogOffset)
	c.do(history.Op{Kind: history.EndTransaction, Subject: d.subject, Value: text}, addr, protocol.NewRequest(protocol.EndTransaction, h))
}
