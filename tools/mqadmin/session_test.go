// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// mustFail runs a command line with --strict and requires exit code 1.
func (c *cluster) mustFail(line string) (out, errs string) {
	c.t.Helper()
	out, errs, code := c.run(append(strings.Fields(line), "--strict")...)
	require.Equal(c.t, 1, code, line)
	return out, errs
}

func (c *cluster) unregister(name string, id string, addr string) {
	c.t.Helper()
	req := &protocol.Command{Code: protocol.UnregisterBroker, Version: compat.Version}
	for k, v := range map[string]string{"clusterName": "DefaultCluster", "brokerName": name, "brokerAddr": addr, "brokerId": id} {
		req.SetField(k, v)
	}
	_, err := c.names.Handle(c.t.Context(), nil, req)
	require.NoError(c.t, err)
}

func TestAClusterWithoutAMasterChangesNothing(t *testing.T) {
	c := newCluster(t)
	c.register("broker-b", 0, "10.0.1.1:10911", "T1", "T2")
	c.unregister("broker-a", "0", masterAddr)
	_, errs := c.mustFail("haStatus -c DefaultCluster")
	require.Contains(t, errs, "broker-a has no master now, so it is skipped\n")
	c.unregister("broker-b", "0", "10.0.1.1:10911")
	for _, line := range []string{"updateTopic -t T1", "deleteTopic -t T1", "updateSubGroup -g G", "deleteSubGroup -g G", "updateBrokerConfig -k a -v b"} {
		out, _ := c.mustFail(line + " -c DefaultCluster")
		require.Equal(t, "[error] The cluster DefaultCluster has no master now.", out, line)
	}
}

func TestADeletionFailsWhileAMasterIsDown(t *testing.T) {
	c := newCluster(t)
	c.register("broker-b", 0, "10.0.1.1:10911", "T1", "T2")
	c.register("broker-b", 1, "10.0.1.2:10911", "T1", "T2")
	for _, stop := range [][3]string{{"0", "10.0.1.1:10911", "broker-b has no master"}, {"1", "10.0.1.2:10911", "broker-b is down"}} {
		c.unregister("broker-b", stop[0], stop[1])
		out, errs := c.mustFail("deleteTopic -t T1 -c DefaultCluster")
		require.NotContains(t, out, "success")
		require.Contains(t, errs, stop[2])
		require.Equal(t, protocol.DeleteTopicInBroker, c.last().Code, "the other master deletes the topic")
	}
	_, errs := c.mustFail("deleteSubGroup -g G -c DefaultCluster")
	require.Contains(t, errs, "broker-b is down")
}

func TestChangeReachesTheReachableNameServers(t *testing.T) {
	c := newCluster(t)
	_, errs, code := runTool(t, c.network.Dial, "deleteTopic", "-t", "T1", "-c", "DefaultCluster", "--strict", "-n", "dead:9876;"+nsAddr)
	require.Contains(t, errs, "connect to dead:9876 failed")
	require.Equal(t, 1, code)
	out, _, _ := c.run("topicList")
	require.NotContains(t, out, "T1\n")
}

func TestCommandsWithoutEffectFailWithStrict(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumeStats, response{body: someProgress})
	c.script(masterAddr, protocol.PullMessage, response{code: protocol.PullOffsetMoved, fields: map[string]string{
		"nextBeginOffset": "9", "minOffset": "0", "maxOffset": "9", "suggestWhichBrokerId": "0"}})
	out, errs := c.mustFail("cloneGroupOffset -s g1 -d g2 -t TBW102")
	require.Empty(t, out)
	require.Contains(t, errs, "g1 has no offsets in TBW102, so there is nothing to clone")
	_, errs = c.mustFail("queryMsgByOffset -t T1 -b broker-a -i 0 -o 70")
	require.Equal(t, "there is no message at offset 70 of queue 0 at broker-a\n", errs)
	_, errs = c.mustFail("wipeWritePerm -b brokr-a")
	require.Equal(t, "name server ns:9876 knows no topic of brokr-a, so nothing has changed there\n", errs)
}

