// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// configuredMaster responds to every request with its configuration.
type configuredMaster struct {
	Cluster
	config string
}

func (m configuredMaster) Call(context.Context, string, *protocol.Command) (*protocol.Command, error) {
	return &protocol.Command{Body: []byte(m.config)}, nil
}

func TestASlaveWarnsOnceThatAV2MasterOmitsLightOffsets(t *testing.T) {
	for version, warnings := range map[string]int{"v1": 0, "v2": 1} {
		m, err := openManager(t, vfs.NewMem(), Config{}, nil)
		require.NoError(t, err)
		var log strings.Builder
		m.Cluster, m.Log = configuredMaster{config: "enableLmq=true\nconfigManagerVersion=" + version}, zerolog.New(&log)
		for range 2 {
			_, err := m.parseMasterTopics(t.Context(), "master:10911", []byte("{}"))
			require.NoError(t, err)
		}
		require.Equal(t, warnings, strings.Count(log.String(), "does not send the consumer offsets"))
	}
}
