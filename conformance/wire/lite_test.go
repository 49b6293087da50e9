// SPDX-License-Identifier: Apache-2.0

// lite_test.go: the requests for lite topics, on Brokers with light queues.

package wire

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// liteRows has a family for each code. The rows depend on each other, so they are the steps of liteScript.
var liteRows = []*family{
	{code: protocol.PopLiteMessage, to: toBroker, varies: popVaries},
	{code: protocol.LiteSubscriptionCtl, to: toBroker},
	{code: protocol.GetBrokerLiteInfo, to: toBroker, varies: `^body\.(cqTableSize|offsetTableSize|orderInfoCount|eventMapSize)$`},
	{code: protocol.GetParentTopicInfo, to: toBroker},
	{code: protocol.GetLiteTopicInfo, to: toBroker},
	{code: protocol.GetLiteClientInfo, to: toBroker},
	{code: protocol.GetLiteGroupInfo, to: toBroker},
	{code: protocol.TriggerLiteDispatch, to: toBroker},
}

func TestLiteTopics(t *testing.T) {
	chosen, err := target.Chosen()
	require.NoError(t, err)
	o := target.Options{Broker: map[string]string{"enableLmq": "true", "enableMultiDispatch": "true", "maxLiteSubscriptionCount": "2"}}
	verdicts := map[*family]*verdict{}
	for _, kind := range slices.DeleteFunc(chosen, func(k target.Kind) bool { return k == target.Java }) {
		t.Run(string(kind), func(t *testing.T) {
			p := pairOf(t, JSON, [2]*target.Cluster{java: target.New(t, target.Java, o), rocketd: target.New(t, kind, o)})
			s := &liteScript{p, newNames(), verdicts}
			s.setUp()
			s.deliveries()
			s.queries()
			s.rejections()
			s.takeover()
			s.lightQueues()
		})
	}
	for _, v := range verdicts {
		v.failed = t.Failed()
	}
	recordResults(t, verdicts)
}

type liteScript struct {
	*pair
	n        *names
	verdicts map[*family]*verdict
}

var (
	liteWording = &rule{Allowance: Allowance{SameShape, "error-texts", `^remark$`}}
	liteCounts  = &rule{Allowance: Allowance{SameShape, "lite-order-count", `^ext\.orderCountInfo$`}}
	liteLag     = &rule{Allowance: Allowance{SameCode, "lite-lag", `^body\.(lagTimestampTopK|earliestUnconsumedTimestamp|lastConsumeTime)`}}
)

// same sends a request once to each side, and compares the responses. fields has the form "k=v k=v".
func (s *liteScript) same(name string, code int32, fields, body string, want int32, allow ...*rule) [2]Exchange {
	s.t.Helper()
	responses := s.call(toBroker, s.requests(code, fields, body), responseTimeout)
	s.compareResponses(name, code, responses, want, allow...)
	return responses
}

func (s *liteScript) requests(code int32, fields, body string) [2]Request {
	kvs := []KV{}
	for pair := range strings.FieldsSeq(fields) {
		key, value, _ := strings.Cut(pair, "=")
		kvs = append(kvs, KV{key, value})
	}
	return s.n.requests(code, kvs, body)
}

func (s *liteScript) compareResponses(name string, code int32, responses [2]Exchange, want int32, allow ...*rule) {
	s.t.Helper()
	require.NotNil(s.t, responses[java].Response, "%s: Java: %s", name, responses[java].describe())
	f, v := &family{code: code, to: toBroker, varies: `^ext\.(popTime|invisibleTime)$`}, &verdict{}
	if at := slices.IndexFunc(liteRows, func(f *family) bool { return f.code == code }); at >= 0 {
		if f = liteRows[at]; s.verdicts[f] == nil {
			s.verdicts[f] = v
		}
		v = s.verdicts[f]
	}
	rules := slices.Concat(allow, []*rule{propertyOrder}, f.rules(name))
	var allowed []Allowance
	for _, r := range rules {
		allowed = append(allowed, r.Allowance)
	}
	rest, used := Judge(Compare(responses[java], responses[rocketd], f.scope(s.n)), allowed)
	for _, d := range rest {
		s.t.Errorf("%s: %v", name, d)
	}
	f.recordUsedRules(s.pair, name, rules, used, responses, v)
	require.Equal(s.t, want, responses[rocketd].code(), "%s: Java: %s, rocketd: %s", name, responses[java].describe(), responses[rocketd].describe())
}

