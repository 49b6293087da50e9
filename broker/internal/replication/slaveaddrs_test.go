// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestSavedSlavesExpireAndApplyOnlyAtTheMastersAddress(t *testing.T) {
	m, err := openManager(t, vfs.NewMem(), Config{}, nil)
	require.NoError(t, err)
	m.Addr = func() string { return "master:10911" }
	saved, start, slaves := m.loadSlaveAddrs(), time.Unix(0, 0), map[int64]string{1: "slave:10911"}
	saved.update(slaves, 1, start)
	saved.update(nil, 0, start)
	saved.update(nil, 1, start.Add(slaveExpiry))
	require.NoError(t, saved.Save())
	require.Equal(t, slaves, m.loadSlaveAddrs().addrs, "a connected slave need not be registered")

	m.Addr = func() string { return "other:10911" }
	require.Empty(t, m.loadSlaveAddrs().addrs)

	saved.update(nil, 0, start.Add(slaveExpiry))
	require.Empty(t, saved.addrs)
}
