// SPDX-License-Identifier: Apache-2.0

// trace.go: message traces: queryMsgTraceById reads them, sendMessage -m writes one. Java: QueryMsgTraceByIdSubCommand,
// TraceDataEncoder, TraceView, SendMessageTraceHookImpl. Codes: 12, 105, 310.

package mqadmin

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func queryMsgTraceByIDCommand() *command {
	return &command{
		name: "queryMsgTraceById", class: "QueryMsgTraceByIdSubCommand", failureText: "command failed", text: "Query a message trace.", run: queryMsgTraceByID,
		options: []option{
			{short: "i", long: "msgId", arg: true, required: true, text: "Message Id"},
			{short: "t", long: "traceTopic", arg: true, text: "The name value of message trace topic"},
			{short: "b", long: "beginTimestamp", arg: true, text: "Begin timestamp(ms). default:0, eg:1676730526212"},
			{short: "e", long: "endTimestamp", arg: true, text: "End timestamp(ms). default:Long.MAX_VALUE, eg:1676730526212"},
			{short: "c", long: "maxNum", arg: true, text: "The maximum number of messages returned by the query, default:64"},
		},
	}
}

func queryMsgTraceByID(s *session, o parsedOptions) error {
	q := adminclient.Query{Topic: message.TraceTopic, Key: o.text("i"), Kind: adminclient.IndexedKeys, Most: defaultQueryMax, ToMs: math.MaxInt64}
	if o.has("t") {
		q.Topic = o.text("t")
	}
	err := s.readTimes(o, map[string]*int64{"b": &q.FromMs, "e": &q.ToMs})
	if err == nil && o.has("c") {
		q.Most, err = parseInt32(o.text("c"))
	}
	if err != nil {
		return err
	}
	reports, err := s.Query(q)
	if err != nil {
		return err
	}
	var sent, consumed []adminclient.TraceEvent
	for _, m := range reports {
		for _, event := range m.TraceOf(q.Key) {
			if event.Type == "Pub" {
				sent = append(sent, event)
				s.showTrace("#ProducerGroup", "#SendTime", []adminclient.TraceEvent{event})
			} else {
				consumed = append(consumed, event)
			}
		}
	}
	groups := map[string][]adminclient.TraceEvent{}
	var order []string // consumer groups in order of first appearance
	for _, event := range consumed {
		if groups[event.Group] == nil {
			order = append(order, event.Group)
		}
		groups[event.Group] = append(groups[event.Group], event)
	}
	for _, group := range order {
		s.showTrace("#ConsumerGroup", "#ConsumerTime", groups[group])
	}
	return s.report(append(sent, consumed...))
}

// trace sends the trace record for a sent message, in the Java client's format.
func (s *session) trace(m outgoing, sent sentMessage, tags, keys string) error {
	if sent.origin.untraced {
		return errors.New("the broker has traceOn=false")
	}
	const normal = "0" // MessageType.Normal_Msg
	report := strings.Join([]string{
		"Pub", strconv.FormatInt(sent.origin.sentMs, 10), sent.origin.region, sent.origin.group, m.topic, m.id, cmp.Or(tags, "null"), cmp.Or(keys, "null"),
		sent.origin.addr, strconv.Itoa(len(m.body)), strconv.FormatInt(sent.origin.tookMs, 10), normal, sent.OffsetMsgID, "true",
	}, "\x01") + "\x02"
	targets, err := s.targets(message.TraceTopic)
	if err != nil {
		return err
	}
	traced := outgoing{topic: message.TraceTopic, body: []byte(report), id: s.messageID()}
	traced.properties = message.AppendProperty(traced.properties, message.PropKeys, strings.TrimSpace(m.id+message.KeySeparator+keys))
	traced.properties = message.AppendProperty(traced.properties, message.PropUniqKey, traced.id)
	_, err = s.sendTo(targets, traced)
	return err
}

func (s *session) showTrace(group, when string, events []adminclient.TraceEvent) {
	const row = "%-10s %-20s %-20s %-20s %-10s %-10s\n"
	s.printf(row, "#Type", group, "#ClientHost", when, "#CostTimes", "#Status")
	for _, e := range events {
		status := "failed"
		if e.Success {
			status = "success"
		}
		s.printf(row, e.Type, e.Group, e.ClientHost, formatTime(e.TimeMs, time.DateTime), strconv.FormatInt(e.CostMs, 10)+"ms", status)
	}
	s.printf("\n")
}