func (s *liteScript) setUp() {
	s.must(toBroker, protocol.UpdateAndCreateTopic, s.n, "", "topic", "{topic}", "defaultTopic", "TBW102", "readQueueNums", "1", "writeQueueNums", "1",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "order", "false", "attributes", "+message.type=LITE,+lite.topic.expiration=60")
	s.createGroup("{group}", `"+lite.bind.topic":"{topic}","+lite.sub.model":"Exclusive"`)
	s.createGroup("{group}Plain", "")
	for i := range 3 {
		sent{queueID: "0", sysFlag: "0", bornMs: "1700000000000", flag: "0", reconsumed: "0", properties: "__LITE_TOPIC\x01a\x02"}.send(s.pair, s.n, i)
	}
	s.until("three messages", toBroker, protocol.GetMaxOffset, s.n, func(r *Response) bool { return r.Field("offset") == "3" },
		"topic", "%LMQ%${topic}$a", "queueId", "0", "committed", "true")
}

func (s *liteScript) createGroup(name, attributes string) {
	s.must(toBroker, protocol.UpdateAndCreateSubscriptionGroup, s.n, `{"groupName":"`+name+`","attributes":{`+attributes+`}}`)
}

func subscription(action, client, group, more string) string {
	return fmt.Sprintf(`{"subscriptionSet":[{"action":%q,"clientId":%q,"group":%q,"topic":"{topic}",%s}]}`, action, client, group, more)
}

const (
	litePop = "clientId=c consumerGroup={group} topic={topic} invisibleTime=60000 bornTime=0 "
	liteAck = "consumerGroup={group} topic={topic} queueId=0 liteTopic=a extraInfo={receipt} "
)

// pop waits for two messages, and sets {receipt}. rocketd must complete one long poll. Java can miss the notification
// of a parked pop, so it is polled instead.
func (s *liteScript) pop(name, counts string, allow ...*rule) {
	s.t.Helper()
	call := func(side int, code int32, fields string) Exchange {
		return s.sides[toBroker][side].Call(s.requests(code, fields, "")[side], s.form, target.WaitTimeout)
	}
	var got [2]Exchange
	got[rocketd] = call(rocketd, protocol.PopLiteMessage, litePop+"maxMsgNum=2 pollTime=9000")
	require.Eventually(s.t, func() bool {
		if got[java] = call(java, protocol.PopLiteMessage, litePop+"maxMsgNum=2 pollTime=0"); got[java].code() != protocol.PollingTimeout {
			return true
		}
		call(java, protocol.TriggerLiteDispatch, "group={group} clientId=c")
		return false
	}, target.WaitTimeout, 100*time.Millisecond, name)
	s.compareResponses(name, protocol.PopLiteMessage, got, protocol.Success, allow...)
	require.Equal(s.t, counts, got[rocketd].Response.Field("orderCountInfo"), name)
	receipt := func(side int) string { return "0 " + got[side].Response.Field("popTime") + " 60000 999 0 broker-a 0 0" }
	s.n.put("receipt", receipt(java), receipt(rocketd))
}

func (s *liteScript) notification(name, hasMsg string) {
	s.t.Helper()
	got := s.same("notification, "+name, protocol.Notification, litePop+"isLiteConsumer=true queueId=-1 pollTime=0", "", protocol.Success)
	require.Equal(s.t, hasMsg, got[rocketd].Response.Field("hasMsg"), name)
}

