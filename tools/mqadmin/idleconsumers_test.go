// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestIdleConsumersAreExplained(t *testing.T) {
	t.Chdir(t.TempDir())
	c := newCluster(t)
	const twoMembers = `"connectionSet":[{"clientAddr":"10.0.0.9:2","clientId":"a"},{"clientAddr":"10.0.0.9:3","clientId":"b"}]`
	c.script(masterAddr, protocol.GetConsumerRunningInfo, response{body: runningConsumer})
	status := func(subscriptions string) string {
		c.script(masterAddr, protocol.GetConsumerConnectionList, response{body: `{` + twoMembers + `,"messageModel":"CLUSTERING","subscriptionTable":{"%RETRY%g1":{"topic":"%RETRY%g1"},` + subscriptions + `}}`})
		out, errs, code := c.run("consumerStatus", "-g", "g1", "--strict")
		require.Contains(t, out, "Rebalance OK")
		require.Zero(t, code)
		return errs
	}
	c.registerTopics("broker-a", 0, masterAddr, map[string]*protocol.TopicConfig{
		"%RETRY%g1": protocol.NewTopicConfig("%RETRY%g1", 1, 1, protocol.PermRead|protocol.PermWrite),
		"T1":        protocol.NewTopicConfig("T1", 8, 8, protocol.PermRead|protocol.PermWrite),
		"Closed":    protocol.NewTopicConfig("Closed", 4, 4, protocol.PermWrite),
		"One":       protocol.NewTopicConfig("One", 1, 1, protocol.PermRead|protocol.PermWrite),
	})
	require.Empty(t, status(`"T1":{"topic":"T1"}`))
	require.Contains(t, status(`"Nope":{"topic":"Nope"}`), "Can not find Message Queue for this topic, Nope")
	require.Equal(t, "Closed has no readable queue, so no consumer gets its messages: grant read permission with updateTopicPerm -p 6\n", status(`"Closed":{"topic":"Closed"}`))
	require.Equal(t, "One has fewer queues (1) than the group has consumers (2), so some consumers get no messages unless they use POP: add queues with updateTopic --keep -r and -w\n", status(`"One":{"topic":"One"}`))

	c.script(masterAddr, protocol.GetMinOffset, response{fields: map[string]string{"offset": "0"}})
	c.script(masterAddr, protocol.GetMaxOffset, response{fields: map[string]string{"offset": "1"}})
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic: "T1", Properties: string(message.AppendProperty(nil, message.PropTags, "A")),
		BornHost: netip.MustParseAddrPort("10.0.0.9:1"), StoreHost: netip.MustParseAddrPort(masterAddr),
	})
	require.NoError(t, err)
	c.script(masterAddr, protocol.PullMessage, response{body: string(rec), fields: map[string]string{"suggestWhichBrokerId": "0", "nextBeginOffset": "1", "minOffset": "0", "maxOffset": "1"}})
	require.Empty(t, status(`"T1":{"topic":"T1","tagsSet":["A","B"]}`))
	require.Equal(t, "none of the newest 8 messages of T1 has a tag that the group subscribes to (B); their tags: A\n", status(`"T1":{"topic":"T1","tagsSet":["B"]}`))
}
