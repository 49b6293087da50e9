// SPDX-License-Identifier: Apache-2.0

// recallforwarded.go: a Proxy that repeats a send can leave a scheduled message in two replica groups. If an acting master
// forwards its copy to the group in which the message was recalled, that group drops it.

package broker

import (
	"math"
	"slices"

	"rocketd/broker/internal/replication"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

// maxRecordsOfKey is how many records with a message's UNIQ_KEY are read.
const maxRecordsOfKey = 64

// isForwardedDelivery reports whether a send comes from the timer of an acting master.
func isForwardedDelivery(req *protocol.Command, h *protocol.SendHeader) bool {
	if !replication.IsForwarded(req) {
		return false
	}
	_, delivered := message.Property(h.Properties, message.PropTimerOutMs)
	return delivered
}

// wasRecalledIn reports whether a store has the same send of a scheduled message, and its recall. In any doubt it returns false.
func wasRecalledIn(s *store.Store, h *protocol.SendHeader) bool {
	key, _ := message.Property(h.Properties, message.PropUniqKey)
	found, _, _, err := s.QueryIndex(message.TimerTopic, key, maxRecordsOfKey, 0, math.MaxInt64)
	if err != nil || key == "" {
		return false
	}
	var sent, recalled []string // due times; with a relative delay, the forwarded copy can have another
	for _, phyOffset := range found {
		m, err := store.HeaderOnly(s.Message(phyOffset))
		if err != nil {
			return false
		}
		topic, _ := m.Property(message.PropRealTopic)
		due, _ := m.Property(message.PropTimerOutMs)
		if m.UniqKey() != key || topic != h.Topic {
			continue
		}
		if target, isMarker := m.Property(message.PropTimerDelUniqKey); target == key {
			recalled = append(recalled, due)
		} else if !isMarker && m.BornTimestampMs == h.BornTimestampMs { // a producer that sends the message again sets a new time
			sent = append(sent, due)
		}
	}
	return slices.ContainsFunc(sent, func(due string) bool { return slices.Contains(recalled, due) })
}
