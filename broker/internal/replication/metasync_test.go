// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"io"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestASlaveThatLagsBehindAppliesConfirmedProgress(t *testing.T) {
	m, err := openManager(t, vfs.NewMem(), Config{}, nil)
	require.NoError(t, err)
	var applied []string
	m.features = Features{{Name: "delay", Progress: &Progress{Confirmed: true, Follow: func(snapshot []byte) error {
		applied = append(applied, string(snapshot))
		return nil
	}}}}
	s, host := newSlave(m.node), netip.MustParseAddrPort("127.0.0.1:10911")
	s.open()
	for _, snapshot := range []string{"first", "second", "third"} {
		_, err := m.store.Put(&message.Message{Topic: "T", Body: []byte("x"), BornHost: host, StoreHost: host})
		require.NoError(t, err)
		end := (<-m.visible).EndOffset
		require.NoError(t, m.store.AwaitFlush(t.Context(), end))
		m.Cluster = partialMaster{end: end + 1}
		require.NoError(t, s.syncConfirmedProgress(t.Context(), map[string][]byte{"delay": []byte(snapshot)}, 0))
	}
	require.Equal(t, []string{"first", "second"}, applied)
}

// restartingMaster restarts during the first request after a poll of its versions.
type restartingMaster struct {
	Cluster
	polled   bool
	requests []int32 // the codes of the requests since then, other than polls
}

func (m *restartingMaster) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if m.polled = m.polled || req.Code == protocol.ExchangeBrokerHAInfo; !m.polled {
		return partialMaster{}.Call(ctx, addr, req)
	}
	if req.Code != protocol.ExchangeBrokerHAInfo {
		m.requests = append(m.requests, req.Code)
		return nil, io.EOF
	}
	version := "100-7"
	if len(m.requests) > 0 {
		version = "200-1"
	}
	body, err := fastjson.Marshal(protocol.MasterSettings{Tables: map[int32]string{protocol.GetAllTopicConfig: version}})
	return &protocol.Command{Body: body}, err
}

func TestASlaveFetchesNothingFromAMasterThatRestartsDuringASync(t *testing.T) {
	for _, failing := range []int32{protocol.GetAllTopicConfig, protocol.GetBrokerConfig, protocol.GetAllConsumerOffset} {
		m, err := openManager(t, vfs.NewMem(), Config{}, nil)
		require.NoError(t, err)
		master := new(restartingMaster)
		m.Cluster = master
		s := newSlave(m.node)
		s.open()
		s.flushesForMaster.Store(new(false))
		if failing != protocol.GetAllTopicConfig {
			s.tables = nil
		}
		state := &syncState{synced: map[int32]string{}, hasConfig: failing == protocol.GetAllConsumerOffset}
		for range 2 {
			_, err = s.syncOnce(t.Context(), state, s.Clock.Now())
			require.ErrorContains(t, err, "the master has restarted")
			require.Equal(t, []int32{failing}, master.requests)
			state.tablesDue = s.Clock.Now().Add(MaxTableInterval) // the next round is only for the progress
		}
	}
}

// emptyMaster has no records and no leases.
type emptyMaster struct{ partialMaster }

func (m emptyMaster) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.GetAllDelayOffset {
		return &protocol.Command{Body: []byte("{}")}, nil
	}
	return m.partialMaster.Call(ctx, addr, req)
}

func TestASlaveAppliesNoLeasesOfAnotherEmptyStore(t *testing.T) {
	m, err := openManager(t, vfs.NewMem(), Config{}, nil)
	require.NoError(t, err)
	applied := 0
	m.Cluster, m.OnFollow = emptyMaster{}, func() {}
	m.features = Features{{Name: "locks", Leases: &Leases{Apply: func([]byte, int64) error {
		applied++
		return nil
	}}}}
	s, host := newSlave(m.node), netip.MustParseAddrPort("127.0.0.1:10911")
	s.open()
	require.NoError(t, s.syncProgress(t.Context(), new(progress)))
	require.Equal(t, 1, applied)

	s.resetProgress()
	require.ErrorIs(t, s.syncProgress(t.Context(), new(progress)), errMasterUnverified)
	require.Equal(t, 1, applied, "the round began during an earlier HA connection")

	_, err = m.store.Put(&message.Message{Topic: "T", Body: []byte("x"), BornHost: host, StoreHost: host})
	require.NoError(t, err)
	<-m.visible
	require.ErrorIs(t, s.syncProgress(t.Context(), &progress{generation: 1}), errMasterUnverified)
	require.Equal(t, 1, applied, "the master lacks this slave's records")
}
