// SPDX-License-Identifier: Apache-2.0

// transaction.go: pending transactions, which are neither committed nor rolled back (docs/format/transactions.md).
// Codes: 11, 14, 30, 31, 328.

package adminclient

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// maxHalfMessages limits how many half messages, and how many op (commit or rollback) records, are read.
const maxHalfMessages = 1024

// Undecided summarizes the pending transactions of one producer group on one Broker.
type Undecided struct {
	Group     string
	Count     int
	OldestMs  int64
	Checked   bool // the Broker has checked back at least one of the transactions with a producer
	Producers int
}

// UndecidedAt returns a Broker's pending transactions by producer group. complete is false if there are too many half
// messages to read; the result then includes only transactions that the Broker has already checked.
func (a *Admin) UndecidedAt(at Holder) (all []*Undecided, complete bool, err error) {
	return a.UndecidedIn(at, "")
}

// UndecidedIn is UndecidedAt for the transactions of one topic, or of all topics if realTopic is empty.
func (a *Admin) UndecidedIn(at Holder, realTopic string) (all []*Undecided, complete bool, err error) {
	complete = true
	read := func(topic string, each func(*Message)) error {
		mq := protocol.MessageQueue{Topic: topic, BrokerName: at.Name}
		first, end, err := a.Span(at.Addr, mq, 0, 0)
		if err != nil || first >= end {
			return err
		}
		from, err := a.Committed(at.Addr, message.TransConsumerGroup, mq)
		if err != nil {
			return err
		}
		from = max(from, first)
		complete = complete && end-from <= maxHalfMessages
		return a.Read(at.Addr, mq, from, min(end, from+maxHalfMessages), func(m *Message) bool { each(m); return true })
	}
	pending := map[string]Undecided{} // pending transactions, keyed by the half message's queue offset
	err = read(message.HalfTopic, func(m *Message) {
		if realTopic != "" && m.properties[message.PropRealTopic] != realTopic {
			return
		}
		pending[strconv.FormatInt(m.QueueOffset, 10)] = Undecided{
			Group: m.properties[message.PropProducerGroup], OldestMs: m.BornTimestampMs, Checked: m.properties[message.PropTransactionChecks] != "",
		}
	})
	if err != nil || len(pending) == 0 {
		return nil, complete, err
	}
	err = read(message.OpHalfTopic, func(m *Message) {
		for offset := range strings.SplitSeq(string(m.Body), ",") {
			delete(pending, offset)
		}
	})
	producers, producersErr := a.ProducersAt(at.Addr)
	if err = cmp.Or(err, producersErr); err != nil {
		return nil, complete, err
	}
	groups := map[string]*Undecided{}
	for _, txn := range pending {
		if !complete && !txn.Checked {
			continue
		}
		sum := cmp.Or(groups[txn.Group], &txn)
		sum.Count, sum.OldestMs, sum.Checked = sum.Count+1, min(sum.OldestMs, txn.OldestMs), sum.Checked || txn.Checked
		sum.Producers, groups[txn.Group] = len(producers.Data[txn.Group]), sum
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b *Undecided) int { return cmp.Compare(a.Group, b.Group) }), complete, nil
}
