// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/ha"
	"rocketd/internal/base/vfs"
	"rocketd/internal/raft/election"
	"rocketd/protocol/message"
)

func TestAnElectedSlaveAcceptsOnlyATailThatContinuesItsEpoch(t *testing.T) {
	m, err := openManager(t, vfs.NewMem(), Config{}, nil)
	require.NoError(t, err)
	host, ends := netip.MustParseAddrPort("127.0.0.1:10911"), []int64(nil)
	for range 2 {
		_, err := m.store.Put(&message.Message{Topic: "T", Body: []byte("xxxx"), BornHost: host, StoreHost: host})
		require.NoError(t, err)
		ends = append(ends, (<-m.visible).EndOffset)
	}
	mode := new(ControllerMode)
	mode.history.Store(&election.Epochs{{Epoch: 1}})
	n := &node{store: m.store, epoch: &Epoch{mode: mode, state: election.State{Epoch: 2}}}
	slave := &controlledSlave{slave: newSlave(n), controller: mode}
	slave.master.Store(&masterAddrs{addr: "master:10911"})
	slave.client = ha.NewSlave(ha.SlaveDeps{})

	n.Cluster = partialMaster{store: m.store, end: ends[1]}
	require.NoError(t, slave.acceptTail(t.Context(), []ha.Epoch{{Number: 1}}))
	require.ErrorIs(t, slave.acceptTail(t.Context(), []ha.Epoch{{Number: 1}, {Number: 2, StartOffset: ends[1]}}), errEarlierEpoch)
	require.ErrorContains(t, slave.acceptTail(t.Context(), []ha.Epoch{{Number: 1}, {Number: 3, StartOffset: ends[1]}}), "the master epoch 3")

	n.Cluster = partialMaster{store: m.store, end: ends[1], other: ends[0]}
	require.ErrorIs(t, slave.acceptTail(t.Context(), []ha.Epoch{{Number: 1}}), errDiverged)
	require.Equal(t, ends[1], m.maxOffset())
}
