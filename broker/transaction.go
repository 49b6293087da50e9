// SPDX-License-Identifier: Apache-2.0

// END_TRANSACTION(37), sent by producers, mostly one-way; RESUME_CHECK_HALF_MESSAGE(323), sent by admin tools.
// Java: EndTransactionProcessor, AdminBrokerProcessor.
// Outcomes of 37: Success; SlaveNotAvailable on a slave; InvalidParameter if it is neither commit nor rollback;
// SystemError if the half message does not exist or does not match the request, or for a producer's commit after its own rollback;
// the errors of a store write;
// FlushDiskTimeout or FlushSlaveTimeout if the decision is stored, but not durable in time (docs/reference/differences.md, txn-durable).
// Deviations: only records of the half topic are accepted as half messages; an unknown transaction state gets a
// response; a decision after the message's immunity time is accepted; the message ID must match (docs/reference/differences.md, txn-identity).

package broker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rocketd/broker/internal/transaction"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store"
	"rocketd/store/metadata"
)

// TransactionSettings configures transactional messages.
type TransactionSettings struct {
	// Rejects transactional messages.
	RejectTransactionMessage bool `conf:"rejectTransactionMessage,hot"`
	// The age in milliseconds after which the Broker checks back with the producer about an unresolved transaction.
	TransactionTimeOut int64 `conf:"transactionTimeOut,hot"`
	// The maximum number of check-backs per transaction. Then the half message moves to the topic
	// TRANS_CHECK_MAX_TIME_TOPIC. The default is no limit: after 15 check-backs, the pauses grow to 32 times
	// `transactionCheckInterval`, and the message moves after `fileReservedTime`.
	TransactionCheckMax int32 `conf:"transactionCheckMax,hot"`
	// The interval in milliseconds at which the Broker scans for unresolved transactions.
	TransactionCheckInterval int64 `conf:"transactionCheckInterval,hot"`
	// The maximum size in bytes of an op message, which records a batch of commits and rollbacks.
	TransactionOpMsgMaxSize int32 `conf:"transactionOpMsgMaxSize,hot"`
	// How many milliseconds commits and rollbacks are batched before their op message is stored.
	TransactionOpBatchInterval int64 `conf:"transactionOpBatchInterval,hot"`
}

func defaultTransactionSettings() TransactionSettings {
	return TransactionSettings{
		TransactionTimeOut:         6_000,
		TransactionCheckMax:        transaction.UnlimitedChecks,
		TransactionCheckInterval:   30_000,
		TransactionOpMsgMaxSize:    4096,
		TransactionOpBatchInterval: 3_000,
	}
}

func (b *Broker) newCheckSender() *transaction.CheckSender {
	return transaction.NewCheckSender(transaction.CheckSenderDeps{
		BrokerName: b.cfg.Load().BrokerName, Producers: b.clients.Producers, Guard: b.Guard, Limits: b.transactionLimits,
		Recorder: &b.accounting.Diagnosis.Transactions, IsForeign: b.namespaces.IsForeign, Clock: b.clock, Log: b.log,
	})
}

func (b *Broker) newTransactions() *transaction.Service {
	return transaction.New(transaction.Deps{
		Log: unconfirmedStore{b.store}, Offsets: b.offsets, Limits: b.transactionLimits, Host: b.storeHost, Check: b.newCheckSender().Send,
		Place: b.delayCommitted, Discard: b.accounting.Discard,
		GiveUp: func() error {
			_, err := b.ensureTopic(protocol.NewTopicConfig(message.TransCheckMaxTimeTopic, 1, 1, protocol.PermRead|protocol.PermWrite))
			return err
		},
		AddSlowQueue: func() error {
			added, err := addSlowQueue(b.topics)
			if added {
				b.registrar.TopicsChanged()
			}
			return err
		},
		Clock: b.clock, Logger: b.deps.Log.With().Str("part", "transaction").Logger(),
	})
}

