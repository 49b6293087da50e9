// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestAuthenticationAloneMakesNoUserAnAdministrator(t *testing.T) {
	b := newSecuredBroker(t, func(c *Config) { c.AuthorizationEnabled = false })
	b.byRoot(protocol.AuthCreateUser, "username=alice", `{"password":"pw"}`)
	byAlice := func(code int32, fields, body string) *protocol.Command {
		return b.as("alice", "pw", code, fields, body)
	}

	require.Equal(t, protocol.Success, byAlice(protocol.SendMessage, sendFields("T", ""), "m").Code)
	require.Equal(t, protocol.Success, byAlice(protocol.GetMaxOffset, "topic=T queueId=0", "").Code)
	require.Equal(t, protocol.Success, byAlice(protocol.GetBrokerRuntimeInfo, "", "").Code)
	b.requireRejected(byAlice(protocol.UpdateBrokerConfig, "", "fileReservedTime=0"), "no permission to access Cluster:")
	b.requireRejected(byAlice(protocol.AuthCreateUser, "username=eve", `{"password":"pw"}`), "no permission to access Cluster:")
	b.requireRejected(byAlice(protocol.DeleteTopicInBroker, "topic=T", ""), "no permission to access Topic:T")

	b.byRoot(protocol.AuthCreateAcl, "subject=User:alice", `{"policies":[{"entries":[{"resource":"Topic:T","actions":["Delete"],"decision":"Allow"}]}]}`)
	require.Equal(t, protocol.Success, byAlice(protocol.DeleteTopicInBroker, "topic=T", "").Code)
}

func TestAuthorizationDryRunServesAdministrationWithoutAuthorization(t *testing.T) {
	b := newSecuredBroker(t, func(c *Config) { c.AuthorizationEnabled, c.AuthorizationDryRun = false, true })
	b.byRoot(protocol.AuthCreateUser, "username=alice", `{"password":"pw"}`)
	require.Equal(t, protocol.Success, b.as("alice", "pw", protocol.DeleteTopicInBroker, "topic=T", "").Code)
}
