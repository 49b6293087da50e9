// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

const runningConsumer = `{"properties":{"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY","PROP_CONSUMEORDERLY":"false","PROP_CONSUMER_START_TIMESTAMP":1},` +
	`"subscriptionSet":[{"topic":"T1","subString":"*"}],` +
	`"mqTable":{{"brokerName":"broker-a","queueId":2,"topic":"T1"}:{"cachedMsgCount":5,"commitOffset":7,"lastConsumeTimestamp":1000}}}`

func TestConsumerStatus(t *testing.T) {
	t.Chdir(t.TempDir())
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{"connectionSet":[{"clientAddr":"10.0.0.9:1","clientId":"../10.0.0.9@1","language":"JAVA","version":513}]}`})
	c.script(masterAddr, protocol.GetConsumerRunningInfo, response{body: runningConsumer})
	out, errs, _ := c.run("consumerStatus", "-g", "g1")
	require.Empty(t, errs)
	require.Contains(t, out, "Same subscription in the same group of consumer\n\nRebalance OK\n")
	require.Contains(t, out, "../10.0.0.9@1 MessageQueue [topic=T1, brokerName=broker-a, queueId=2] can't consume for a while, maybe blocked, ")
	reports, err := filepath.Glob("*/..?10.0.0.9@1")
	require.NoError(t, err)
	require.Len(t, reports, 1, "a client ID with ../ must not escape the directory")
	text, err := os.ReadFile(reports[0])
	require.NoError(t, err)
	require.Contains(t, string(text), "ProcessQueueInfo [commitOffset=7, ")

	out, _, _ = c.run("consumerProgress", "-g", "g1", "-s", "true")
	require.NotContains(t, out, "not served")
	out, _, _ = c.run("consumerStatus", "-g", "g1", "-i", "x", "-o", "json")
	require.Contains(t, out, `"queueId":2`)
}

func TestDuplicateClientIDsAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{"connectionSet":[{"clientAddr":"10.0.0.9:2","clientId":"10.0.0.9@1"},{"clientAddr":"10.0.0.9:3","clientId":"10.0.0.9@7"},{"clientAddr":"10.0.0.9:1","clientId":"10.0.0.9@1"}]}`})
	c.script(masterAddr, protocol.GetConsumerRunningInfo, response{body: runningConsumer})
	for _, command := range []string{"consumerStatus", "consumerConnection"} {
		_, errs, _ := c.run(command, "-g", "g1")
		require.Equal(t, "10.0.0.9:1 and 10.0.0.9:2 have the same client id, 10.0.0.9@1: if both consumers run, both get the same messages, so give each an instanceName of its own\n", errs)
	}
}
