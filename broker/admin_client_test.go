// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func TestClientConnectionQueries(t *testing.T) {
	b := stagedTopic(t, nil)
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "CG", 0, false, "T"))
	body := func(code int32, fields string) string { return string(b.mustCall(code, fields, "").Body) }
	require.Equal(t, `{"connectionSet":[{"clientAddr":"10.0.0.1:999","clientId":"cid","language":"JAVA","version":513}]}`,
		body(protocol.GetProducerConnectionList, "producerGroup=P"))
	require.Equal(t, `{"data":{"P":[{"clientId":"cid","language":"JAVA","lastUpdateTimestamp":1700000003000,"remoteIP":"/10.0.0.1:999","version":513}]}}`,
		body(protocol.GetAllProducerInfo, ""))
	require.Equal(t, `{"groupList":["CG","G"]}`, body(protocol.QueryTopicConsumeByWho, "topic=T"))
	require.Equal(t, `{"groupList":[]}`, body(protocol.QueryTopicConsumeByWho, "topic=X"))
	require.Equal(t, `{"brokerAddr":"127.0.0.1:10911","topicList":["T"]}`, body(protocol.QueryTopicsByConsumer, "group=G"))
	require.Equal(t, `{"group":"CG","subscriptionData":{"classFilterMode":false,"codeSet":[97],"expressionType":"TAG","subString":"*","subVersion":1,"tagsSet":[],"topic":"T"},"topic":"T"}`,
		body(protocol.QuerySubscriptionByConsumer, "group=CG topic=T"))
	require.Equal(t, `{"group":"CG","topic":"X"}`, body(protocol.QuerySubscriptionByConsumer, "group=CG topic=X"))
	require.Contains(t, body(protocol.GetSystemTopicListFromBroker, ""), `"TBW102"`)
	b.requireResponses([]requestCase{{"no producer", protocol.GetProducerConnectionList, "producerGroup=X", "", 1, "the producer group[X] not exist"}})
}

// A pull consumer does not list its topics in heartbeats.
func TestPulledTopicsCountAsSubscribed(t *testing.T) {
	b := newBareBroker(t, nil)
	runStore(t, b.Broker)
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "OTHER"))
	for _, topic := range []string{"PULLED", "LEFT"} {
		b.mustSend(topic, "", "x")
		b.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G queueId=0 commitOffset=0 topic="+topic, "")
	}
	b.call(protocol.PullMessage, pullFields("PULLED", 0, "subscription=a||b sysFlag=4"), "")
	listed := func(fields string) (topics []string) {
		var stats protocol.ConsumeStats
		require.NoError(t, fastjson.Unmarshal(b.mustCall(protocol.GetConsumeStats, "consumerGroup=G "+fields, "").Body, &stats))
		for mq := range stats.OffsetTable {
			if mq.QueueID == 0 {
				topics = append(topics, mq.Topic)
			}
		}
		slices.Sort(topics)
		return topics
	}
	require.Equal(t, []string{"PULLED"}, listed(""))
	require.Empty(t, listed("topic=LEFT"))
	require.Equal(t, []string{"LEFT", "PULLED"}, listed("topicList=PULLED;LEFT"), "an explicit topicList is not filtered by subscriptions")
	require.Contains(t, string(b.mustCall(protocol.QuerySubscriptionByConsumer, "group=G topic=PULLED", "").Body),
		fmt.Sprintf(`"subString":"a||b","subVersion":%d,"tagsSet":["a","b"],"topic":"PULLED"}`, b.nowMs()))

	b.clock.Advance(10*time.Minute + time.Second)
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "OTHER"))
	b.clients.Scan()
	require.Empty(t, listed(""))
}

func TestBrokerConsumeStats(t *testing.T) {
	b := stagedTopic(t, nil)
	resp := string(b.mustCall(protocol.GetBrokerConsumeStats, "isOrder=false", "").Body)
	require.Contains(t, resp, `"brokerAddr":"127.0.0.1:10911"`)
	require.Contains(t, resp, `{"G":[{"consumeTps":0.0,"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:{"brokerOffset":3,"consumerOffset":2,"lastTimestamp":1700000001000,"pullOffset":2}`)
	require.Contains(t, resp, `"totalDiff":1,"totalInflightDiff":0`)
	require.NotContains(t, string(b.mustCall(protocol.GetBrokerConsumeStats, "isOrder=true", "").Body), `"topic":"T"`)
}

func TestDeleteGroup(t *testing.T) {
	b := stagedTopic(t, nil)
	b.mustCall(protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=false", "")
	_, ok := b.groups.Get("G")
	require.False(t, ok)
	_, ok = b.offsets.Query("G", "T", 0)
	require.True(t, ok)
	b.mustCall(protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=true", "")
	_, ok = b.offsets.Query("G", "T", 0)
	require.False(t, ok)
}

// Pulls of a forbidden topic are rejected immediately, and the setting is persisted.
func TestForbiddenTopicOfAGroup(t *testing.T) {
	b := stagedTopic(t, nil)
	body := func(fields string) string {
		return string(b.mustCall(protocol.UpdateAndGetGroupForbidden, fields, "").Body)
	}
	require.Equal(t, `{"group":"G","readable":true,"topic":"T"}`, body("group=G topic=T"))
	require.Equal(t, `{"group":"G","readable":false,"topic":"T"}`, body("group=G topic=T readable=false"))
	b.mustCall(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "T"))
	rejected := b.call(protocol.PullMessage, pullFields("T", 0, "sysFlag=0"), "")
	require.Equal(t, protocol.NoPermission, rejected.Code)
	require.Equal(t, "the consumer group[G] is forbidden for topic[T]", rejected.Remark)
	text, err := vfs.ReadFile(b.deps.FS, b.Config().StorePathRootDir+"/config/subscriptionGroup.json")
	require.NoError(t, err)
	require.Contains(t, string(text), `"forbiddenTable":{"G":{"T":4}}`)
	b.mustCall(protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=false", "")
	require.Equal(t, `{"group":"G","readable":true,"topic":"T"}`, body("group=G topic=T"), "a new group of the same name may read the topic")
	body("group=G topic=T readable=false")
	require.Equal(t, `{"group":"G","readable":true,"topic":"T"}`, body("group=G topic=T readable=true"))
	require.Equal(t, protocol.Success, b.call(protocol.PullMessage, pullFields("T", 0, "sysFlag=0"), "").Code)
	b.requireResponses([]requestCase{{"name", protocol.UpdateAndGetGroupForbidden, "group=../x topic=T readable=false", "", 29,
		`group "../x" or topic "T" is not a valid name`}})
}
