// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/queuemap"
	"rocketd/protocol"
)

func TestUpdateStaticTopic(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetTopicConfig, response{code: protocol.TopicNotExist})
	c.script(masterAddr, protocol.UpdateAndCreateStaticTopic, response{})
	out, errs, _ := c.run("updateStaticTopic", "-c", "DefaultCluster", "-t", "S", "-qn", "2")
	require.Empty(t, errs)
	require.Equal(t, "static topic S on broker-a: logical queues [0 1]\n", out)
	require.Contains(t, string(c.last().Body), `"1":[{"bname":"broker-a","endOffset":-1,"gen":0,"logicOffset":0,"queueId":1,`)

	c.script(masterAddr, protocol.GetTopicConfig, response{body: `{"readQueueNums":8}`})
	_, errs, _ = c.run("updateStaticTopic", "-b", "broker-a", "-t", "S", "-qn", "2")
	require.Contains(t, errs, "S is an ordinary topic on broker-a")
}

func TestAStaticTopicGrowsWithoutMovingQueues(t *testing.T) {
	info := &protocol.ClusterInfo{ClusterAddrTable: map[string][]string{"C": {"a", "b", "c"}}}
	topic := staticTopic{}
	require.NoError(t, topic.grow(info, "S", []string{"a"}, 2, 5000))
	require.NoError(t, topic.grow(info, "S", []string{"b"}, 5, 5000))
	require.Equal(t, map[int32][]queuemap.Item{0: queuemap.Whole("a", 0), 1: queuemap.Whole("a", 1)}, topic["a"].Mapping.HostedQueues)
	require.Equal(t, map[int32][]queuemap.Item{2: queuemap.Whole("b", 0), 4: queuemap.Whole("b", 1)}, topic["b"].Mapping.HostedQueues)
	require.EqualValues(t, 6000, topic["c"].Mapping.Epoch)
	require.ErrorContains(t, topic.grow(info, "S", []string{"a"}, 5, 5000), "can only grow")
	delete(topic, "b")
	require.ErrorContains(t, topic.grow(info, "S", []string{"a"}, 9, 5000), "logical queue 2 is on 0 Brokers")
}
