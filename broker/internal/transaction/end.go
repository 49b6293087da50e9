// SPDX-License-Identifier: Apache-2.0

// end.go: commits and rollbacks. A commit and a producer's own rollback are final. A rollback in the response to a check is
// not, because a check cannot see a local transaction that is still running. Java: EndTransactionProcessor, which
// delivers the message for every commit.

package transaction

import (
	"errors"
	"slices"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol/message"
)

// Commit is End for a producer's own commit.
func (s *Service) Commit(half *message.Message) error {
	_, err := s.End(half, true, false)
	return err
}

// Rollback is End for a producer's own rollback.
func (s *Service) Rollback(half *message.Message) error {
	_, err := s.End(half, false, false)
	return err
}

// End commits or rolls back a transaction, unless its outcome is final. fromCheck says that the producer has marked the request
// as the response to a check. The Go, C#, C++ and older Java gRPC clients never do, but only a check gives them the offsets of a copy.
// After a *store.Healing nothing has changed, and the call must be repeated.
func (s *Service) End(half *message.Message, commit, fromCheck bool) (diagnostics.TransactionResult, error) {
	inSlowQueue := half.QueueID == message.SlowHalfQueue
	if source, err := s.sourceOf(half); err != nil {
		return diagnostics.TransactionResult{}, err
	} else if source != nil {
		half = source
	}
	if half.PhyOffset < s.start {
		if err := s.recovery.Finish(); err != nil {
			return diagnostics.TransactionResult{}, err
		}
	}
	s.deciding.RLock()
	defer s.deciding.RUnlock()
	mu := &s.ending[uint64(half.BornTimestampMs)%uint64(len(s.ending))]
	mu.Lock()
	defer mu.Unlock()

	t, err := s.lookup(half)
	if err != nil {
		return diagnostics.TransactionResult{}, err
	}
	result := diagnostics.TransactionResult{FromCheck: fromCheck || half.QueueOffset != t.offsets[0]}
	next := stateRolledBack
	if commit {
		next = stateCommitted
	} else if result.FromCheck {
		next = stateCheckRollback
	}
	passed := s.isPassed(t)
	copied, old := len(t.offsets) > 1 || t.isSlow, half.PhyOffset < s.start
	// If the transaction has been checked, a rollback may still be in transit.
	result.MustBeDurable = commit && (passed || (!result.FromCheck && (copied || old)))
	if commit && !inSlowQueue && half.QueueOffset == t.offsets[0] {
		result.FromCheck = false // a check names a copy. Flink's sink marks every commit as the response to one
	}

	switch {
	case t.state.final():
		result.Contradiction = contradiction(t.state, next)
		return result, s.decide(t, t.state)
	case commit:
		if err := s.deliver(half, &t, passed); err != nil {
			return result, err
		}
	case !t.state.decided():
		s.record(half, diagnostics.CauseRolledBack, "the producer rolled the transaction back")
	case result.FromCheck: // it repeats a check's rollback
		return result, s.decide(t, t.state)
	default: // the producer confirms a check's rollback
		return result, s.decide(t, next)
	}

	result.Applied = true
	result.UndoneSinceStart = t.state == stateCheckRollback || t.state == stateDiscarded
	if t.state.decided() {
		result.Undone, result.Contradiction = diagnostics.CauseRolledBack, diagnostics.CommitOverCheck
	} else if passed {
		result.Undone = diagnostics.CauseUnresolved
	}
	s.countDecision(half, commit)
	// A half message stored before startup is in the waiting count only if the check has appended it again since.
	if t.state == stateOpen && (!old || copied) {
		s.addWaiting(half, -1)
	}
	return result, s.decide(t, next)
}

// Publish writes the op records of a transaction that End has decided. Tools list the half messages without one, so an operator's
// next command would otherwise select this transaction again. A failure changes no outcome, and the write is retried.
func (s *Service) Publish(half *message.Message) {
	var err error
	if half.QueueID == message.SlowHalfQueue && !s.isDecided(half.QueueID, half.QueueOffset) { // no round has seen it since the start
		err = s.release(half.QueueOffset)
	}
	if err = errors.Join(err, s.WriteOps()); err != nil {
		s.logger.Warn().Err(err).Str("uniqKey", half.UniqKey()).Msg("failed to write the op record of a resolved transaction; tools list it until a retry succeeds")
	}
}

// contradiction returns the cause of the anomaly if a request contradicts a final outcome.
func contradiction(final, requested state) string {
	switch {
	case final == stateCommitted && requested == stateCheckRollback:
		return diagnostics.CommitOverCheck
	case final == stateCommitted && requested == stateRolledBack:
		return diagnostics.RollbackAfterCommit
	case final == stateRolledBack && requested == stateCommitted:
		return diagnostics.CommitAfterRollback
	}
	return ""
}

// isPassed reports whether no known copy of a transaction is waiting for a check in its own queue.
func (s *Service) isPassed(t transaction) bool {
	next, _ := s.offsets.Query(message.TransConsumerGroup, message.HalfTopic, t.queueID)
	return t.state != stateOpen || t.isSlow || slices.Max(t.offsets) < next
}

// deliver writes the message to its real queue. Recover finds only the commits of half messages that are waiting for a check, so
// one that the check has passed is appended again first. Otherwise a commit that is repeated after a crash would be a duplicate.
func (s *Service) deliver(half *message.Message, t *transaction, passed bool) error {
	m, err := committed(half)
	if err != nil {
		return err
	}
	if passed {
		copied := copyOf(half, *t)
		if err := s.put(copied); err == nil {
			m.PreparedTransactionOffset = copied.PhyOffset
			t.offsets = append(t.offsets, copied.QueueOffset)
		} else if !unstorable(err) {
			return err
		}
	}
	s.redirectDelayed(m)
	_, err = s.log.Put(m)
	return err
}
