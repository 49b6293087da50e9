// SPDX-License-Identifier: Apache-2.0

// pendingchanges.go: recalling a scheduled message (RECALL_MESSAGE), and committing or rolling back a transaction (END_TRANSACTION).

package console

import (
	"cmp"
	"net/http"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
	"rocketd/tools/messagetrack"
)

// pendingActions returns the buttons for the latest record of a message that still waits. m may be nil.
func (rq *request) pendingActions(m *adminclient.Message) []cell {
	if m == nil || !rq.mayChange() {
		return nil
	}
	action := func(label i18n.Phrase, change string) cell {
		return cell{Text: label, Plan: values("change", change, "broker", m.Holder.Name, "id", m.MsgID)}
	}
	switch {
	case rq.isRecallable(m) && rq.cluster.Serving(m.Holder.Name).Config["recallMessageEnable"] == "true":
		return []cell{action(i18n.T("Recall…"), "recall")}
	case m.Topic == message.HalfTopic && adminclient.TransactionOf(m).Checked:
		return []cell{action(i18n.T("Commit…"), "commit"), action(i18n.T("Roll back…"), "rollback")}
	}
	return nil
}

func (rq *request) isRecallable(m *adminclient.Message) bool {
	return m.Topic == message.TimerTopic && m.UniqKey() != "" && dueMs(m) > rq.Clock.Now().UnixMilli()
}

// formPending returns the form's message and its current state, if the user may send to its topic.
func (rq *request) formPending() (m *adminclient.Message, state messagetrack.Outcome, err error) {
	if m, err = rq.formMessage(); err == nil {
		err = rq.authorize(rq.viewer, remoting.OnTopic(realTopic(m), protocol.Pub))
	}
	if err != nil {
		return nil, state, err
	}
	state, pending := rq.tracer().PendingState(m)
	if !pending {
		return nil, state, reject(http.StatusConflict, i18n.T("The message is already in its topic {1}.", realTopic(m)))
	}
	return m, state, nil
}

func (rq *request) pendingFacts(m *adminclient.Message, more ...tile) section {
	id := messageLink(m)
	id.Note = rq.excerpt(m)
	return section{Facts: append([]tile{
		{i18n.T("Message"), id}, {i18n.T("Topic"), rq.topicCell(m)}, {i18n.T("Keys"), text(cmp.Or(m.Keys(), "–"))}, {i18n.T("Tag"), text(cmp.Or(m.Tags(), "–"))},
	}, more...)}
}

func (rq *request) planRecall() (*plan, error) {
	m, state, err := rq.formPending()
	switch {
	case err != nil:
		return nil, err
	case state.State == messagetrack.Recalled:
		return nil, reject(http.StatusConflict, i18n.T("The message has already been recalled."))
	case !rq.isRecallable(m):
		return nil, reject(http.StatusConflict, i18n.T("Only a scheduled message that has an ID and is not due yet can be recalled."))
	}
	topic := realTopic(m)
	p := &plan{title: i18n.T("Recall 1 message for {1}", topic), back: "waiting", destructive: true}
	p.notice(doctor.Warning, i18n.T("No consumer group will receive the message. This cannot be undone."))
	p.add(rq.pendingFacts(m, tile{i18n.T("Due"), text(time.UnixMilli(messagetrack.TimerDueMs(m)))}))
	p.execute = func(rq *request, o *outcome) error {
		// Rebuild the recall handle that the producer received when it sent the message.
		handle := protocol.RecallHandle{Topic: topic, BrokerName: m.Holder.Name, TimeText: decimal(dueMs(m) + 1), UniqKey: m.UniqKey()}
		o.result, o.details = i18n.T("The message will not be delivered."), m.MsgID
		header := protocol.RecallMessageHeader{ProducerGroup: producerGroup, Topic: topic, RecallHandle: handle.String()}
		_, err := rq.CallBroker(m.Holder.Addr, adminclient.Request(protocol.RecallMessage, header))
		return err
	}
	return p, nil
}

func (rq *request) planCommit() (*plan, error) { return rq.planDecision(protocol.TransactionCommit) }
func (rq *request) planRollback() (*plan, error) {
	return rq.planDecision(protocol.TransactionRollback)
}

// planDecision decides a transaction as mqadmin resolveTransaction does.
func (rq *request) planDecision(decision int32) (*plan, error) {
	m, state, err := rq.formPending()
	if err != nil {
		return nil, err
	}
	if state.State != messagetrack.Uncommitted {
		return nil, reject(http.StatusConflict, i18n.T("The message has no open transaction. {1}", state.Summary))
	}
	t := adminclient.TransactionOf(state.Held)
	if !t.Checked {
		return nil, reject(http.StatusConflict, i18n.T("The transaction has had no check yet, so its producer may still be working on it."))
	}
	if state.Uncertain && rocketdVersion(rq.cluster.Serving(m.Holder.Name)) == "" {
		return nil, reject(http.StatusConflict, i18n.T("The transaction may be decided already, and Apache RocketMQ would not reject a second decision."))
	}
	p := &plan{title: i18n.T("Commit 1 transaction for {1}", t.Topic), back: "waiting"}
	flag, result := "--commit", i18n.T("The transaction is committed.")
	effect := i18n.T("The topic's consumer groups will receive the message. Commit only if the local transaction has succeeded. This cannot be undone.")
	if decision == protocol.TransactionRollback {
		p.title, p.destructive = i18n.T("Roll back 1 transaction for {1}", t.Topic), true
		flag, result = "--rollback", i18n.T("The transaction is rolled back.")
		effect = i18n.T("No consumer group will receive the message, unless its producer still commits it. Roll back only if the local transaction has failed.")
	}
	p.notice(doctor.Warning, effect)
	p.commands = []string{rq.command("resolveTransaction", "-b", m.Holder.Name, "-i", t.MessageID, flag)}
	p.add(rq.pendingFacts(m, tile{i18n.T("Producer group"), text(t.Group)}, tile{i18n.T("Send time"), text(time.UnixMilli(t.BornMs))}))
	p.execute = func(rq *request, o *outcome) error {
		o.result, o.details = result, t.MessageID
		o.Actions = []cell{{Text: i18n.T("Show the message"), Link: messageLink(m).Link}}
		return rq.ResolveTransaction(m.Holder, t, decision)
	}
	return p, nil
}
