// SPDX-License-Identifier: Apache-2.0

// broker_rows_test.go: rows for the send, pull, query and offset requests of clients to a Broker.

package wire

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// createTopic creates {topic} with two queues.
func createTopic(p *pair, n *names) {
	p.t.Helper()
	p.must(toBroker, protocol.UpdateAndCreateTopic, n, "", "topic", "{topic}", "defaultTopic", "TBW102", "readQueueNums", "2",
		"writeQueueNums", "2", "perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false")
}

// createGroup creates the consumer group {group}.
func createGroup(p *pair, n *names) {
	p.t.Helper()
	p.must(toBroker, protocol.UpdateAndCreateSubscriptionGroup, n, `{"groupName":"{group}"}`)
}

func topicAndGroup(p *pair, n *names) {
	createTopic(p, n)
	createGroup(p, n)
}

// uniq returns the client-generated message ID (UNIQ_KEY) of message i.
func uniq(i int) string { return fmt.Sprintf("7F0000010000%016X%04X", 0x1234, i) }

// sent holds the header fields that vary between sends. properties are appended after UNIQ_KEY.
type sent struct{ queueID, sysFlag, bornMs, flag, reconsumed, properties string }

// send sends message i to {topic}.
func (s sent) send(p *pair, n *names, i int) [2]*Response {
	p.t.Helper()
	return p.must(toBroker, protocol.SendMessageV2, n, fmt.Sprintf("body %d", i), "a", "{group}", "b", "{topic}", "c", "TBW102", "d", "4", "e", s.queueID,
		"f", s.sysFlag, "g", s.bornMs, "h", s.flag, "i", "UNIQ_KEY\x01"+uniq(i)+"\x02"+s.properties, "j", s.reconsumed, "k", "false", "m", "false")
}

// send stores a message in queue 0 of {topic}, and sets {offset} to its commit log offset and {msgId} to its ID.
func send(p *pair, n *names, i int) {
	p.t.Helper()
	responses := sent{queueID: "0", sysFlag: "0", bornMs: "1700000000000", flag: "0", reconsumed: "0",
		properties: "KEYS\x01key" + strconv.Itoa(i) + " both\x02TAGS\x01A\x02"}.send(p, n, i)
	var phyOffset, inside [2]string
	for side, a := range responses {
		id := a.Field("msgId")
		require.Contains(p.t, []int{32, 56}, len(id), id)
		at, err := strconv.ParseInt(id[len(id)-16:], 16, 64)
		require.NoError(p.t, err)
		phyOffset[side], inside[side] = strconv.FormatInt(at, 10), strconv.FormatInt(at+1, 10)
	}
	n.put("offset", phyOffset[java], phyOffset[rocketd])
	n.put("inside", inside[java], inside[rocketd])
	n.put("msgId", responses[java].Field("msgId"), responses[rocketd].Field("msgId"))
}

// threeMessages creates {topic} and {group} and stores three messages.
func threeMessages(p *pair, n *names) {
	topicAndGroup(p, n)
	for i := range 3 {
		send(p, n, i)
	}
	p.until("three messages to be read", toBroker, protocol.GetMaxOffset, n, func(a *Response) bool { return a.Field("offset") == "3" },
		"topic", "{topic}", "queueId", "0", "committed", "true")
	p.until("the index", toBroker, protocol.QueryMessage, n, func(a *Response) bool { return a.Code == 0 },
		"topic", "{topic}", "key", "key2", "maxNum", "1", "beginTimestamp", "0", "endTimestamp", "9999999999999")
}

// markEnd sets {next} to the max offset of queue 0 of {topic}.
func markEnd(p *pair, n *names) {
	p.t.Helper()
	ends := p.must(toBroker, protocol.GetMaxOffset, n, "", "topic", "{topic}", "queueId", "0", "committed", "false")
	n.put("next", ends[java].Field("offset"), ends[rocketd].Field("offset"))
}

// pullFields returns the header of a pull from queue 0 of topic, without long polling.
func pullFields(topic, offset, maxMsgNums string) []string {
	return []string{"consumerGroup", "{group}", "topic", topic, "queueId", "0", "queueOffset", offset, "maxMsgNums", maxMsgNums, "sysFlag", "4",
		"commitOffset", "0", "suspendTimeoutMillis", "0", "subscription", "*", "subVersion", "0", "expressionType", "TAG"}
}

// stored is a probe that pulls the messages stored in {topic} since markEnd.
var stored = probe{to: toBroker, code: protocol.PullMessage, fields: pullFields("{topic}", "{next}", "32")}

// anyQueue are sends with a negative queue ID, for which the Broker chooses the queue.
var anyQueue = []row{{name: "any queue", set: []string{"queueId", "-1", "e", "-1"}, unprobed: true}, {name: "lowest queue", set: []string{"queueId", "-2147483648", "e", "-2147483648"}, unprobed: true}}