func (s *liteScript) deliveries() {
	s.same("unknown client", protocol.PopLiteMessage, litePop+"maxMsgNum=2 pollTime=0", "", protocol.PollingTimeout)
	s.notification("before the subscription", "false")
	s.same("subscribe", protocol.LiteSubscriptionCtl, "", subscription("PARTIAL_ADD", "c", "{group}", `"liteTopicSet":["a"]`), protocol.Success)
	s.notification("ready", "true")
	s.pop("first delivery", "0;0")
	s.notification("blocked", "false")
	s.same("blocked", protocol.PopLiteMessage, litePop+"maxMsgNum=2 pollTime=0", "", protocol.PollingTimeout)
	s.same("ack beyond the end", protocol.AckMessage, liteAck+"offset=9", "", protocol.NoMessage)
	s.same("ack", protocol.AckMessage, liteAck+"offset=0", "", protocol.Success)
	s.same("change after the ack", protocol.ChangeMessageInvisibleTime, liteAck+"offset=0 invisibleTime=100 suspend=false", "", protocol.Success)
	s.same("change", protocol.ChangeMessageInvisibleTime, liteAck+"offset=1 invisibleTime=100 suspend=false", "", protocol.Success)
	s.pop("second delivery", "0 qo0%1 1;0", liteCounts)
	s.same("suspend", protocol.ChangeMessageInvisibleTime, liteAck+"offset=1 invisibleTime=100 suspend=true", "", protocol.Success)
	s.pop("after a suspension", "0 qo0%1 1;0", liteCounts)
	s.same("offset option", protocol.LiteSubscriptionCtl, "",
		subscription("PARTIAL_ADD", "c", "{group}", `"liteTopicSet":["a"],"offsetOption":{"type":"POLICY","value":1}`), protocol.Success)
	s.same("synchronize", protocol.LiteSubscriptionCtl, "", subscription("COMPLETE_ADD", "c", "{group}", `"liteTopicSet":["a"]`), protocol.Success)
	s.pop("from the start", "0;0")
	s.same("ack again", protocol.AckMessage, liteAck+"offset=0", "", protocol.Success)
}

func (s *liteScript) queries() {
	const client = "parentTopic={topic} group={group} maxCount=10 clientId="
	s.same("Broker", protocol.GetBrokerLiteInfo, "", "", protocol.Success, &rule{Allowance: Allowance{SameSet, "hash-order", `Meta$`}})
	s.same("parent", protocol.GetParentTopicInfo, "topic={topic}", "", protocol.Success)
	s.same("lite topic", protocol.GetLiteTopicInfo, "parentTopic={topic} liteTopic=a", "", protocol.Success)
	s.same("unknown lite topic", protocol.GetLiteTopicInfo, "parentTopic={topic} liteTopic=none", "", protocol.Success)
	s.same("client", protocol.GetLiteClientInfo, client+"c", "", protocol.Success, liteLag)
	s.same("unknown client", protocol.GetLiteClientInfo, client+"none", "", protocol.Success)
	s.same("group", protocol.GetLiteGroupInfo, "group={group} topK=5", "", protocol.Success, liteLag)
	s.same("group in a lite topic", protocol.GetLiteGroupInfo, "group={group} topK=5 liteTopic=a", "", protocol.Success)
	s.same("group in an unknown lite topic", protocol.GetLiteGroupInfo, "group={group} topK=5 liteTopic=none", "", protocol.Success)
	s.same("dispatch", protocol.TriggerLiteDispatch, "group={group}", "", protocol.Success)
}

