// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestPermissionOfATopic(t *testing.T) {
	c := newCluster(t)
	out, errs, code := c.run("updateTopicPerm", "-b", masterAddr, "-t", "T1", "-p", "4")
	require.Equal(t, "update topic perm from 6 to 4 in 10.0.0.1:10911 success.\n"+
		"TopicConfig [topicName=T1, readQueueNums=8, writeQueueNums=8, perm=R--, topicFilterType=SINGLE_TAG, topicSysFlag=0, order=false, attributes={}].\n", out)
	require.Empty(t, errs)
	require.Zero(t, code)
	perm, _ := c.last().Field("perm")
	require.Equal(t, "4", perm)

	out, _, _ = c.run("updateTopicPerm", "-c", "DefaultCluster", "-t", "T1", "-p", "2", "-o", "json")
	require.JSONEq(t, `[{"brokerAddr":"10.0.0.1:10911","oldPerm":6,"perm":2,"topic":"T1"}]`, out)
}

// The topic route has 8 queues, but the second Broker has other queue counts.
func TestUpdateTopicPermChangesOnlyThePermission(t *testing.T) {
	c := newCluster(t)
	const second = "10.0.1.1:10911"
	c.broker(second)
	c.register("broker-b", 0, second, "T1", "T2")
	c.script(second, protocol.GetTopicConfig, response{body: `{"topicName":"T1","readQueueNums":16,"writeQueueNums":4,"perm":6,"order":true,"attributes":{"message.type":"FIFO"}}`})
	for _, where := range [][]string{{"-b", second}, {"-c", "DefaultCluster"}} {
		out, errs, _ := c.run(append([]string{"updateTopicPerm", "-t", "T1", "-p", "4"}, where...)...)
		require.Contains(t, out, "update topic perm from 6 to 4 in "+second+" success.\n")
		require.Empty(t, errs)
		var h protocol.CreateTopicHeader
		require.NoError(t, protocol.CodecOf[protocol.CreateTopicHeader]("rmq").Decode(c.last().Fields, &h))
		require.Equal(t, []any{int32(16), int32(4), int32(4), true, ""}, []any{h.ReadQueueNums, h.WriteQueueNums, h.Perm, h.Order, h.Attributes})
	}
}

func TestWritePermOnAllNameServers(t *testing.T) {
	c := newCluster(t)
	out, errs, code := runTool(t, c.network.Dial, "wipeWritePerm", "-b", "broker-a", "--strict", "-n", "dead:9876;"+nsAddr)
	require.Equal(t, "wipe write perm of broker[broker-a] in name server[dead:9876] Failed\n"+
		"wipe write perm of broker[broker-a] in name server[ns:9876] OK, 4\n", out)
	require.Contains(t, errs, "connect to dead:9876 failed")
	require.Equal(t, 1, code, "one NameServer missed the change")
	out, _, _ = c.run("addWritePerm", "-b", "broker-a", "-o", "json")
	require.JSONEq(t, `[{"brokerName":"broker-a","nameServer":"ns:9876","ok":true,"topicCount":4}]`, out)
}

func TestWritePermNeedsANameServer(t *testing.T) {
	_, errs, code := runTool(t, nil, "wipeWritePerm", "-b", "broker-a", "--strict")
	require.Contains(t, errs, "give -n or set NAMESRV_ADDR")
	require.Equal(t, 1, code)
}