var batchCQRule = &rule{rows: `^BatchCQ topic`, Allowance: Allowance{Differs, "batch-cq", ""}, wantCode: protocol.Success}

var emptyBodyRule = &rule{rows: `^without body$`, Allowance: Allowance{Differs, "earlier-input", ""}, wantCode: protocol.Success}

// sendRules apply to SEND_MESSAGE and SEND_MESSAGE_V2.
var sendRules = []*rule{
	emptyBodyRule,
	{rows: `^(batch|m) TRUE$`, Allowance: Allowance{Differs, "send-malformed", ""}, wantCode: protocol.MessageIllegal},
	{rows: `^(properties|i) `, Allowance: Allowance{SameShape, "uniq-key-form", `transactionId$|UNIQ_KEY$|size$`}},
	{Allowance: Allowance{SameSet, "send-properties", `properties$`}},
}

var sendRows = []*family{
	{
		code: protocol.SendMessage, to: toBroker, prepare: topicAndGroup, each: markEnd, after: []probe{stored}, body: "hello",
		params: []param{text("producerGroup", "{group}"), text("topic", "{topic}"), text("defaultTopic", "TBW102"), int32s("defaultTopicQueueNums", "4"),
			queue("queueId", "0"), int32s("sysFlag", "0"), int64s("bornTimestamp", "1700000000000"), int32s("flag", "0"),
			text("properties", "UNIQ_KEY\x01"+uniq(0)+"\x02TAGS\x01A\x02"), int32s("reconsumeTimes", "0"), boolean("unitMode", "false"),
			boolean("batch", "false"), int32s("maxReconsumeTimes", "16")},
		rows: anyQueue, allow: sendRules, varies: `ext\.queue(Id|Offset)`,
	},
	{
		code: protocol.SendMessageV2, to: toBroker, prepare: topicsOfAllKinds, each: markEnd, after: []probe{stored}, body: "hello",
		params: []param{text("a", "{group}"), text("b", "{topic}"), text("c", "TBW102"), int32s("d", "4"), queue("e", "0"), int32s("f", "0"),
			int64s("g", "1700000000000"), int32s("h", "0"), text("i", "UNIQ_KEY\x01"+uniq(0)+"\x02TAGS\x01A\x02"), int32s("j", "0"), boolean("k", "false"),
			int32s("l", "16"), boolean("m", "false"), text("n", "broker-a")},
		rows: kindRows, allow: sendRules,
	},
	{
		code: protocol.SendBatchMessage, to: toBroker, prepare: topicsOfAllKinds, each: markEnd, after: []probe{stored}, body: twoInABatch,
		params: []param{text("a", "{group}"), text("b", "{topic}"), queue("e", "0"), int32s("f", "0"), int64s("g", "1700000000000"), int32s("h", "0"),
			text("i", ""), int32s("j", "0"), boolean("k", "false"), boolean("m", "true")},
		rows: batchRows,
		allow: []*rule{
			{rows: `^(without|broken) body$|^half a batch$|^truncated in|^a length|^trailing bytes$|^negative body$|^too large`, Allowance: Allowance{Differs, "send-malformed", ""}, wantCode: protocol.MessageIllegal},
			batchCQRule,
			{rows: `^m `, Allowance: Allowance{SameShape, "uniq-key-form", `transactionId$|UNIQ_KEY$|size$`}},
			{Allowance: Allowance{SameSet, "send-properties", `properties$`}},
		},
	},
	{
		code: protocol.ConsumerSendMsgBack, to: toBroker, prepare: threeMessages,
		each: func(p *pair, n *names) {
			n.renew("group")
			createGroup(p, n)
		},
		params: []param{logOffset("offset", "{offset}"), text("group", "{group}"), int32s("delayLevel", "0"), text("originMsgId", "{msgId}"), text("originTopic", "{topic}"),
			boolean("unitMode", "false"), int32s("maxReconsumeTimes", "16")},
		rows: backRows,
	},
}

var backRows = []row{
	{name: "another topic", set: []string{"originTopic", "{own}none"}},
	{name: "another message", set: []string{"originMsgId", "x"}},
	{name: "unknown group", set: []string{"group", "{own}nobody"}},
	{name: "DLQ by maxReconsumeTimes", set: []string{"maxReconsumeTimes", "0"}},
	{name: "DLQ by negative delay level", set: []string{"delayLevel", "-1"}},
	{name: "fields of 5.x", set: []string{"bname", "broker-a", "lo", "true", "ns", "n"}},
}

