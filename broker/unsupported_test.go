// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestUnsupportedRequestsSayWhatToDo(t *testing.T) {
	b := newBareBroker(t, nil)
	for _, entry := range compat.Ledger {
		if entry.ID == "code-unused" || entry.ID == "code-acl1" { // Java 5.5.0 has no handler either
			continue
		}
		for _, code := range entry.Codes {
			response := b.call(code, "", "")
			require.Equal(t, protocol.RequestCodeNotSupported, response.Code)
			require.True(t, strings.HasPrefix(response.Remark, fmt.Sprintf(" request type %d not supported: rocketd ", code)), response.Remark)
		}
	}
}

// A request for one lite topic must not read or acknowledge the messages of the others in its parent topic.
func TestRequestsForALiteTopicAreRejected(t *testing.T) {
	b := newBareBroker(t, nil)
	for _, user := range []string{"alice", "bob"} {
		b.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("__LITE_TOPIC="+user)), "for "+user)
	}
	const queue = "consumerGroup=G topic=T queueId=0 liteTopic=alice "
	const pull = queue + "queueOffset=0 maxMsgNums=32 sysFlag=4 commitOffset=0 suspendTimeoutMillis=0 subscription=* subVersion=0"
	for code, fields := range map[int32]string{
		protocol.PullMessage:                pull,
		protocol.LitePullMessage:            pull,
		protocol.SearchOffsetByTimestamp:    queue + "timestamp=0",
		protocol.AckMessage:                 queue + "offset=0 extraInfo=0",
		protocol.ChangeMessageInvisibleTime: queue + "offset=0 extraInfo=0 invisibleTime=1000",
	} {
		response := b.call(code, fields, "")
		require.Equal(t, protocol.InvalidParameter, response.Code, protocol.RequestName(code))
		require.Contains(t, response.Remark, "lite topics")
		require.Empty(t, response.Body)
	}
}

func TestTopicAttributesWithoutEffectAreLogged(t *testing.T) {
	for attribute, warning := range map[string]string{
		"+reserve.time=720": "set archiveUrl", "+reserve.time=72": "",
		"+reserve.time=24": "does not shorten the retention", "+message.type=LITE": "enableLmq=true and enableMultiDispatch=true", "+reserve.time=-1": "",
	} {
		b, log := newBareBroker(t, nil), new(testkit.LogBuffer)
		b.log = zerolog.New(log).Level(zerolog.WarnLevel)
		b.mustCall(protocol.UpdateAndCreateTopic, "topic=T defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG order=false attributes="+attribute, "")
		require.Contains(t, log.String(), warning)
		require.Equal(t, warning == "", log.String() == "", log.String())
	}
}

// anomaly returns the first anomaly with this cause, or an empty one.
func anomaly(b *Broker, cause string) diagnostics.Discard {
	for _, a := range b.accounting.Diagnosis.Report().Anomalies {
		if a.Cause == cause {
			return a.Discard
		}
	}
	return diagnostics.Discard{}
}

func TestNewBatchCQTopicGetsOrdinaryQueues(t *testing.T) {
	b := newBareBroker(t, nil)
	require.Contains(t, b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", "attributes=+queue.type=BatchCQ"), "").Remark, "SimpleCQ")
	topic, _ := b.topics.Get("T")
	require.Equal(t, "SimpleCQ", topic.Attributes["queue.type"])
	item := string(message.AppendBatchItem(nil, 0, []byte("m"), ""))
	b.mustSend("T", "batch=true", item+item)
	require.Equal(t, []string{"m", "m"}, bodiesOf(t, b.mustCall(protocol.PullMessage, pullFields("T", 0, ""), "").Body))
}
