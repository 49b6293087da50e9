// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestToolsYmlSignsRequests(t *testing.T) {
	c := newCluster(t)
	home := t.TempDir()
	file := filepath.Join(home, "conf", "tools.yml")
	require.NoError(t, os.Mkdir(filepath.Dir(file), 0o755))
	for text, want := range map[string]struct{ accessKey, warning string }{
		"accessKey: rocketmq2 # mine\nsecretKey: 12345678\n": {accessKey: "rocketmq2"},
		"accessKey: rocketmq2\n":                             {},
		"secretKey: [hunter2":                                {warning: file + " cannot be read: requests are not signed\n"},
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		var out, errs bytes.Buffer
		setup := Setup{Out: &out, Err: &errs, Env: func(name string) string { return map[string]string{"ROCKETMQ_HOME": home}[name] }, Clock: clockwork.NewRealClock(), Dial: c.network.Dial}
		require.Zero(t, Run(t.Context(), setup, []string{"--strict", "getBrokerConfig", "-b", masterAddr}))
		require.Equal(t, want.warning, errs.String())
		accessKey, signed := c.last().Field(protocol.ExtAccessKey)
		require.Equal(t, want.accessKey, accessKey)
		require.Equal(t, want.accessKey != "", signed)
	}
}
