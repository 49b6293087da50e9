// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

func TestUntrustedAddressReadsOnlyWhatClientsNeedUnsigned(t *testing.T) {
	for trusted, isOutside := range map[string]bool{"": true, "192.0.2.1": false} {
		f := newServer(t, func(c *Config) {
			c.AuthenticationEnabled, c.InnerClientCredentials, c.TrustedNetworks = true, `{"accessKey":"inner","secretKey":"of-inner"}`, trusted
			c.ApplyTrust()
		})
		require.Equal(t, protocol.TopicNotExist, f.call(protocol.GetRouteInfoByTopic, map[string]string{"topic": "T"}, nil).Code)
		f.must(protocol.GetBrokerClusterInfo, nil, nil)
		for _, code := range []int32{protocol.GetAllTopicListFromNameServer, protocol.GetNamesrvConfig, protocol.GetNamespaces} {
			for secret, isValid := range map[string]bool{"": false, "wrong": false, "of-inner": true} {
				req := remotingtest.Request(code, "", "")
				if secret != "" {
					remoting.Credentials{AccessKey: "inner", SecretKey: secret}.Sign(req)
				}
				resp, err := f.Handle(t.Context(), f.peer, req)
				require.NoError(t, err)
				require.Equal(t, isOutside && !isValid, resp.Code == protocol.NoPermission, "%s: %s", protocol.RequestName(code), resp.Remark)
				if isOutside && secret == "" {
					require.Regexp(t, "192.0.2.1 .* trustedNetworks", resp.Remark)
				}
			}
		}
	}
}
