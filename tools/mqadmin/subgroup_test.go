// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

func TestUpdateSubGroup(t *testing.T) {
	c := newCluster(t)
	out, errs, _ := c.run("updateSubGroup", "-c", "DefaultCluster", "-g", "g1", "-r", "3", "-d", "true",
		"-p", `{"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":1000}}`, "--attributes", "+a=b,-c")
	require.Equal(t, "create subscription group to 10.0.0.1:10911 success.\n"+
		"SubscriptionGroupConfig{groupName=g1, consumeEnable=true, consumeFromMinEnable=false, consumeBroadcastEnable=true, consumeMessageOrderly=false, "+
		"retryQueueNums=1, retryMaxTimes=3, groupRetryPolicy=GroupRetryPolicy{type=EXPONENTIAL, "+
		"exponentialRetryPolicy=ExponentialRetryPolicy{initial=1000, max=7200000, multiplier=2}, customizedRetryPolicy=null}, brokerId=0, "+
		"whichBrokerWhenConsumeSlowly=1, notifyConsumerIdsChangedEnable=true, groupSysFlag=0, consumeTimeoutMinute=15, subscriptionDataSet=null, attributes={+a=b, -c=}}", out)
	require.Empty(t, errs)
	var sent protocol.GroupConfig
	require.NoError(t, fastjson.Unmarshal(c.last().Body, &sent))
	require.Equal(t, int32(3), sent.RetryMaxTimes)
	require.Equal(t, map[string]string{"+a": "b", "-c": ""}, sent.Attributes)
}

func TestUpdateSubGroupContinuesAfterARejection(t *testing.T) {
	c := newCluster(t)
	c.broker("10.0.1.1:10911")
	c.register("broker-b", 0, "10.0.1.1:10911")
	c.script(masterAddr, protocol.UpdateAndCreateSubscriptionGroup, response{code: protocol.SystemError, remark: "no"})
	out, errs, code := c.run("updateSubGroup", "-c", "DefaultCluster", "-g", "g1", "--strict")
	require.Contains(t, out, "create subscription group to 10.0.1.1:10911 success.\n")
	require.Contains(t, errs, "MQClientException: CODE: 1  DESC: no\n")
	require.Equal(t, 1, code)
}

func TestDeleteSubGroup(t *testing.T) {
	c := newCluster(t)
	out, errs, _ := c.run("deleteSubGroup", "-c", "DefaultCluster", "-g", "g1", "-r", "true")
	require.Equal(t, "delete subscription group [g1] from broker [10.0.0.1:10911] in cluster [DefaultCluster] success.\n", out)
	require.Empty(t, errs)
	out, _, _ = c.run("topicList")
	require.NotContains(t, out, "%RETRY%g1\n", "the group's retry topic is deleted too")
	clean, _ := c.requests[0].Field("cleanOffset")
	require.Equal(t, "true", clean)
}

func TestDeletedGroupsKeepTheirOffsets(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumeStats, response{body: `{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T1"}:{"brokerOffset":9,"consumerOffset":5}}}`})
	out, errs, _ := c.run("deleteSubGroup", "-b", masterAddr, "-g", "g1")
	require.Equal(t, "delete subscription group [g1] from broker [10.0.0.1:10911] success.\n", out)
	require.Contains(t, errs, "the offsets of g1 at 10.0.0.1:10911 are kept")
	require.Contains(t, errs, "use -r true to delete them")
	_, errs, _ = c.run("deleteSubGroup", "-b", masterAddr, "-g", "g1", "-r", "true")
	require.Empty(t, errs)
}
