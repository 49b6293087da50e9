// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

const tillAccount = "accounts:\n- accessKey: the-till\n  secretKey: till-secret\n  defaultTopicPerm: PUB\n"

// brokerWithFile starts a Broker with text as its plain_acl.yml and with configuration keys given as KEY=VALUE.
func brokerWithFile(t *testing.T, text string, keys ...string) *securedBroker {
	disk := vfs.NewMem()
	require.NoError(t, disk.MkdirAll("/installed/conf"))
	require.NoError(t, vfs.WriteFile(disk, "/installed/conf/plain_acl.yml", []byte(text)))
	return &securedBroker{t: t, liveBroker: newBroker(t, disk, clockwork.NewRealClock(), func(c *Config) {
		c.RocketmqHome = "/installed"
		for _, line := range keys {
			key, value, _ := strings.Cut(line, "=")
			require.NoError(t, settings.Set(c, key, value))
		}
	})}
}

func TestAccountRateLimitAppliesToWhitelistedAddresses(t *testing.T) {
	t.Parallel()
	for _, whitelist := range []string{"", "  whiteRemoteAddress: 10.0.0.*", "globalWhiteRemoteAddresses: [10.0.0.1]"} {
		b := brokerWithFile(t, tillAccount+whitelist, "aclEnable=true", "sendLimits=user:the-till=1B")
		send := func(secret string) *protocol.Command {
			return b.as("the-till", secret, protocol.SendMessage, sendFields("T", ""), strings.Repeat("m", 1000))
		}
		require.Equal(t, whitelist != "", send("guessed").Code == protocol.Success)
		require.Equal(t, protocol.Success, send("till-secret").Code, "a request with a wrong signature is not charged to the user")
		require.Contains(t, send("till-secret").Remark, "[LIMIT]user the-till", whitelist)
	}
}

func TestBrokerWithoutAuthenticationStoresUsersForAProxy(t *testing.T) {
	b := brokerWithFile(t, tillAccount, "migrateAuthFromV1Enabled=true",
		`initAuthenticationUser={"username":"`+rootName+`","password":"`+rootPassword+`"}`,
		"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider")
	require.Contains(t, string(b.byRoot(protocol.AuthListUser, "", "").Body), "till-secret")
	require.NotContains(t, string(b.as("", "", protocol.AuthListUser, "", "").Body), "till-secret")

	require.Empty(t, brokerWithFile(t, "", "initAuthenticationUser=nonsense").auth.Accounts.Users(""))
}
