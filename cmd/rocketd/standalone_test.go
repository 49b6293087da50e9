// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
)

// A Broker with many topics sends a large registration request.
func TestEmbeddedNameServerUsesBrokerFrameLimit(t *testing.T) {
	cfg := broker.DefaultConfig()
	cfg.NamesrvAddr = "127.0.0.1:7000;127.0.0.1:8000"
	cfg.MaxFrameBytes = 64 << 20
	names, err := new(standaloneKeys).nameServerConfig(&cfg)
	require.NoError(t, err)
	require.EqualValues(t, 7000, names.ListenPort)
	require.Equal(t, cfg.MaxFrameBytes, names.MaxFrameBytes)
}

func TestStandaloneStaysOnThisMachine(t *testing.T) {
	const remote = "203.0.113.7:9877" // reserved for documentation; the test never connects to it
	for _, c := range []struct {
		env, option, want string // empty want: the start must fail
		warns             bool
	}{
		{env: remote, want: "127.0.0.1:9877", warns: true},
		{env: "127.0.0.1:7000;" + remote, want: "127.0.0.1:7000", warns: true},
		{env: "localhost:7000;", want: "localhost:7000;"},
		{env: remote, option: "[::1]:7000;" + remote, want: "[::1]:7000;" + remote},
		{option: remote},
	} {
		t.Setenv("NAMESRV_ADDR", c.env)
		o, cfg, warned := options{namesrvAddr: c.option}, broker.DefaultConfig(), false
		cfg.NamesrvAddr = cmp.Or(c.option, c.env)
		err := o.keepStandaloneLocal(&cfg, func(string) { warned = true })
		if c.want == "" {
			require.ErrorContains(t, err, "use mqbroker to join another cluster")
			continue
		}
		require.NoError(t, err)
		require.Equal(t, c.want, cfg.NamesrvAddr)
		require.Equal(t, c.warns, warned, c.env)
	}
}
