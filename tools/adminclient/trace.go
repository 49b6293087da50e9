// SPDX-License-Identifier: Apache-2.0

// trace.go: parses the message trace records that clients send to the trace topic. Java: TraceDataEncoder, TraceView.

package adminclient

import (
	"strconv"
	"strings"

	"rocketd/compat"
)

// TraceEvent is one trace record: a message was sent or consumed.
type TraceEvent struct {
	Type       string `json:"type"` // Pub: sent; Sub: consumed
	Group      string `json:"group"`
	ClientHost string `json:"clientHost"`
	TimeMs     int64  `json:"timestamp"`
	CostMs     int64  `json:"costTime"`
	Success    bool   `json:"success"`
}

// TraceOf returns the events for message ID id that m, a message of the trace topic, contains.
func (m *Message) TraceOf(id string) (events []TraceEvent) {
	for record := range strings.SplitSeq(string(m.Body), "\x02") {
		if event, ok := readTrace(strings.Split(record, "\x01"), id); ok {
			event.ClientHost = m.BornHost.Addr().String()
			events = append(events, event)
		}
	}
	return events
}

// readTrace parses a Pub or SubAfter record if it is about message id. Old clients omit the trailing fields.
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
		return TraceEvent{Type: "Sub", Group: at(8), TimeMs: long(7), CostMs: long(3), Success: compat.ParseBool(at(4))}, true
	}
	return TraceEvent{}, false
}
