// SPDX-License-Identifier: Apache-2.0

// same.go: compares the content of a stored record with that of a send.

package dedup

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"rocketd/protocol/message"
)

// perAttempt are the properties that servers and clients rewrite for each attempt.
var perAttempt = []string{
	message.PropMsgRegion, message.PropTraceOn, message.PropCluster, message.PropWait, message.PropCRC32, message.PropRealTopic,
	message.PropRealQID, message.PropTimerOutMs, message.PropTransactionID, message.PropBornTimestamp, message.PropTraceContext,
	message.PropInnerMultiOffset,
}

// The properties of tracing libraries, in lower case. Each attempt is its own span.
var (
	traceNames    = []string{"traceparent", "tracestate", "b3", "sw8", "uber-trace-id", "x-amzn-trace-id"}
	tracePrefixes = []string{"x-b3-", "sw8-", "x-datadog-", "pinpoint-"}
)

func changesPerAttempt(name, _ string) bool {
	lower := strings.ToLower(name)
	return slices.Contains(perAttempt, name) || slices.Contains(traceNames, lower) ||
		slices.ContainsFunc(tracePrefixes, func(prefix string) bool { return strings.HasPrefix(lower, prefix) })
}

// stableProperties returns the properties that the application set.
func stableProperties(m *message.Message) map[string]string {
	all := message.ParseProperties(m.Properties)
	maps.DeleteFunc(all, changesPerAttempt)
	if at, err := netip.ParseAddrPort(all[message.PropBornHost]); err == nil {
		all[message.PropBornHost] = at.Addr().String() // a Proxy records the client's port, which differs per connection
	}
	return all
}

func sameContent(a, b *message.Message) bool {
	return a.Flag == b.Flag && a.SysFlag&message.TranMask == b.SysFlag&message.TranMask && a.ReconsumeTimes == b.ReconsumeTimes &&
		bytes.Equal(a.Body, b.Body) && maps.Equal(stableProperties(a), stableProperties(b))
}

// Target returns the topic and queue from which consumers get a message, even while it waits in a system topic.
func Target(m *message.Message) (topic string, queueID int32) {
	switch m.Topic {
	case message.ScheduleTopic, message.TimerTopic, message.HalfTopic:
		if topic, queueID, err := m.RealTarget(); err == nil {
			return topic, queueID
		}
	}
	return m.Topic, m.QueueID
}
