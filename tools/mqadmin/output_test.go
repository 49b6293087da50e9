// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestOneJSONDocument(t *testing.T) {
	c := newCluster(t)
	for _, args := range [][]string{
		{"topicList", "-o", "json"}, {"topicList", "-o=JSON"}, {"topicList", "--output", "json"}, {"topicList", "--output=json"},
	} {
		out, errs, code := c.run(args...)
		require.JSONEq(t, `["%RETRY%g0","%RETRY%g1","T1","TBW102"]`, out)
		require.Empty(t, errs)
		require.Zero(t, code)
	}
	out, _, _ := c.run("topicList", "-o", "text")
	require.Equal(t, "%RETRY%g0\n%RETRY%g1\nT1\nTBW102\n", out)
}

func TestCommandsKeepTheirOwnDashO(t *testing.T) {
	c := newCluster(t)
	_, errs, _ := c.run("updateTopic", "-b", masterAddr, "-t", "T2", "-o", "json", "--output", "json")
	require.Empty(t, errs)
	order, _ := c.last().Field("order")
	require.Equal(t, "false", order, "-o is the topic's order")

	out, errs, code := c.run("topicList", "-o", "yaml")
	require.Equal(t, "The output must be json or text, not \"yaml\"\n", errs)
	require.Contains(t, out, "usage: mqadmin topicList")
	require.Equal(t, 1, code)

	c.script(masterAddr, protocol.SendMessageV2, response{fields: map[string]string{"msgId": "X", "queueId": "0", "queueOffset": "0"}})
	_, errs, _ = c.run("sendMessage", "-t", "T1", "-p", "-o")
	require.Empty(t, errs)
	require.Equal(t, "-o", string(c.last().Body), "a value may look like the option")
}

func TestFailuresAsJSON(t *testing.T) {
	c := newCluster(t)
	for want, args := range map[string][]string{
		`{"code":17,"error":"No topic route info in name server for the topic: None\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."}`: {"topicRoute", "-t", "None"},
		`{"error":"Make sure the specified clusterName exists or the name server connected to is correct."}`:                                                         {"updateTopic", "-c", "None", "-t", "T2"},
		`{"error":"Give a broker with -b or a cluster with -c."}`:                                                                                                    {"updateSubGroup", "-g", "g"},
		`{"error":"Missing required option: t"}`:                                                                                                                     {"topicRoute"},
	} {
		out, _, code := c.run(append(args, "--output", "json", "--strict")...)
		require.JSONEq(t, want, out)
		require.Equal(t, 1, code)
	}
}

func TestTextOfUsersIsEscapedInJSON(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{"connectionSet":[{"clientId":"a\u001b[2J\"\n","language":"GO","version":513}],"subscriptionTable":{}}`})
	out, _, _ := c.run("consumerConnection", "-g", "g1", "-o", "json")
	require.NotContains(t, out, "\x1b")
	var got connectedGroup
	require.NoError(t, json.Unmarshal([]byte(out), &got))
	require.Equal(t, "a\x1b[2J\"\n", got.Connections[0].ClientID)
}
