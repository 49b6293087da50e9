// SPDX-License-Identifier: Apache-2.0

package clientnames

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

func TestTopicsGetTheirStoredNamesAndBack(t *testing.T) {
	for own, stored := range map[string]string{
		"T": "prod%T", "test%T": "prod%test%T", "TBW102": "TBW102", "%DLQ%G": "%DLQ%prod%G", "%RETRY%G": "%RETRY%prod%G", "%RETRY%a_b": "%RETRY%prod%a_b",
		"%RETRY%G_T": "%RETRY%prod%G_prod%T", "%RETRY%G+T": "%RETRY%prod%G+prod%T", "%LMQ%q": "%LMQ%prod%q", "%LMQ%$T$q": "%LMQ%$prod%T$q",
	} {
		require.Equal(t, stored, (&names{ns: "prod", popGroup: "G"}).topic(own))
		require.Equal(t, stored, (&names{ns: "prod", popGroup: "prod%G"}).topic(stored), "a forwarded request")
		require.Equal(t, own, toClient("prod").topic(stored))
	}
}

// requireOnlyNamesChange translates a body in which @ marks each name.
func requireOnlyNamesChange[B any](t *testing.T, code int32, body string) {
	t.Helper()
	translated, err := requests[code].body(&names{ns: "prod"}, &protocol.Command{Body: []byte(strings.ReplaceAll(body, "@", ""))})
	require.NoError(t, err)
	var want, got B
	require.NoError(t, rpc.DecodeBody(&protocol.Command{Body: []byte(strings.ReplaceAll(body, "@", "prod%"))}, &want))
	require.NoError(t, rpc.DecodeBody(&protocol.Command{Body: translated}, &got))
	require.Equal(t, want, got)
}

func TestOnlyTheNamesInABodyChange(t *testing.T) {
	requireOnlyNamesChange[protocol.BatchAckBody](t, protocol.BatchAckMessage, `{"brokerName":"b","acks":[{"c":"@G","t":"@T","r":"1","so":4,"pt":9,"b":"BQ=="}]}`)
	requireOnlyNamesChange[protocol.CheckClientConfigBody](t, protocol.CheckClientConfig,
		`{"group":"@G","subscriptionData":{"topic":"@T","subString":"a > '1'","expressionType":"SQL92","codeSet":[],"tagsSet":[]}}`)
	requireOnlyNamesChange[protocol.LockBatch](t, protocol.UnlockBatchMQ, `{"ConsumerGroup":"@G","clientId":"c","mqSet":[{"TOPIC":"@T","queueId":3}]}`)
	requireOnlyNamesChange[protocol.RequestMode](t, protocol.SetMessageRequestMode, `{"consumerGroup":"@G","topic":"@T","mode":"POP"}`)
	requireOnlyNamesChange[protocol.LiteSubscriptionBody](t, protocol.LiteSubscriptionCtl,
		`{"subscriptionSet":[{"action":"PARTIAL_ADD","group":"@G","topic":"@T","liteTopicSet":["a"]}]}`)
	requireOnlyNamesChange[protocol.GroupConfigList](t, protocol.UpdateAndCreateSubscriptionGroupList,
		`{"groupConfigList":[{"groupName":"@G","consumeEnable":false,"attributes":{"+a":"b","+consume.topics":"@T,@U","+lite.bind.topic":"@T"}}]}`)
	requireOnlyNamesChange[protocol.CreateTopicList](t, protocol.UpdateAndCreateTopicList,
		`{"topicConfigList":[{"topicName":"@T","readQueueNums":2,"attributes":{"+a":"b"}}]}`)
	requireOnlyNamesChange[deletionLists](t, protocol.DeleteSubscriptionGroupList, `{"topicList":["@T"],"groupNameList":["@G"],"cleanOffset":true}`)
}