// addSlowQueue widens the half and op topics, because Java checks only the queues that the topic table lists.
func addSlowQueue(topics *metadata.Topics) (added bool, err error) {
	const queues = message.SlowHalfQueue + 1
	var widened []*protocol.TopicConfig
	for _, name := range []string{message.HalfTopic, message.OpHalfTopic} {
		if topic, ok := topics.Get(name); ok && topic.ReadQueueNums < queues {
			changed := *topic
			changed.ReadQueueNums, changed.WriteQueueNums = queues, max(topic.WriteQueueNums, queues)
			widened = append(widened, &changed)
		}
	}
	if len(widened) == 0 {
		return false, nil
	}
	return true, topics.PutAll(widened)
}

// delayCommitted applies the delay level or delivery time of a committed message. If the delivery time is no longer
// valid, the message is delivered immediately.
func (b *Broker) delayCommitted(m *message.Message) {
	remapQueue(b.topics, m)
	p := readProps(m.Properties)
	level, err := p.delayLevel()
	switch {
	case err != nil:
	case level > 0:
		b.scheduleByLevel(m, level, p.timer.isSet())
	case p.timer.isSet() && !p.fired:
		if err := b.scheduleByTimer(m, &p.timer); err != nil {
			b.log.Warn().Err(err).Str("topic", m.Topic).Str("uniqKey", m.UniqKey()).Msg("failed to schedule a committed transactional message for its delivery time; delivering it immediately")
		}
	}
}

// transactionLimits returns the transaction settings clamped to usable values, because runtime updates are not
// validated.
func (b *Broker) transactionLimits() transaction.Limits {
	cfg := b.cfg.Load()
	ms := func(n, least int64) time.Duration {
		return time.Duration(min(max(n, least), int64(time.Hour/time.Millisecond)*24*365)) * time.Millisecond
	}
	return transaction.Limits{
		Timeout: ms(cfg.TransactionTimeOut, 0), Every: ms(cfg.TransactionCheckInterval, 100), MaxChecks: int(cfg.TransactionCheckMax),
		MaxAge:     time.Duration(cfg.FileReservedTime) * time.Hour,
		OpMaxBytes: int(min(max(cfg.TransactionOpMsgMaxSize, 1), int32(cfg.MaxMessageSize/2))), OpEvery: ms(cfg.TransactionOpBatchInterval, 1),
	}
}

func (b *Broker) endTransaction(_ context.Context, c *remoting.Call, h *protocol.EndTransactionHeader) (*protocol.Empty, error) {
	return awaitForDecision(b, func() (*protocol.Empty, error) { return b.endTransactionOnce(c, h) })
}

// endTransactionOnce has changed nothing if it returns a *store.Healing.
func (b *Broker) endTransactionOnce(c *remoting.Call, h *protocol.EndTransactionHeader) (*protocol.Empty, error) {
	if !b.replication.AcceptsWrites() {
		return nil, &protocol.Error{Code: protocol.SlaveNotAvailable, Remark: unsetRemark}
	}
	if err := b.replication.CheckWritable(); err != nil {
		return nil, err
	}
	if h.CommitOrRollback != protocol.TransactionCommit && h.CommitOrRollback != protocol.TransactionRollback {
		if half, err := b.halfMessage(h); err == nil && !namesOtherMessage(half, h.MsgID, h.TransactionID) {
			b.recordOutcome(c, half, h, diagnostics.TransactionResult{FromCheck: h.FromTransactionCheck})
		}
		return nil, protocol.Errorf(protocol.InvalidParameter, "commitOrRollback=%d: must be %d (commit) or %d (rollback)",
			h.CommitOrRollback, protocol.TransactionCommit, protocol.TransactionRollback)
	}
	half, err := b.halfMessage(h)
	if err == nil && half.UniqKey() != h.MsgID { // another Broker may have a half message at the same offsets
		err = b.checkBrokerName(c, h.BrokerName)
	}
	if err != nil {
		return nil, err
	}
	if namesOtherMessage(half, h.MsgID, h.TransactionID) {
		return nil, protocol.Errorf(protocol.SystemError, "the half message at %d belongs to another transaction", h.CommitLogOffset)
	}
	commit := h.CommitOrRollback == protocol.TransactionCommit
	if !commit {
		c.SetStatus(protocol.Success, unsetRemark)
	}
	result, err := b.transactions.End(half, commit, h.FromTransactionCheck)
	if store.AwaitsRepair(err) {
		return nil, err
	}
	b.recordOutcome(c, half, h, result)
	if _, strict := c.Request().Field(protocol.OnlyIfUndecidedField); strict && err == nil {
		if b.transactions.Publish(half); !result.Applied {
			return nil, protocol.Errorf(protocol.SystemError, "the transaction is already committed or rolled back")
		}
	}
	if err == nil && result.Contradiction == diagnostics.CommitAfterRollback && !result.FromCheck {
		return nil, protocol.Errorf(protocol.SystemError, "the transaction cannot be committed, because its producer has rolled it back")
	}
	waits, missing := !c.Request().IsOneway() || (commit && (result.MustBeDurable || b.replication.ConfirmsWrites())), b.replication.Durability()
	if err == nil && waits && missing != 0 && !commit {
		err = b.transactions.WriteOps()
	}
	if err == nil && waits && missing != 0 {
		b.replication.ParkUntilDurable(c, missing, b.store.Marks().Appended, nil)
		return nil, remoting.Parked
	}
	if errors.Is(err, transaction.ErrNoTarget) || errors.Is(err, transaction.ErrOpsPending) {
		return nil, protocol.Errorf(protocol.SystemError, "cannot commit or roll back the half message at %d: %v", h.CommitLogOffset, err)
	}
	if err != nil {
		return nil, b.putError(err)
	}
	return nil, nil
}

