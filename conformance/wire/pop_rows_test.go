// SPDX-License-Identifier: Apache-2.0

// pop_rows_test.go: rows for POP, acknowledgement and change-invisible-time requests.

package wire

import (
	"bytes"
	"encoding/base64"
	"strings"

	"rocketd/protocol"
)

func popFields() []string {
	return []string{"consumerGroup", "{group}", "topic", "{topic}", "queueId", "0", "maxMsgNums", "32", "invisibleTime", "60000", "pollTime", "0",
		"bornTime", "0", "initMode", "0"}
}

// toPop creates a new topic with three messages. It must be new because a POP makes messages invisible.
func toPop(p *pair, n *names) {
	p.t.Helper()
	n.renew("topic", "group")
	topicAndGroup(p, n)
	for i := range 3 {
		send(p, n, i)
	}
	p.until("three messages to be read", toBroker, protocol.GetMaxOffset, n, func(a *Response) bool { return a.Field("offset") == "3" },
		"topic", "{topic}", "queueId", "0", "committed", "true")
}

// havePopped is toPop followed by a POP. It sets {receipt} to the second message's receipt handle, and {popTime} and
// {revive} to parts of that handle.
func havePopped(p *pair, n *names) {
	p.t.Helper()
	toPop(p, n)
	responses := p.must(toBroker, protocol.PopMessage, n, "", popFields()...)
	receipt := func(a *Response) string {
		return strings.Join([]string{"0", a.Field("popTime"), a.Field("invisibleTime"), a.Field("reviveQid"), "0 broker-a 0 1"}, " ")
	}
	n.put("receipt", receipt(responses[java]), receipt(responses[rocketd]))
	n.put("popTime", responses[java].Field("popTime"), responses[rocketd].Field("popTime"))
	n.put("revive", responses[java].Field("reviveQid"), responses[rocketd].Field("reviveQid"))
}

// popVaries matches the response fields that differ for every POP.
const popVaries = `^ext\.(popTime|reviveQid)$`

var ackParams = []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), int32s("queueId", "0"), text("extraInfo", "{receipt}"), int64s("offset", "1")}

func batchAck(entry string) string {
	return `{"acks":[` + entry + `],"brokerName":"broker-a"}`
}

func ackEntry(bits ...byte) string {
	return `{"b":"` + base64.StdEncoding.EncodeToString(bits) + `","c":"{group}","it":60000,"pt":{popTime},"q":0,"r":"0","rq":{revive},"so":0,"t":"{topic}"}`
}

// ackNotStored is the rule for an ack that cannot be stored because the group name is too long for a record.
var ackNotStored = &rule{rows: `^consumerGroup huge$`, Allowance: Allowance{Differs, "ack-not-stored", ""}, wantCode: protocol.MessageIllegal}

var filterCause = &rule{rows: `^(by a broken expression|expType (long|huge|odd))$`, Allowance: Allowance{SameShape, "filter-errors", `^remark$`}}

