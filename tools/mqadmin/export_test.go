// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestExportOfTwoMasters(t *testing.T) {
	c := newCluster(t)
	const second = "10.0.1.1:10911"
	c.broker(second)
	c.register("broker-b", 0, second)
	for _, addr := range []string{masterAddr, second} {
		c.script(addr, protocol.GetAllTopicConfig, response{body: `{"topicConfigTable":{"T1":{"topicName":"T1","readQueueNums":4,"writeQueueNums":3,"perm":6},` +
			`"own":{"topicName":"own","perm":6},"%RETRY%g1":{"topicName":"%RETRY%g1","perm":6},"TBW102":{"topicName":"TBW102","perm":7}}}`})
		c.script(addr, protocol.GetSystemTopicListFromBroker, response{body: `{"topicList":["own"]}`})
		c.script(addr, protocol.GetAllSubscriptionGroupConfig, response{body: `{"subscriptionGroupTable":{"g1":{"groupName":"g1"},"TOOLS_CONSUMER":{"groupName":"TOOLS_CONSUMER"}}}`})
	}
	folder := filepath.Join(t.TempDir(), "new")
	out, errs, _ := c.run("exportMetadata", "-c", "DefaultCluster", "-f", folder)
	require.Empty(t, errs)
	require.Equal(t, "export "+folder+"/metadata.json success\n", out)
	text, err := os.ReadFile(filepath.Join(folder, "metadata.json"))
	require.NoError(t, err)
	require.Contains(t, string(text), `"readQueueNums":8`)
	require.Contains(t, string(text), `"writeQueueNums":6`)
	require.Contains(t, string(text), `"retryQueueNums":2`)
	for _, absent := range []string{"own", "RETRY", "TBW102", "TOOLS_CONSUMER"} {
		require.NotContains(t, string(text), absent)
	}
	_, _, code := c.run("exportMetadata", "-c", "None", "-f", folder+"2", "--strict")
	require.Equal(t, 1, code)
	require.NoDirExists(t, folder+"2")
}

func TestTopicsFromAFile(t *testing.T) {
	c := newCluster(t)
	file := filepath.Join(t.TempDir(), "topics.json")
	require.NoError(t, os.WriteFile(file, []byte(`[{"topicName":"T5","readQueueNums":2}]`), 0o600))
	out, errs, _ := c.run("updateTopicList", "-c", "DefaultCluster", "-f", file)
	require.Empty(t, errs)
	require.Equal(t, "submit batch of topic config to 10.0.0.1:10911 success, please check the result later.\n", out)
	require.Contains(t, string(c.last().Body), `"topicName":"T5"`)
	require.NoError(t, os.WriteFile(file, []byte(`{`), 0o600))
	_, errs, _ = c.run("updateTopicList", "-c", "DefaultCluster", "-f", file)
	require.Contains(t, errs, file+" cannot be read")
}
