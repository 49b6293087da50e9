// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestForwardedMessagesAreNotDelayedAgain(t *testing.T) {
	const waits = "REAL_TOPIC\x01T\x02REAL_QID\x013\x02"
	for name, row := range map[string]struct {
		topic, properties string
		sysFlag           int32
		want              string
	}{
		"of a delay level":           {"T", "K\x01v\x02DELAY\x012\x02WAIT\x01true\x02" + waits, 0, "K\x01v\x02"},
		"of a committed transaction": {"T", "TRAN_MSG\x01true\x02DELAY\x012\x02" + waits, message.TranCommit, ""},
		"with a delivery time": {
			"T", "TIMER_DELAY_MS\x011500\x02TIMER_OUT_MS\x011795405265000\x02" + waits, 0,
			"TIMER_DELAY_MS\x011500\x02TIMER_OUT_MS\x011795405265000\x02", // these show that its delay is over
		},
		"with a delivery time that is far away": {
			message.TimerTopic, "TIMER_DELAY_MS\x011500\x02TIMER_OUT_MS\x011795405265000\x02" + waits, 0, "TIMER_DELIVER_MS\x011795405266000\x02",
		},
		"with an exact delivery time that is far away": {
			message.TimerTopic, "TIMER_DELIVER_MS\x011795405265432\x02TIMER_OUT_MS\x011795405265000\x02" + waits, 0, "TIMER_DELIVER_MS\x011795405265432\x02",
		},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := unscheduled(&message.Message{Topic: row.topic, Properties: row.properties, SysFlag: row.sysFlag | message.FlagCompressed}, 1000)
			require.NoError(t, err)
			require.Equal(t, &message.Message{Topic: "T", Properties: row.want, SysFlag: message.FlagCompressed}, out)
		})
	}
}

func TestMessagesAreForwardedOnlyToOtherWritableMasters(t *testing.T) {
	both := protocol.PermRead | protocol.PermWrite
	broker := func(name, cluster string, addrs map[int64]string) protocol.BrokerData {
		return protocol.BrokerData{BrokerName: name, Cluster: cluster, BrokerAddrs: addrs}
	}
	route := &protocol.TopicRoute{
		BrokerDatas: []protocol.BrokerData{
			broker("own", "C", map[int64]string{0: "own:1"}), broker("slaves", "C", map[int64]string{1: "slave:1"}),
			broker("full", "C", map[int64]string{0: "full:1"}), broker("far", "D", map[int64]string{0: "far:1"}),
			broker("good", "C", map[int64]string{0: "good:1", 1: "good:2"}),
		},
		QueueDatas: []protocol.QueueData{
			{BrokerName: "own", Perm: both, WriteQueueNums: 1}, {BrokerName: "slaves", Perm: both, WriteQueueNums: 1},
			{BrokerName: "full", Perm: protocol.PermRead, WriteQueueNums: 1}, {BrokerName: "far", Perm: both, WriteQueueNums: 1},
			{BrokerName: "good", Perm: both, WriteQueueNums: 2},
		},
	}
	require.Equal(t, []Queue{{"good", "good:1", 0}, {"good", "good:1", 1}},
		New(Deps{ClusterName: "C", BrokerName: "own"}).writableQueues(route))
}

// A POP redelivery keeps the properties of its producer. With WAIT=false a Java or 0.3.0 master would respond before its fsync.
func TestAForwardedMessageIsSentWithoutTheWaitProperty(t *testing.T) {
	m := &message.Message{Topic: "T", Properties: "K\x01v\x02WAIT\x01false\x02"}
	properties, _ := New(Deps{}).sendRequest(m).Field("properties")
	require.Equal(t, "K\x01v\x02", properties)
}
