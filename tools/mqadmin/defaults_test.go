// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestSettingsResetToDefaultsAreReported(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetTopicConfig, response{body: `{"topicName":"T1","readQueueNums":16,"writeQueueNums":16,"perm":6,"order":true}`})
	for _, where := range [][]string{{"-b", masterAddr}, {"-c", "DefaultCluster"}} {
		_, errs, _ := c.run(append([]string{"updateTopic", "-t", "T1", "-r", "32"}, where...)...)
		require.Equal(t, "topic T1 at 10.0.0.1:10911: omitted options were reset to their defaults; it had -w 16 (now 8), -o true (now false). --keep keeps them\n", errs)
	}
	_, errs, _ := c.run("updateTopic", "-t", "T1", "-r", "32", "-w", "16", "-o", "true", "-c", "DefaultCluster")
	require.Empty(t, errs)

	group := protocol.NewGroupConfig("G")
	require.EqualValues(t, 16, group.RetryMaxTimes)
	c.script(masterAddr, protocol.GetAllSubscriptionGroupConfig, response{body: `{"subscriptionGroupTable":{"G":{"groupName":"G","consumeEnable":true,` +
		`"consumeFromMinEnable":false,"consumeBroadcastEnable":false,"consumeMessageOrderly":true,"retryQueueNums":1,"retryMaxTimes":3,"whichBrokerWhenConsumeSlowly":1,` +
		`"groupRetryPolicy":{"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000]}},` +
		`"notifyConsumerIdsChangedEnable":true}}}`})
	_, errs, _ = c.run("updateSubGroup", "-g", "G", "-q", "2", "-b", masterAddr)
	require.Equal(t, "group G at 10.0.0.1:10911: omitted options were reset to their defaults; it had -o true (now false), -r 3 (now 16), -p {\"customizedRetryPolicy\":{\"next\":[1000]},\"type\":\"CUSTOMIZED\"} (now none). --keep keeps them\n", errs)
	_, errs, _ = c.run("updateSubGroup", "-g", "New", "-q", "2", "-b", masterAddr)
	require.Empty(t, errs)
}

func TestKeepChangesNothingIfTheSettingsCannotBeRead(t *testing.T) {
	c := newCluster(t)
	for _, code := range []int32{protocol.GetTopicConfig, protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig} {
		c.script(masterAddr, code, response{code: protocol.NoPermission})
	}
	for _, args := range [][]string{{"updateTopic", "-t", "T1"}, {"updateSubGroup", "-g", "G"}} {
		_, errs, code := c.run(append(args, "--keep", "--strict", "-c", "DefaultCluster")...)
		require.Contains(t, errs, "--keep: nothing was changed")
		require.Equal(t, 1, code)
		help, _, _ := c.run(args[0], "-h")
		require.Contains(t, help, "--keep")
	}
	for _, req := range c.requests {
		require.NotContains(t, []int32{protocol.UpdateAndCreateTopic, protocol.UpdateAndCreateSubscriptionGroup}, req.Code)
	}
}

func TestBrokerRemarkOnAChangeIsPrinted(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.UpdateAndCreateTopic, response{remark: "40 messages lie in queues that nobody reads"})
	_, errs, code := c.run("updateTopic", "-t", "T1", "-r", "4", "-w", "4", "-c", "DefaultCluster", "--strict")
	require.Equal(t, "40 messages lie in queues that nobody reads\n", errs)
	require.Zero(t, code)
}
