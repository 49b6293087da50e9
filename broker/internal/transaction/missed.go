// SPDX-License-Identifier: Apache-2.0

// missed.go: checks that reach no producer do not count towards transactionCheckMax. Java counts them.

package transaction

import (
	"maps"
	"time"

	"rocketd/protocol/message"
)

// Each round stores a waiting half message again, so the transactions of a producer group that never returns could fill the
// disk before fileReservedTime ends their wait. Those older than missedGrace therefore share maxMissedBytes per round, which is
// 720 MiB a day at the default interval, and younger ones maxYoungMissedBytes. Beyond that their checks count.
const (
	missedGrace         = time.Hour
	maxMissedBytes      = 256 << 10
	maxYoungMissedBytes = 16 << 20
)

// missedChecks belongs to the goroutine that runs the check rounds.
type missedChecks struct {
	uncounted map[queuePos]bool // the copies whose check does not count

	// These describe the current round.
	byGroup    map[string]int // the number of missed checks by producer group
	oldBytes   int            // of the uncounted copies that are older than missedGrace
	youngBytes int            // of the others
}

// add records that the check of a copy has reached no producer.
func (m *missedChecks) add(copied *message.Message, now time.Time) {
	group, _ := copied.Property(message.PropProducerGroup)
	m.byGroup[group]++
	age := now.Sub(time.UnixMilli(copied.BornTimestampMs))
	if age < -missedGrace { // the producer's clock is wrong, so fileReservedTime would not end the wait
		return
	}
	used, limit := &m.youngBytes, maxYoungMissedBytes
	if age > missedGrace {
		used, limit = &m.oldBytes, maxMissedBytes
	}
	size := len(copied.Body) + len(copied.Properties)
	if *used+size > limit {
		return
	}
	*used += size
	m.uncounted[queuePos{copied.QueueID, copied.QueueOffset}] = true
}

// countedChecks returns how many checks of a half message count. A copy is stored before its check is sent, so its number
// includes that check. Nothing records whether the last check before the start has reached a producer.
func (s *Service) countedChecks(half *message.Message) (checks int, found bool) {
	checks, found = checkCount(half)
	if checks > 0 && (half.PhyOffset < s.start || s.missed.uncounted[queuePos{half.QueueID, half.QueueOffset}]) {
		checks--
	}
	return checks, found
}

// endMissedRound logs the missed checks of a round, and forgets the copies that it has passed.
func (s *Service) endMissedRound(queueID int32, next int64) {
	m := &s.missed
	for group, count := range m.byGroup {
		s.logger.Warn().Str("group", group).Int("transactions", count).Msg("transaction check-back failed: no producer of the group is online")
	}
	clear(m.byGroup)
	m.oldBytes, m.youngBytes = 0, 0
	maps.DeleteFunc(m.uncounted, func(at queuePos, _ bool) bool { return at.queueID == queueID && at.offset < next })
}
