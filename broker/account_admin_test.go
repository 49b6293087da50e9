// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestAChangeOfTheConfiguredAdministratorWarnsAboutTheNameServers(t *testing.T) {
	var logs strings.Builder
	b := newBareBrokerWith(t, time.UnixMilli(1_700_000_000_000), Deps{Log: zerolog.New(zerolog.SyncWriter(&logs))}, func(c *Config) {
		c.InitAuthenticationUser = `{"username":"admin","password":"first"}`
	})
	warningsAfter := func(code int32, body string) int {
		resp := b.call(code, "username=admin", body)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		return strings.Count(logs.String(), "no longer matches initAuthenticationUser")
	}
	require.Zero(t, warningsAfter(protocol.AuthUpdateUser, `{"password":"first"}`))
	require.Equal(t, 1, warningsAfter(protocol.AuthUpdateUser, `{"password":"second"}`))
	require.Equal(t, 2, warningsAfter(protocol.AuthDeleteUser, ""))
}
