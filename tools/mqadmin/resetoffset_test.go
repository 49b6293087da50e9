// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// A 4.x Broker resets only groups with online consumers, so mqadmin commits the offsets of other groups itself.
func TestResetOfAGroupWithoutConsumers(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.InvokeBrokerToResetOffset, response{code: protocol.ConsumerNotOnline, remark: "Consumer not online"})
	c.script(masterAddr, protocol.GetConsumeStats, response{body: `{"consumeTps":0.0,"offsetTable":{{"brokerName":"broker-a","queueId":1,"topic":"T1"}:{"brokerOffset":9,"consumerOffset":4}}}`})
	c.script(masterAddr, protocol.GetMaxOffset, response{fields: map[string]string{"offset": "9"}})
	out, errs, _ := c.run("skipAccumulatedMessage", "-g", "g1", "-t", "T1")
	require.Empty(t, errs)
	require.Equal(t, "#brokerName           #queueId              #brokerOffset         #consumerOffset       #timestampOffset      #rollbackOffset     \n"+
		"broker-a              1                     9                     4                     9                     9                   \n", out)
	require.Equal(t, protocol.UpdateConsumerOffset, c.last().Code)
	offset, _ := c.last().Field("commitOffset")
	require.Equal(t, "9", offset)
}

func TestResetOfOneQueueToItsBeginning(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: `{"table":{"brokerVersionDesc":"V5_5_0"}}`})
	out, errs, _ := c.run("resetOffsetByTime", "-g", "g1", "-t", "T1", "-s", "0", "-b", masterAddr, "-q", "2", "-o", "0")
	require.Empty(t, errs)
	require.Contains(t, out, "reset consumer offset to 0\n")
	offset, _ := c.last().Field("offset")
	require.Equal(t, "0", offset)
	require.Equal(t, protocol.InvokeBrokerToResetOffset, c.last().Code)
}

// A 4.x Broker would apply the reset request to all queues.
func TestResetOfOneQueueOfAnOldBroker(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: `{"table":{"brokerVersionDesc":"V4_9_7"}}`})
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{code: protocol.ConsumerNotOnline})
	line := []string{"resetOffsetByTime", "-g", "g1", "-t", "T1", "-s", "0", "-b", masterAddr, "-q", "2", "-o", "5"}
	_, errs, _ := c.run(line...)
	require.Empty(t, errs)
	require.Equal(t, protocol.UpdateConsumerOffset, c.last().Code)
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{"connectionSet":[{"clientId":"a"}]}`})
	_, errs, _ = c.run(line...)
	require.Contains(t, errs, "A broker of 4.x cannot reset one queue while consumers of the group are online")
	require.Equal(t, protocol.GetConsumerConnectionList, c.last().Code)
}

func TestTimesOfOptions(t *testing.T) {
	c := newCluster(t)
	_, errs, _ := c.run("resetOffsetByTime", "-g", "g1", "-t", "T1", "-s", "yesterday")
	require.Contains(t, errs, `the time "yesterday" is neither in milliseconds nor like 2026-01-31#13:00:00:000`)
	for _, line := range [][]string{
		{"resetOffsetByTime", "-g", "g1", "-t", "T1", "-s", "1766300000"},
		{"printMsg", "-t", "T1", "-b", "1766300000"},
		{"consumeMessage", "-t", "T1", "-s", "1766300000"},
		{"queryMsgByKey", "-t", "T1", "-k", "a", "-b", "1766300000"},
	} {
		_, errs, _ := c.run(line...)
		require.Contains(t, errs, "1766300000 is in January 1970: the time is in milliseconds, not in seconds", line)
	}
}

func TestResetToAnEarlyTime(t *testing.T) {
	for at, warns := range map[string]bool{"1": false, "1766300000": true} {
		c := newCluster(t)
		c.script(masterAddr, protocol.InvokeBrokerToResetOffset, response{body: `{"offsetTable":{}}`})
		_, errs, code := c.run("resetOffsetByTime", "-g", "g1", "-t", "T1", "-s", at, "--strict")
		require.Zero(t, code, errs)
		require.Equal(t, warns, errs != "", errs)
		sent, _ := c.last().Field("timestamp")
		require.Equal(t, at, sent)
	}
}

// Java's mqadmin clones all topics, so a script that relies on that must get a warning.
func TestCloneReportsSkippedTopics(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumeStats, response{body: `{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T1"}:{"consumerOffset":4},` +
		`{"brokerName":"broker-a","queueId":0,"topic":"T2"}:{"consumerOffset":5}}}`})
	out, errs, code := c.run("cloneGroupOffset", "-s", "g1", "-d", "g2", "-t", "T1", "--strict")
	require.Zero(t, code, errs)
	require.Contains(t, out, "clone group offset success")
	require.Equal(t, "warning: the offsets of g1 in other topics were not cloned; run the command for each of T2\n", errs)
}

func TestAnIgnoredCommitFailsACommandUnlessAResetFollows(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumeStats, response{body: `{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T1"}:{"consumerOffset":4}}}`})
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: `{"table":{"brokerVersionDesc":"V5_5_0"}}`})
	c.script(masterAddr, protocol.UpdateConsumerOffset, response{remark: "Offset has been previously reset"})
	out, errs := c.mustFail("cloneGroupOffset -s g1 -d g2 -t T1")
	require.NotContains(t, out, "success")
	require.Contains(t, errs, "ignores this offset")
	require.Contains(t, c.last().Fields, protocol.Field{Key: "rocketdReplaceReset", Value: "true"})
	_, errs, _ = c.run("resetOffsetByTime", "-g", "g2", "-t", "T1", "-s", "0", "-b", masterAddr, "-q", "0", "-o", "4")
	require.Empty(t, errs)
}