// twoInABatch is the body of a batch: two messages, one with a property.
var twoInABatch = batchOf("first", "TAGS\x01A\x02UNIQ_KEY\x01"+uniq(1)+"\x02") + batchOf("second", "UNIQ_KEY\x01"+uniq(2)+"\x02")

func batchOf(body, properties string) string {
	be := func(n, bytes int) string {
		b := make([]byte, bytes)
		for i := range b {
			b[i] = byte(n >> (8 * (bytes - 1 - i)))
		}
		return string(b)
	}
	rest := be(0, 4) + be(0, 4) + be(0, 4) + be(len(body), 4) + body + be(len(properties), 2) + properties
	return be(len(rest)+4, 4) + rest
}

var pullParams = []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), int32s("queueId", "0"), int64s("queueOffset", "1"), int32s("maxMsgNums", "32"),
	int32s("sysFlag", "4"), int64s("commitOffset", "0"), int64s("suspendTimeoutMillis", "0"), text("subscription", "*"), int64s("subVersion", "0"),
	text("expressionType", "TAG"), int32s("maxMsgBytes", "1000")}

var propertyOrder = &rule{Allowance: Allowance{SameSet, "send-properties", `properties$`}}

var invalidFilter = &rule{
	rows: `^(broken expression|expressionType (long|huge|odd))$`, wantCode: protocol.SubscriptionParseFailed,
	Allowance: Allowance{Differs, "filter-incomplete", ""},
}

var pullRules = []*rule{propertyOrder, emptyFields, invalidFilter}

var emptyFields = &rule{Allowance: Allowance{SameCode, "pull-empty-fields", `^ext$`}}

var pullRows = []*family{
	{code: protocol.PullMessage, to: toBroker, prepare: pullsOfAllKinds, params: pullParams, rows: pullKinds, allow: pullRules},
	{code: protocol.LitePullMessage, to: toBroker, prepare: pullsOfAllKinds, params: pullParams, rows: pullKinds, allow: pullRules},
	{code: protocol.QueryMessage, to: toBroker, prepare: threeMessages, params: []param{text("topic", "{topic}"), text("key", "both"), int32s("maxNum", "32"),
		int64s("beginTimestamp", "0"), int64s("endTimestamp", "9999999999999"), boolean("_UNIQUE_KEY_QUERY", "false")},
		rows: queryKinds, varies: `ext\.indexLastUpdate`, allow: []*rule{propertyOrder}},
	{code: protocol.ViewMessageByID, to: toBroker, prepare: threeMessages, params: []param{text("topic", "{topic}"), logOffset("offset", "{offset}")},
		rows: []row{{name: "inside a message", set: []string{"offset", "{inside}"}}},
		allow: []*rule{propertyOrder, {rows: `^inside`, Allowance: Allowance{Differs, "view-inside", ""}, wantCode: protocol.SystemError},
			{rows: `^topic (long|huge|odd|unknown)`, Allowance: Allowance{Differs, "view-other-topic", ""}, wantCode: protocol.Success}}},
	{code: protocol.SearchOffsetByTimestamp, to: toBroker, prepare: threeStored, params: []param{text("topic", "{topic}"), int32s("queueId", "0"),
		int64s("timestamp", "1700000000000"), text("boundaryType", "LOWER")}, rows: slices.Concat(queueRows, boundaryRows)},
	{code: protocol.GetMaxOffset, to: toBroker, prepare: threeMessages, rows: queueRows, params: []param{text("topic", "{topic}"), int32s("queueId", "0"), boolean("committed", "true")}},
	{code: protocol.GetMinOffset, to: toBroker, prepare: threeMessages, rows: queueRows, params: []param{text("topic", "{topic}"), int32s("queueId", "0")}},
}

// threeStored is threeMessages, and sets {stored} to the store timestamp of the first message.
func threeStored(p *pair, n *names) {
	p.t.Helper()
	threeMessages(p, n)
	first := p.must(toBroker, protocol.GetEarliestMsgStoreTime, n, "", "topic", "{topic}", "queueId", "0")
	n.put("stored", first[java].Field("timestamp"), first[rocketd].Field("timestamp"))
}

// boundaryRows search for an offset by timestamp with the LOWER and UPPER boundary types.
var boundaryRows = []row{
	{name: "at the first", set: []string{"timestamp", "{stored}"}},
	{name: "after the last message", set: []string{"timestamp", "9999999999999"}},
	{name: "upper, before the first message", set: []string{"boundaryType", "UPPER"}},
	{name: "upper, after the last message", set: []string{"boundaryType", "UPPER", "timestamp", "9999999999999"}},
	{name: "upper in lowercase", set: []string{"boundaryType", "upper", "timestamp", "9999999999999"}},
	{name: "upper, unknown topic", set: []string{"boundaryType", "UPPER", "topic", "{own}none"}},
	{name: "upper of an empty queue", set: []string{"boundaryType", "UPPER", "queueId", "1"}},
}

