// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBundleMasksSecretsInsideValues(t *testing.T) {
	for key, value := range map[string]string{
		"socksProxyConfig":          `{"0.0.0.0/0":{"addr":"proxy:1080","username":"mq","password":"hush"}}`,
		"metricsGrpcExporterTarget": "https://mq:hush@collector:4317",
	} {
		require.Equal(t, "brokerName=a\n"+key+"=******\n", string(withoutSecrets(map[string]string{"brokerName": "a", key: value})))
		file := filepath.Join(t.TempDir(), "broker.log")
		require.NoError(t, os.WriteFile(file, []byte(key+"="+value+"\nclient=10.0.0.1@7\n"), 0o600))
		log, err := logTail(file)
		require.NoError(t, err)
		require.Equal(t, "(a line that may have a secret is left out)\nclient=10.0.0.1@7\n", string(log))
	}
}