var popRows = []*family{
	{
		code: protocol.PopMessage, to: toBroker, json: true, each: toPop, varies: popVaries,
		allow: []*rule{propertyOrder, {rows: `^maxMsgNums (-1|min)$`, Allowance: Allowance{SameShape, "error-texts", `^remark$`}},
			filterCause,
			{rows: `^bornTime (-1|\+1)$`, Allowance: Allowance{Differs, "pop-born-time", ""}, wantCode: protocol.Success}},
		params: []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), queue("queueId", "0"), int32s("maxMsgNums", "32"), int64s("invisibleTime", "60000"),
			int64s("pollTime", "0"), int64s("bornTime", "0"), int32s("initMode", "0"), text("expType", "TAG"), text("exp", "*"), text("attemptId", "a")},
		rows: []row{
			{name: "one message", set: []string{"maxMsgNums", "1"}},
			{name: "33 messages", set: []string{"maxMsgNums", "33"}},
			{name: "invisible for centuries", set: []string{"invisibleTime", "9999999999999"}},
			{name: "any queue", set: []string{"queueId", "-1"}},
			{name: "an empty queue", set: []string{"queueId", "1"}},
			{name: "no queue", set: []string{"queueId", "4"}},
			{name: "by a tag", set: []string{"exp", "A"}},
			{name: "by an unused tag", set: []string{"exp", "none"}},
			{name: "by an expression", set: []string{"expType", "SQL92", "exp", "a > 1"}},
			{name: "by a broken expression", set: []string{"expType", "SQL92", "exp", "a >"}},
			{name: "unknown topic", set: []string{"topic", "{own}none"}},
			{name: "long poll times out", set: []string{"queueId", "1", "pollTime", "200"}},
		},
	},
	{
		code: protocol.PeekMessage, to: toBroker, json: true, prepare: toPop, allow: []*rule{propertyOrder},
		params: []param{text("topic", "{topic}"), queue("queueId", "0"), int32s("maxMsgNums", "32"), text("consumerGroup", "{group}")},
		rows:   []row{{name: "an empty queue", set: []string{"queueId", "1"}}, {name: "two messages", set: []string{"maxMsgNums", "2"}}},
	},
	{
		code: protocol.Notification, to: toBroker, json: true, prepare: toPop, allow: []*rule{filterCause},
		params: []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), queue("queueId", "0"), int64s("pollTime", "0"), int64s("bornTime", "0"),
			text("attemptId", "a"), text("expType", "TAG"), text("exp", "*")},
		rows: []row{
			{name: "an empty queue", set: []string{"queueId", "1"}},
			{name: "an empty queue, for a while", set: []string{"queueId", "1", "pollTime", "200"}},
			{name: "in order", set: []string{"order", "true"}},
			{name: "by an unused tag", set: []string{"exp", "none"}},
		},
	},
	{
		code: protocol.PollingInfo, to: toBroker, json: true, prepare: toPop,
		params: []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), queue("queueId", "0")},
	},
	{
		code: protocol.AckMessage, to: toBroker, json: true, prepare: havePopped, params: ackParams, allow: []*rule{ackNotStored},
		rows: []row{
			{name: "again"},
			{name: "offset below the minimum", set: []string{"offset", "-1"}},
			{name: "offset beyond the maximum", set: []string{"offset", "4"}},
			{name: "truncated receipt handle", set: []string{"extraInfo", "0 1 2"}},
			{name: "non-numeric receipt handle", set: []string{"extraInfo", "a b c d e f g h"}},
			{name: "by another group", set: []string{"consumerGroup", "{own}other"}},
			{name: "for another broker", set: []string{"extraInfo", "0 {popTime} 60000 {revive} 0 broker-x 0 1"}},
			{name: "unknown topic", set: []string{"topic", "{own}none"}},
			{name: "receipt handle of an unknown POP", set: []string{"extraInfo", "7 {popTime}7 60000 {revive} 0 broker-a 0 1"}},
			{name: "after the invisible time", set: []string{"extraInfo", "0 1700000000000 1000 {revive} 0 broker-a 0 1"}},
			{name: "of a pop before 1970", set: []string{"extraInfo", "-1 -5 -9223372036854775808 {revive} 0 broker-a 0 1"}},
			{name: "invisible for centuries", set: []string{"extraInfo", "0 {popTime} 9223372036854775807 {revive} 0 broker-a 0 1"}},
		},
	},
	{
		code: protocol.BatchAckMessage, to: toBroker, json: true, prepare: havePopped, body: batchAck(ackEntry(7)),
		rows: []row{
			{name: "no entries", body: new(batchAck(""))},
			{name: "no bits", body: new(batchAck(ackEntry()))},
			{name: "a list of bits", body: new(batchAck(strings.Replace(ackEntry(7), `"Bw=="`, "[7]", 1)))},
			{name: "more bits than messages", body: new(batchAck(ackEntry(255, 255, 255)))},
			{name: "ten megabytes of bits", body: new(batchAck(ackEntry(bytes.Repeat([]byte{255}, 10<<20)...)))},
			{name: "an entry that is null", body: new(batchAck("null"))},
			{name: "an empty entry", body: new(batchAck("{}"))},
			{name: "after the invisible time", body: new(batchAck(strings.Replace(ackEntry(7), `"pt":{popTime}`, `"pt":1700000000000`, 1)))},
			{name: "invisible for centuries", body: new(batchAck(strings.Replace(ackEntry(7), `"it":60000`, `"it":9223372036854775807`, 1)))},
			{name: "unknown topic", body: new(batchAck(strings.Replace(ackEntry(7), `{topic}`, `{own}none`, 1)))},
			{name: "negative queue ID", body: new(batchAck(strings.Replace(ackEntry(7), `"q":0`, `"q":-1`, 1)))},
			{name: "negative start offset", body: new(batchAck(strings.Replace(ackEntry(7), `"so":0`, `"so":-9223372036854775808`, 1)))},
			{name: "long names", body: new(`{"acks":[{"bitSet":"Bw==","consumerGroup":"{group}","invisibleTime":60000,"popTime":{popTime},"queueId":0,"retry":"0","reviveQueueId":{revive},"startOffset":0,"topic":"{topic}"}],"brokerName":"broker-a"}`)},
		},
	},
	{
		code: protocol.ChangeMessageInvisibleTime, to: toBroker, json: true, prepare: havePopped, varies: popVaries,
		params: append(append([]param{}, ackParams...), int64s("invisibleTime", "60000")),
		rows: []row{
			{name: "offset beyond the maximum", set: []string{"offset", "3"}},
			{name: "truncated receipt handle", set: []string{"extraInfo", "0 1 2"}},
			{name: "by another group", set: []string{"consumerGroup", "{own}other"}},
			{name: "after the invisible time", set: []string{"extraInfo", "0 1700000000000 1000 {revive} 0 broker-a 0 1"}},
			{name: "invisible for centuries", set: []string{"invisibleTime", "9999999999999"}},
		},
	},
	{code: protocol.PopRollback, to: toBroker, json: true},
}
