// SPDX-License-Identifier: Apache-2.0

// reviveacting.go: POP redelivery on a slave that is acting master. Checkpoints and acks that the master had not
// processed are moved to the slave's buffer (Interim). Messages that no other master accepts wait there for their own.

package pop

import (
	"context"
	"time"

	"rocketd/protocol/message"
)

// interimRetryDelay is the delay after a failed redelivery.
const interimRetryDelay = 10 * time.Second

// RunActing redelivers unacknowledged popped messages on a slave that is acting master, until ctx ends.
func (s *Reviver) RunActing(ctx context.Context, n *Interim) error {
	defer n.queuesRead.Store(false)
	startMs := s.Clock.Now().UnixMilli()
	return s.loop(ctx, func(pastMs int64) {
		for id := range s.queues {
			if err := s.takeOver(int32(id), n); err != nil {
				s.reportFailure(id, err)
				return
			}
		}
		n.queuesRead.Store(pastMs >= startMs)
		for _, c := range n.due(pastMs, s.Clock.Now().UnixMilli()) {
			if ctx.Err() != nil {
				return
			}
			s.finishActing(n, c)
		}
	})
}

// takeOver moves the records that the master has not processed from a revive queue to the Interim.
func (s *Reviver) takeOver(id int32, n *Interim) error {
	q := &s.queues[id]
	for more := true; more; {
		from := q.next
		var err error
		more, err = s.read(q, id, func(m *message.Message) error { return n.take(m, id, s.BrokerName, true) })
		if q.next > from {
			s.Offsets.Commit(message.ReviveGroup, s.Topic, id, q.next-1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Reviver) finishActing(n *Interim, c *Checkpoint) {
	if !s.Known(c) { // topic or group is unknown here but may exist on the master, so retry later
		n.finished(c, s.Clock.Now().Add(interimRetryDelay).UnixMilli())
		return
	}
	for i := range c.count() {
		if c.Acked>>i&1 != 0 {
			continue
		}
		if err := s.revive(c, c.offset(i)); err != nil {
			s.Logger.Warn().Err(err).Str("topic", c.Topic).Str("group", c.Group).
				Msg("this acting master failed to redeliver an unacknowledged popped message; the message will be redelivered when a master is available")
			break
		}
		c.Acked |= 1 << i
	}
	if c.done() {
		s.Ended(c)
	}
	n.finished(c, s.Clock.Now().Add(interimRetryDelay).UnixMilli())
}
