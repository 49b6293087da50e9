// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// otherBroker belongs to another replica group, and has messages.
type otherBroker struct{ Cluster }

func (otherBroker) Call(_ context.Context, _ string, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.GetBrokerConfig {
		return &protocol.Command{Body: []byte("brokerName=other")}, nil
	}
	return &protocol.Command{Body: []byte(`{"table":{"commitLogMinOffset":"0","commitLogMaxOffset":"100"}}`)}, nil
}

func TestAMasterCopiesNothingFromAnotherGroupsBroker(t *testing.T) {
	m, err := openManager(t, vfs.NewMem(), Config{}, nil)
	require.NoError(t, err)
	m.Cluster = otherBroker{}
	const addr, want = "slave:10911", "its brokerName is other, not B"
	master := staticMaster{staticRole{m.node}}
	require.ErrorContains(t, master.restoreFrom(t.Context(), addr), want)
	require.ErrorContains(t, master.takeOverFrom(t.Context(), addr), want)
	require.ErrorContains(t, master.copyIfAhead(t.Context(), addr, ""), want)
}
