// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// olderScript lists the expected output of rocketd admin against 4.x servers. It is not compared with the Java 5.5.1
// mqadmin, which fails on some of these commands.
var olderScript = []struct{ line, out, err string }{
	{line: "updateTopic -c DefaultCluster -t One -r 2 -w 2", out: "create topic to {broker} success."},
	{line: "updateSubGroup -b {broker} -g Readers", out: "create subscription group to {broker} success."},
	{line: "sendMessage -t One -p hello -k key1 -b broker-a -i 1", out: "SEND_OK"},
	{line: "topicRoute -t One -l", out: "DefaultCluster"},
	{line: "topicStatus -t One", out: "broker-a                          1     0                     1 "},
	{line: "printMsg -t One", out: "BODY: hello"},
	{line: "queryMsgByKey -t One -k key1", out: "@One@K@key1@"},
	{line: "resetOffsetByTime -g Readers -t One -s 0", err: "CODE: 1  DESC: THe consumer group <Readers> not exist"},
	{line: "resetOffsetByTime -g Readers -t One -s 0 -b {broker} -q 0 -o 0", out: "reset consumer offset to 0\n"},
	{line: "resetOffsetByTime -g Readers -t One -s 0 -b {broker} -q 1 -o 1", out: "reset consumer offset to 1\n"},
	{line: "resetOffsetByTime -g Readers -t One -s 0", out: "reset consumer offset by specified consumerGroup[Readers]"},
	{line: "skipAccumulatedMessage -g Readers -t One", out: "broker-a              1                     1                     0                     1                     1 "},
	{line: "consumerProgress -g Readers -t One", out: "Consume Diff Total: 0\nConsume Inflight Total: 0"},
	{line: "consumerConnection -g Readers", err: "CODE: 17  DESC: No topic route info in name server for the topic: %RETRY%Readers"},
	{line: "clusterList", out: "V4_9_7"},
	{line: "brokerStatus -b {broker}", out: "brokerVersionDesc               : V4_9_7"},
	{line: "getBrokerConfig -c DefaultCluster", out: "brokerName                                        =  broker-a"},
	{line: "statsAll -t One", out: "Readers "},
	{line: "wipeWritePerm -b broker-a", out: " OK, "},
	{line: "addWritePerm -b broker-a", out: " OK, "},
	{line: "haStatus -b {broker}", err: "CODE: 3  DESC:  request type 907 not supported BROKER: {broker}"},
	{line: "deleteSubGroup -c DefaultCluster -g Readers", out: "delete subscription group [Readers] from broker [{broker}] in cluster [DefaultCluster] success.", err: "use -r true to delete them"},
	{line: "deleteTopic -c DefaultCluster -t One", out: "delete topic [One] from NameServer success."},
}

func TestOnServersOf4x(t *testing.T) {
	target.Require(t, target.Java)
	c := target.New(t, target.Java4, target.Options{})
	names, broker := c.Names.Addr, c.Broker.Addr
	for _, s := range olderScript {
		fill := strings.NewReplacer("{broker}", broker).Replace
		var got printed
		require.Eventually(t, func() bool { // route registration and indexing are asynchronous
			got = runTool(append(strings.Fields(fill(s.line)), "-n", names)...)
			return strings.Contains(got.out, fill(s.out)) && strings.Contains(got.err, fill(s.err)) && (s.err != "" || got.err == "")
		}, time.Minute, 200*time.Millisecond, "%s", s.line)
	}
}
