// SPDX-License-Identifier: Apache-2.0

// trim.go: frees space in the properties of a message that the Broker stores again, as for a retry. A producer may use
// all 32,767 bytes, and the Broker adds properties each time. Java has no counterpart: it fails to store such a
// message.

package message

import (
	"slices"
	"strings"
)

// informational are the properties that Brokers and consumer libraries set and that delivery does not depend on, the least useful first.
var informational = [...]string{
	PropCRC32, PropWait, PropMinOffset, PropMaxOffset, PropConsumeStartTime, PropReconsumeTime, PropMaxReconsumeTimes,
	PropTimerEnqueueMs, PropTimerRollTimes, PropOriginGroup, PropFirstPopTime, PropTransactionID,
	PropTraceOn, PropMsgRegion, PropOriginMessageID, PropTimerDequeueMs,
	PropCluster, // last, because clients need it to reply to a request message
}

// TrimProperties removes informational properties until the text has at most maxBytes. It never removes
// a user's property, nor one that the message needs in its current topic. It reports whether that was enough.
func (m *Message) TrimProperties(maxBytes int) bool {
	if len(m.Properties) <= maxBytes {
		return true
	}
	var names []string
	switch m.Topic {
	case HalfTopic:
	case TransCheckMaxTimeTopic:
		names = []string{PropTransactionChecks}
	case ScheduleTopic, TimerTopic:
		names = []string{PropTransactionChecks, PropTranPreparedOffset}
	default:
		names = []string{PropRealTopic, PropRealQID, PropTransactionChecks, PropTranPreparedOffset}
	}
	props := m.Properties
	names = append(names, informational[:]...)
	if IsRetryTopic(m.Topic) { // there ORIGIN_GROUP keeps the message from other groups, so it goes last
		names = append(slices.DeleteFunc(names, func(name string) bool { return name == PropOriginGroup }), PropOriginGroup)
	}
	for _, name := range names {
		if len(props) <= maxBytes {
			break
		}
		props = RemoveProperty(props, name)
	}
	// Keep a final separator that follows a zero byte, because the store would add it again.
	if len(props) > maxBytes && !strings.HasSuffix(props, "\x00\x02") {
		props = strings.TrimSuffix(props, "\x02") // the final separator is optional, and the producer may have omitted it
	}
	m.Properties = props
	return len(props) <= maxBytes
}