func (s *liteScript) rejections() {
	s.same("no body", protocol.LiteSubscriptionCtl, "", "", protocol.IllegalOperation)
	s.same("no entry", protocol.LiteSubscriptionCtl, "", `{"subscriptionSet":[]}`, protocol.IllegalOperation)
	s.createGroup("{group}All", `"+lite.bind.topic":"{topic}","+lite.sub.wildcard":"true"`)
	s.same("wildcard", protocol.LiteSubscriptionCtl, "", subscription("PARTIAL_ADD", "w", "{group}All", `"liteTopicSet":["a"]`), protocol.IllegalOperation, liteWording)
	s.same("unbound group", protocol.LiteSubscriptionCtl, "", subscription("COMPLETE_ADD", "p", "{group}Plain", `"liteTopicSet":[]`), protocol.InvalidParameter,
		&rule{Allowance: Allowance{Differs, "lite-subscriptions", ""}, wantCode: protocol.InvalidParameter})
	s.same("33 messages", protocol.PopLiteMessage, litePop+"maxMsgNum=33 pollTime=0", "", protocol.InvalidParameter, liteWording)
	for topic, code := range map[string]int32{"TBW102": protocol.InvalidParameter, "none": protocol.TopicNotExist} {
		s.same("pop from "+topic, protocol.PopLiteMessage, strings.Replace(litePop, "{topic}", topic, 1)+"maxMsgNum=1 pollTime=0", "", code, liteWording)
		s.same("parent "+topic, protocol.GetParentTopicInfo, "topic="+topic, "", code, liteWording)
		s.same("lite topic of "+topic, protocol.GetLiteTopicInfo, "liteTopic=a parentTopic="+topic, "", code, liteWording)
	}
	s.same("pop by an unbound group", protocol.PopLiteMessage, strings.Replace(litePop, "{group}", "{group}Plain", 1)+"maxMsgNum=1 pollTime=0", "", protocol.InvalidParameter, liteWording)
	s.same("client of an unbound group", protocol.GetLiteClientInfo, "parentTopic={topic} group={group}Plain clientId=c", "", protocol.InvalidParameter, liteWording)
	s.same("unbound group", protocol.GetLiteGroupInfo, "group={group}Plain topK=1", "", protocol.InvalidParameter)
	s.same("dispatch to an unbound group", protocol.TriggerLiteDispatch, "group={group}Plain", "", protocol.InvalidParameter)
}

// takeover compares the notification of a client that loses an exclusive lite topic, and the quota.
func (s *liteScript) takeover() {
	for _, side := range s.sides[toBroker] {
		side.pushed = nil
	}
	s.same("takeover", protocol.LiteSubscriptionCtl, "", subscription("PARTIAL_ADD", "d", "{group}", `"liteTopicSet":["a"]`), protocol.Success)
	s.same("second subscription", protocol.LiteSubscriptionCtl, "", subscription("PARTIAL_ADD", "d", "{group}", `"liteTopicSet":["b"]`), protocol.Success)
	s.same("quota", protocol.LiteSubscriptionCtl, "", subscription("PARTIAL_ADD", "d", "{group}", `"liteTopicSet":["c"]`), protocol.LiteSubscriptionQuotaExceeded, liteWording)
	for i, side := range s.sides[toBroker] {
		require.Len(s.t, side.pushed, 1, s.kinds[i])
		got := side.pushed[0]
		require.Equal(s.t, []any{protocol.NotifyUnsubscribeLite, "c", s.n.expand(i, "{group}"), "a"},
			[]any{got.Code, got.Field("clientId"), got.Field("consumerGroup"), got.Field("liteTopic")})
	}
	s.same("unsubscribe", protocol.LiteSubscriptionCtl, "", subscription("PARTIAL_REMOVE", "d", "{group}", `"liteTopicSet":["a"]`), protocol.Success)
	s.same("leave", protocol.LiteSubscriptionCtl, "", subscription("COMPLETE_REMOVE", "d", "{group}", `"liteTopicSet":[]`), protocol.Success)
	s.same("no subscriber", protocol.GetLiteTopicInfo, "parentTopic={topic} liteTopic=b", "", protocol.Success)
}