// queryKinds are message queries with different index types, time ranges and limits.
var queryKinds = []row{
	{name: "by a key", set: []string{"indexType", "K"}},
	{name: "by a tag", set: []string{"indexType", "T", "key", "A"}},
	{name: "by an unused tag", set: []string{"indexType", "T", "key", "B"}},
	{name: "by the unique key", set: []string{"indexType", "U", "key", uniq(1)}},
	{name: "by the unique key, the old way", set: []string{"key", uniq(1), "_UNIQUE_KEY_QUERY", "true"}},
	{name: "by an unknown index type", set: []string{"indexType", "X"}},
	{name: "with a blank index type", set: []string{"indexType", ""}},
	{name: "with lastKey", set: []string{"lastKey", "x"}},
	{name: "reversed time range", set: []string{"beginTimestamp", "9999999999999", "endTimestamp", "0"}},
	{name: "time range before the first message", set: []string{"endTimestamp", "1700000000000"}},
	{name: "one of three", set: []string{"maxNum", "1"}},
}

// queueRows address LMQ, unknown and logical topics, unknown queues and other Brokers.
var queueRows = []row{
	{name: "LMQ topic", set: []string{"topic", "%LMQ%{own}none"}},
	{name: "unknown topic", set: []string{"topic", "{own}none"}},
	{name: "unknown queue", set: []string{"queueId", "7"}},
	{name: "logical topic", set: []string{"lo", "true"}},
	{name: "physical topic", set: []string{"lo", "false"}},
	{name: "broker name", set: []string{"bname", "broker-a", "ns", "n", "nsd", "true"}},
}

var committed = probe{to: toBroker, code: protocol.QueryConsumerOffset, fields: []string{"consumerGroup", "{group}", "topic", "{topic}", "queueId", "0"}}

// broadcastTo registers a broadcasting consumer of {group} that has consumed up to offset, and waits until the Brokers
// have stored that offset, which they do every 5 s.
func broadcastTo(p *pair, n *names, offset string) {
	p.t.Helper()
	p.must(toBroker, protocol.HeartBeat, n, strings.Replace(heartbeat, "CLUSTERING", "BROADCASTING", 1))
	p.must(toBroker, protocol.GetMaxOffset, n, "", "topic", "{topic}", "queueId", "0") // as a new client does
	p.must(toBroker, protocol.PullMessage, n, "", pullFields("{topic}", offset, "32")...)
	p.until("the broadcasting group's offset", toBroker, protocol.QueryConsumerOffset, n, func(a *Response) bool { return a.Field("offset") == offset },
		"consumerGroup", "{group}@broadcast", "topic", "{topic}", "queueId", "0")
}

var offsetRows = []*family{
	{
		code: protocol.UpdateConsumerOffset, to: toBroker, prepare: threeMessages, after: []probe{committed},
		each: func(p *pair, n *names) {
			n.renew("group")
			createGroup(p, n)
		},
		params: []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), int32s("queueId", "0"), int64s("commitOffset", "2")},
		allow:  []*rule{{rows: `^queueId (-1|min|max)$`, Allowance: Allowance{Differs, "offset-queue-bounds", ""}, wantCode: protocol.InvalidParameter}},
	},
	{
		code: protocol.QueryConsumerOffset, to: toBroker,
		prepare: func(p *pair, n *names) {
			threeMessages(p, n)
			p.must(toBroker, protocol.UpdateConsumerOffset, n, "", "consumerGroup", "{group}", "topic", "{topic}", "queueId", "0", "commitOffset", "2")
			broadcastTo(p, n, "1")
			p.must(toBroker, protocol.HeartBeat, n, strings.Replace(heartbeat, "{group}", "{group}_new", 1))
		},
		params: []param{text("consumerGroup", "{group}"), text("topic", "{topic}"), int32s("queueId", "0"), boolean("setZeroIfNotFound", "false")},
		rows: []row{{name: "broadcasting", set: []string{"consumerGroup", "{group}@broadcast"}}, {name: "broadcasting, queue not pulled", set: []string{"consumerGroup", "{group}@broadcast", "queueId", "1"}},
			{name: "a new group", set: []string{"consumerGroup", "{group}_new", "setZeroIfNotFound", "true"}},
			{name: "a new group, empty queue", set: []string{"consumerGroup", "{group}_new", "queueId", "1", "setZeroIfNotFound", "true"}}},
		allow: []*rule{{rows: `^a new group, empty queue$`, Allowance: Allowance{Differs, "offset-at-subscription", ""}, wantCode: protocol.Success}},
	},
}
