// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"fmt"
	"testing"
	"time"

	"rocketd/broker"
)

func TestAMessageThatItsTopicHasExpiredIsNotBlamedOnTheProducer(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.mqadmin("updateTopic -b " + brokerAddr + " -t orders -r 1 -w 2 -a +expire.after.seconds=5")
		time.Sleep(time.Second) // virtual time
		now := s.Clock.Now()
		id := fmt.Sprintf("0A000002000100000001%08X0001", now.Sub(time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, now.Location())).Milliseconds())
		m := s.send("")
		s.expect(id, "not-found", "the producer uses another cluster")
		time.Sleep(6 * time.Second)
		for _, missing := range []string{id, m.id, m.MsgID} {
			s.expect(missing, "not-found", "Messages of orders expire after 5 s", "Possible causes")
		}
	})
}

func TestAMissingMessageMayBeInTheArchive(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.ArchiveURL = "/cold" }, func(s *shop) {
		m := s.send("")
		s.status = map[string]string{"commitLogMinOffset": "4096"}
		s.expect("NONE", "not-found", "finds them only by their offset message ID")
		s.expect(m.MsgID[:30]+"01", "expired", "Its archive has only")
		s.failing = "orders"
		s.expect(m.MsgID[:30]+"01", "not-found?", "The archive of a may have the message")
	})
}
