// SPDX-License-Identifier: Apache-2.0

// trace.go: parses the message trace records that clients and Proxies send to the trace topic. Java: TraceDataEncoder, TraceView.

package adminclient

import (
	"cmp"
	"net/netip"
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol/message"
)

// TraceEvent is one trace record: a message was sent or consumed.
type TraceEvent struct {
	Type       string `json:"type"` // Pub: sent; Sub: consumed
	Group      string `json:"group"`
	ClientHost string `json:"clientHost"`
	TimeMs     int64  `json:"timestamp"`
	CostMs     int64  `json:"costTime"`
	Success    bool   `json:"success"`
	ClientID   string `json:"clientId,omitempty"` // of a gRPC client
	Request    string `json:"-"`                  // pairs a delivery with its outcome
}

// DeliveryTrace is the Type of the events that DeliveriesOf returns.
const DeliveryTrace = "SubBefore"

// IsDeadLetter reports whether the event stands for a Proxy's move of the message to the dead-letter queue.
func (e TraceEvent) IsDeadLetter() bool {
	return strings.HasPrefix(e.Request, diagnostics.DeadLetterTrace+"-")
}

// TraceOf returns the sends and outcomes for message ID id that m, a message of the trace topic, contains.
func (m *Message) TraceOf(id string) []TraceEvent { return m.traceEvents(id, false) }

// DeliveriesOf is TraceOf for the starts of consumption.
func (m *Message) DeliveriesOf(id string) []TraceEvent { return m.traceEvents(id, true) }

func (m *Message) traceEvents(id string, deliveries bool) (events []TraceEvent) {
	client, _ := m.Property(diagnostics.TracedClientProperty)
	host := m.BornHost.Addr()
	if text, _ := m.Property(message.PropBornHost); client != "" { // a Java Broker has stored the Proxy's address
		host, _ = netip.ParseAddr(text)
	}
	for record := range strings.SplitSeq(string(m.Body), "\x02") {
		if event, ok := readTrace(strings.Split(record, "\x01"), id); ok && deliveries == (event.Type == DeliveryTrace) {
			event.ClientHost, event.ClientID = cmp.Or(host, m.BornHost.Addr()).String(), client
			events = append(events, event)
		}
	}
	return events
}

// readTrace parses a Pub, SubBefore or SubAfter record if it is about message id. Old clients omit the trailing fields.
func readTrace(f []string, id string) (TraceEvent, bool) {
	at := func(i int) string {
		if i < len(f) {
			return f[i]
		}
		return ""
	}
	long := func(i int) int64 { n, _ := strconv.ParseInt(at(i), 10, 64); return n } // 0 for a missing field
	switch {
	case f[0] == "Pub" && at(5) == id:
		success := at(13)
		if len(f) == 13 {
			success = at(12)
		}
		return TraceEvent{Type: "Pub", Group: at(3), TimeMs: long(1), CostMs: long(10), Success: compat.ParseBool(success)}, true
	case f[0] == "SubAfter" && at(2) == id:
		return TraceEvent{Type: "Sub", Group: at(8), TimeMs: long(7), CostMs: long(3), Success: compat.ParseBool(at(4)), Request: at(1)}, true
	case f[0] == DeliveryTrace && at(5) == id:
		return TraceEvent{Type: DeliveryTrace, Group: at(3), TimeMs: long(1), Request: at(4)}, true
	}
	return TraceEvent{}, false
}
