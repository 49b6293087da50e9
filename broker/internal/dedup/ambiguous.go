// SPDX-License-Identifier: Apache-2.0

// ambiguous.go: message ids that several producers can share. A send with such an id may be a retry, or a distinct message of
// another thread, container or job. It is deduplicated only against a record whose response was never sent, so no record
// acknowledges two sends.

package dedup

import (
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// ambiguous reports whether another producer that the Broker cannot tell apart could send a distinct message with the
// same id.
func (t *Attempt) ambiguous() bool {
	switch t.Sender {
	case Proxy:
		return instanceOf(t.Message) == ""
	case Client:
		return isGoID(t.Key) || isGRPCID(t.Key)
	}
	return false
}

// isGoID recognises an id of the Go remoting client, in hex: address (4 bytes), process id (2), zeros (4), the time in whole
// seconds (4) and a counter that starts with the process (2). Java has a hash in place of the zeros, and milliseconds.
func isGoID(id string) bool { return len(id) == 32 && id[12:20] == "00000000" }

// isGRPCID recognises an id of the gRPC clients, in hex: version 1, MAC address (6 bytes), process id (2), second (4) and
// counter (4). It arrives over remoting from Java's Proxy, and from consumers that forward a message.
func isGRPCID(id string) bool { return len(id) == 34 && strings.HasPrefix(id, "01") }

func instanceOf(m *message.Message) string {
	instance, _ := m.Property(protocol.PropClientInstance)
	return instance
}

// Undelivered records that the response for the record at an offset was never sent. Within the given seconds, one send
// with an ambiguous id may be acknowledged with that record.
func (w *Window) Undelivered(phyOffset int64, seconds int32) {
	cs := &w.conns
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.undelivered) < maxTracked {
		cs.undelivered[phyOffset] = w.now() + second(seconds) + 1
	}
}

// takeUndelivered reports whether the response for the message at phyOffset was never sent, and clears that flag.
func (cs *conns) takeUndelivered(phyOffset int64) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	_, found := cs.undelivered[phyOffset]
	delete(cs.undelivered, phyOffset)
	return found
}

// chooseUndelivered treats a send whose id may not be unique as a duplicate only of an equal stored message whose
// response was never sent.
func (w *Window) chooseUndelivered(t *Attempt, known []*message.Message) Result {
	for _, m := range known {
		if !t.OneWay && sameContent(m, t.Message) && w.Counts(m) && w.conns.takeUndelivered(m.PhyOffset) {
			return Result{First: m}
		}
	}
	return Result{Doubt: Ambiguous}
}
