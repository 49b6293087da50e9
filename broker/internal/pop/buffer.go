// SPDX-License-Identifier: Apache-2.0

// buffer.go: the background services, and pops on an acting master. A slave cannot append to its commit log, so it buffers
// checkpoints and acks (pop.Interim) and returns them to the master before that delivers again. Expired messages are
// forwarded to another master that has the topic. Java: EscapeBridge, PopBufferMergeService.
// Deviation: a Java slave forwards each record to another master, which fetches the messages later; without another master
// all popped messages are redelivered.

package pop

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/protocol/message"
	"rocketd/store/metadata"
)

const (
	bufferRetryInterval = time.Second
	// maxReturning is how many buffered records are on their way to the master at a time.
	maxReturning = 64
)

// BufferRecord buffers a checkpoint or ack, given as a message for the revive topic.
func (s *Service) BufferRecord(m *message.Message, reviveQueue int32) error {
	return s.buffer.Take(m, reviveQueue, s.BrokerName)
}

// bufferFull reports whether this slave has buffered so many POP checkpoints and acks that it must reject pops.
func (s *Service) bufferFull() bool { return s.buffer.Full() }

// HasBuffered reports whether there are buffered POP checkpoints or acks to send to a master.
func (s *Service) HasBuffered() bool { return s.buffer.Holds() }

// ReturnBuffered sends the buffered POP checkpoints and acks to a master. After an error the rest stays buffered.
func (s *Service) ReturnBuffered(ctx context.Context, master string) error {
	err := s.buffer.GiveBack(ctx, maxReturning, func(m *message.Message, reviveQueue int32) error {
		ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, remoteTimeout)
		defer cancel()
		m.Topic, m.QueueID, m.BornTimestampMs = s.ReviveTopic, reviveQueue, s.nowMs()
		if err := s.Cluster.Send(ctx, master, m); err != nil {
			return err
		}
		s.returnedAt.Store(s.Clock.Now())
		return nil
	})
	_ = s.buffer.Save() // so that a restart does not send them again; the periodic save retries, and logs the error
	return err
}

// Unreturned calls add with ranges of queue offsets that cover the unacknowledged messages of the buffered checkpoints.
func (s *Service) Unreturned(add func(first metadata.Offset, last int64)) {
	checkpoints, _, _ := s.buffer.Records()
	for key, b := range setOf(checkpoints) {
		add(metadata.Offset{Topic: key.Topic, Group: key.Group, QueueID: key.QueueID, Offset: b.oldest(key)}, b.newest(key))
	}
}

// forgetReplicated drops the returned checkpoints once the commit log has them.
func (s *Service) forgetReplicated() {
	s.buffer.ForgetReturned(func() bool {
		at, _ := s.returnedAt.Load().(time.Time) // zero if they were returned before the start
		return s.Role.HasReplicatedSince(at)
	})
}

// RunReturn keeps sending buffered POP checkpoints and acks to master(), which is "" while no master is connected. It
// runs until ctx ends, or until the buffer is empty and mayBuffer is false.
func (s *Service) RunReturn(ctx context.Context, mayBuffer func() bool, master func() string) error {
	for ctx.Err() == nil && (mayBuffer() || s.HasBuffered()) {
		if addr := master(); addr != "" {
			if err := s.ReturnBuffered(ctx, addr); err != nil && ctx.Err() == nil {
				s.Log.Warn().Err(err).Msg("failed to send buffered pop checkpoints and acks to the master, retrying")
			}
		}
		s.forgetReplicated()
		s.pause(ctx)
	}
	return nil
}

// Run redelivers unacknowledged messages until ctx ends. It first stores the records that it buffered as a slave.
func (s *Service) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		err := s.buffer.GiveBack(ctx, 1, func(m *message.Message, reviveQueue int32) error {
			_, err := s.writeRecord(m, reviveQueue)
			return err
		})
		if err == nil {
			break
		}
		s.Log.Error().Err(err).Msg("failed to store the pop checkpoints and acks that this Broker buffered as a slave, retrying")
		s.pause(ctx)
	}
	s.forgetReplicated()
	return s.newReviver().Run(ctx)
}

// RunActing redelivers unacknowledged messages while this slave is the acting master.
func (s *Service) RunActing(ctx context.Context) error {
	s.initReviveOffsets()
	return s.newReviver().RunActing(ctx, s.buffer)
}

func (s *Service) pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-s.Clock.After(bufferRetryInterval):
	}
}
