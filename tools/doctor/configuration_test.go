// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestASyncMasterThatDoesNotWaitIsReported(t *testing.T) {
	for config, want := range map[string]string{
		"brokerRole=SYNC_MASTER\ninSyncReplicas=1":                         "watch replication-async",
		"brokerRole=SYNC_MASTER\ninSyncReplicas=2":                         "",
		"brokerRole=ASYNC_MASTER\ninSyncReplicas=1":                        "",
		"brokerRole=SYNC_MASTER":                                           "", // 4.x
		"brokerRole=SYNC_MASTER\ninSyncReplicas=1\nelectionVoters=1@a;2@b": "",
	} {
		p := newFixture()
		p.master.Config = config
		p.diagnose(0)
		require.Equal(t, want, p.diagnose(time.Second), config)
	}
}