func TestUnreachableBrokerIsReportedInStatistics(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumeStats, response{body: someProgress})
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: runtimeInfo()})
	c.script(slaveAddr, protocol.GetBrokerRuntimeInfo, response{body: runtimeInfo()})
	c.script(masterAddr, protocol.QueryTopicConsumeByWho, response{body: `{"groupList":["g1"]}`})
	c.register("broker-z", 0, "10.9.9.9:1", "%RETRY%g0", "%RETRY%g1", "T1")
	for _, line := range []string{"clusterList", "clusterList -m"} {
		_, errs := c.mustFail(line)
		require.Contains(t, errs, "connect to 10.9.9.9:1 failed\n", line)
	}
	for _, line := range []string{"consumerProgress", "statsAll"} {
		_, errs := c.mustFail(line)
		require.Equal(t, "connect to 10.9.9.9:1 failed, so some statistics are missing or 0\n", errs, line)
	}
}

// A message's store host can differ from the Broker's registered address: it may be an external or a former address.
func TestMessageTrackWithADifferentStoreHost(t *testing.T) {
	c := newCluster(t)
	storeHost := netip.MustParseAddrPort("127.0.0.1:10911")
	rec, err := message.AppendRecord(nil, &message.Message{Topic: "T1", Body: []byte("hello"), BornHost: storeHost, StoreHost: storeHost, Properties: "UNIQ_KEY\x01ID1\x02"})
	require.NoError(t, err)
	message.PatchRecord(rec, 4, 400, 0)
	c.script(masterAddr, protocol.QueryMessage, response{body: string(rec)})
	c.script(masterAddr, protocol.QueryTopicConsumeByWho, response{body: `{"groupList":["g1"]}`})
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{"connectionSet":[{"clientId":"a"}],"consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING"}`})
	c.script(masterAddr, protocol.GetConsumeStats, response{body: someProgress})
	out, _, _ := c.run("queryMsgByUniqueKey", "-t", "T1", "-i", "ID1", "-o", "json")
	require.Contains(t, out, `"trackType":"CONSUMED"`)

	c.script(masterAddr, protocol.GetConsumerRunningInfo, response{body: `{"properties":{"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY"}}`})
	c.script(masterAddr, protocol.ConsumeMessageDirectly, response{body: `{"consumeResult":"CR_SUCCESS"}`})
	out, errs, _ := c.run("queryMsgByUniqueKey", "-t", "T1", "-i", "ID1", "-g", "g1", "-d", "a")
	require.Empty(t, errs)
	require.Contains(t, out, "consumeResult=CR_SUCCESS")
}

func TestEmptyQueuesDoNotCountAsMessages(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetMinOffset, response{fields: map[string]string{"offset": "0"}})
	c.script(masterAddr, protocol.GetMaxOffset, response{fields: map[string]string{"offset": "0"}})
	c.script(masterAddr, protocol.PullMessage, response{code: protocol.PullNotFound, fields: map[string]string{
		"nextBeginOffset": "0", "minOffset": "0", "maxOffset": "0", "suggestWhichBrokerId": "0"}})
	out, _, _ := c.run("consumeMessage", "-t", "T1", "-c", "1")
	require.Contains(t, out, "queueId=7", "a message in the last queue is found")
}

func TestBrokerOptionLimitsTheCommand(t *testing.T) {
	c := newCluster(t)
	const second = "10.0.1.1:10911"
	c.broker(second)
	c.register("broker-b", 0, second, "T1", "T2")
	for addr, queue := range map[string]string{masterAddr: "1", second: "2"} {
		c.script(addr, protocol.SendMessageV2, response{fields: map[string]string{"msgId": "0A", "queueId": queue, "queueOffset": "7"}})
		c.script(addr, protocol.InvokeBrokerToResetOffset, response{body: `{"offsetTable":{{"brokerName":"` + addr + `","queueId":0,"topic":"T1"}:5}}`})
	}
	for range 5 {
		out, _, _ := c.run("sendMessage", "-t", "T1", "-p", "x", "-b", "broker-b")
		require.Contains(t, out, "broker-b                          2     SEND_OK")
	}
	out, errs, _ := c.run("resetOffsetByTime", "-g", "g1", "-t", "T1", "-s", "0", "-b", second)
	require.Empty(t, errs)
	require.Contains(t, out, second)
	require.NotContains(t, out, masterAddr)
	sent := len(c.requests)
	for _, line := range []string{"-q 3", "-o 100", "-o 100 -b " + second} {
		out, _ := c.mustFail("resetOffsetByTime -g g1 -t T1 -s 0 " + line)
		require.Equal(t, "To reset one queue, give both -b and -q; -o requires both.\n", out, line)
	}
	_, errs = c.mustFail("resetOffsetByTime -g g1 -t T1 -s 0 -b 10.9.9.9:1")
	require.Contains(t, errs, "connect to 10.9.9.9:1 failed")
	require.Len(t, c.requests, sent, "nothing else is reset instead")
}