// recordOutcome counts a producer's outcome for mqadmin doctor. A Java producer quotes its listener's exception in the remark.
func (b *Broker) recordOutcome(c *remoting.Call, half *message.Message, h *protocol.EndTransactionHeader, result diagnostics.TransactionResult) {
	b.accounting.Diagnosis.TransactionEnded(half, h.CommitOrRollback, result, strings.Contains(c.Request().Remark, "xception"))
}

// halfMessage returns the half message that a commit or rollback refers to.
func (b *Broker) halfMessage(h *protocol.EndTransactionHeader) (*message.Message, error) {
	half, err := b.verifiedMessage(h.CommitLogOffset)
	if isMissing(err) || (err == nil && half.Topic != message.HalfTopic) {
		return nil, protocol.Errorf(protocol.SystemError, "Find prepared transaction message failed")
	}
	if err != nil {
		return nil, err
	}
	if group, _ := half.Property(message.PropProducerGroup); group != h.ProducerGroup {
		return nil, protocol.Errorf(protocol.SystemError, "The producer group wrong")
	}
	if half.QueueOffset != h.TranStateTableOffset {
		return nil, protocol.Errorf(protocol.SystemError, "The transaction state table offset wrong")
	}
	return half, nil
}

// namesOtherMessage reports whether the IDs in a request belong to a message other than m. Offsets alone identify no
// message, because they are reused after the commit log has lost its tail. Official clients and Proxies send the
// UNIQ_KEY; an empty ID or an offset message ID proves nothing.
func namesOtherMessage(m *message.Message, ids ...string) bool {
	if key := m.UniqKey(); key == "" || slices.Contains(ids, key) {
		return false
	}
	return slices.ContainsFunc(ids, func(id string) bool {
		_, phyOffset, err := message.ParseOffsetMsgID(id)
		return id != "" && (err != nil || phyOffset != m.PhyOffset)
	})
}

// resumeCheck restarts the check-backs of a half message that exceeded transactionCheckMax. For any other message id it
// returns Java's error text.
func (b *Broker) resumeCheck(ctx context.Context, _ *remoting.Call, h *protocol.ResumeCheckHeader) (*protocol.Empty, error) {
	failed := protocol.Errorf(protocol.SystemError, "Exception was thrown when putting message back to %s.", message.HalfTopic)
	_, phyOffset, err := message.ParseOffsetMsgID(h.MsgID)
	if err != nil || !b.replication.AcceptsWrites() {
		return nil, failed
	}
	m, err := awaitRead(b, b.verifiedMessage, phyOffset)
	if _, unreadable := store.AsDamaged(err); unreadable || store.AwaitsRepair(err) {
		return nil, err
	}
	if err != nil || m.Topic != message.TransCheckMaxTimeTopic {
		return nil, failed
	}
	if err := b.transactions.Resume(m); err != nil {
		return nil, b.putError(err)
	}
	return nil, b.store.AwaitFlush(ctx, b.store.Marks().Appended) // fsync first: the admin tool will not retry
}
