// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

const connectorAccount = `accounts:
- {accessKey: connector, secretKey: its-secret, topicPerms: [Own=SUB], groupPerms: [Own=SUB]}
- {accessKey: operator, secretKey: its-secret, admin: true, topicPerms: [Own=SUB]}
`

func TestOrdinaryAccountListsItsOwnTopicsAndGroups(t *testing.T) {
	for key, filtered := range map[string]bool{"aclEnable=true": true, "authorizationDryRun=true": false} {
		b := brokerWithFile(t, connectorAccount, "aclEnable=true", key)
		for _, name := range []string{"Own", "Other"} {
			require.NoError(t, b.topics.Put(protocol.NewTopicConfig(name, 1, 1, 6)))
			require.NoError(t, b.groups.Put(protocol.NewGroupConfig(name)))
			require.NoError(t, b.groups.Forbid(name, "T", protocol.PermRead, true))
		}
		for _, code := range []int32{protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig} {
			require.Contains(t, string(b.as("operator", "its-secret", code, "", "").Body), `"Other"`)
			list := string(b.as("connector", "its-secret", code, "", "").Body)
			require.Contains(t, list, `"Own"`)
			if !filtered {
				require.Contains(t, list, `"Other"`)
				continue
			}
			require.NotContains(t, list, `"Other"`)
			require.Empty(t, b.as("connector", "wrong", code, "", "").Body)
			for _, field := range []string{"rocketdTool=true", "chunkOffset=0", "changedSince=1", "removedTopics=true"} {
				require.Contains(t, b.as("connector", "its-secret", code, field, "").Remark, "Need admin permission", field)
			}
		}
	}
}

func TestAuthorizationAndHandlerReadTheSameKeys(t *testing.T) {
	b := brokerWithFile(t, connectorAccount, "aclEnable=true")
	for consumers, allowed := range map[string]bool{
		`"ConsumerDataSet":[{"group_name":"Other"}]`:                     false,
		`"consumerDataSet":[{"GroupName":"Own","groupName":"Other"}]`:    false,
		`"consumerDataSet":[{"groupName":"Own","GroupName":"Other"}]`:    true,
		`"consumerDataSet":[],"ConsumerDataSet":[{"groupName":"Other"}]`: true,
	} {
		resp := b.as("connector", "its-secret", protocol.HeartBeat, "", `{"clientID":"c",`+consumers+`}`)
		require.Equal(t, allowed, resp.Code == protocol.Success, consumers)
		_, joined := b.clients.Consumers.Group("Other")
		require.False(t, joined, consumers)
	}
}
