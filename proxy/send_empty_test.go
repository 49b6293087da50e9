// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/proxy"
)

func TestEmptyBodyReachesAGroupWithALongName(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	cfg := proxy.DefaultConfig()
	cfg.EnableMessageBodyEmptyCheck = false
	c := dial(t, serveWith(t, srv, localBroker(srv), cfg), "c")
	c.send("orders", "")
	group := strings.Repeat("g", 200)
	got := c.receive("orders", group)
	require.Len(t, got, 1)
	require.Empty(t, got[0].Body)
	require.Equal(t, "D41D8CD98F00B204E9800998ECF8427E", got[0].SystemProperties.BodyDigest.Checksum)
	c.acknowledge("orders", group, got[0])
}
