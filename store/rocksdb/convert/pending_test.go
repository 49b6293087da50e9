// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store/rocksdb"
	"rocketd/store/rocksdb/pending"
)

func putRecord(t *testing.T, o Options, topic, property, value string) (phyOffset int64) {
	s, err := openStore(o)
	require.NoError(t, err)
	m := &message.Message{Topic: topic, Body: []byte{0}}
	m.SetProperty(property, value)
	receipt, err := s.Put(m)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	return receipt.PhyOffset
}

// killedWithPending returns the store of a killed Java, whose database lacks a transaction and a scheduled message.
func killedWithPending(t *testing.T, keys string) Options {
	o := options(vfs.NewMem(), "/store", keys)
	putRecord(t, o, pending.HalfTopic, message.PropUniqKey, "half")
	putRecord(t, o, message.TimerTopic, message.PropTimerOutMs, fmt.Sprint(o.Clock.Now().UnixMilli()+3_600_000))
	for _, name := range []string{"rocketd.mark", "rocketd.queues", "rocketd.light"} {
		require.NoError(t, vfs.RemoveAll(o.FS, "/store/"+name))
	}
	require.NoError(t, o.FS.MkdirAll("/store/config"))
	require.NoError(t, vfs.WriteFile(o.FS, "/store/abort", nil))
	require.NoError(t, rocksdb.Write(o.FS, "/store/rocksdbstore", nil))
	return o
}

func TestPendingStateIsCountedAndBlocksTheWayBackUntilImported(t *testing.T) {
	o := killedWithPending(t, "timerRocksDBEnable=true")
	require.NoError(t, rocksdb.Write(o.FS, "/store/kvStore", families{pending.Pops: {"k": []byte(`{"groupId":"G","topicId":"T"}`)}}))
	disk, _ := o.FS.(*vfs.Mem)
	atEveryStep(disk, func() {
		report, err := Run(t.Context(), o)
		require.NoError(t, err)
		require.Equal(t, []string{"scheduled messages: 1", "open transactions: 1", "unacknowledged pops: 1"}, report.Counts)
	}, func(after *vfs.Mem, op vfs.Op) {
		require.NoError(t, start(t, on(o, after)), op)
		infos, err := after.List("/store/rocksdb.pending")
		require.NoError(t, err, op)
		require.Len(t, infos, 3, op)
		pops, err := pending.Read(after, "/store/rocksdb.pending/popState-1", pending.DecodePops)
		require.NoError(t, err, op)
		require.Len(t, pops, 1, op)
	})
	require.NoError(t, start(t, o))
	back := func() error {
		_, err := Back(t.Context(), options(o.FS, "/store", ""), 100)
		return err
	}
	require.ErrorContains(t, back(), "timer-1 has scheduled messages")
	require.NoError(t, pending.Remove(o.FS, "/store/rocksdb.pending/timer-1"))
	require.ErrorContains(t, back(), "trans-1 has open transactions")
	putRecord(t, o, pending.OpTopic, pending.PropImported, "true") // as replicated from the master
	require.ErrorContains(t, back(), "popState-1 has unacknowledged pops")
	require.NoError(t, pending.Remove(o.FS, "/store/rocksdb.pending/popState-1"))
	require.NoError(t, back())
}

func TestARemovedDatabaseCanBeRestoredOrDiscarded(t *testing.T) {
	for discard, want := range map[bool]int{false: 1, true: 0} {
		o := killedWithPending(t, "transRocksDBEnable=true")
		require.NoError(t, vfs.RemoveAll(o.FS, "/store/rocksdbstore"))
		require.ErrorContains(t, start(t, o), "is needed for 1 open transactions: restore it")
		require.NoError(t, rocksdb.Write(o.FS, "/store/rocksdbstore", nil))
		if discard {
			require.NoError(t, vfs.WriteFile(o.FS, "/store/config/discardRocksDBState", nil))
		}
		for range 2 {
			require.NoError(t, start(t, o))
			dirs, err := pending.List(o.FS, "/store", pending.Transactions)
			require.NoError(t, err)
			require.Len(t, dirs, want)
		}
	}
}

func TestAnInvalidPendingRecordChangesNothing(t *testing.T) {
	for family, dir := range map[string]string{pending.Timers: "/store/rocksdbstore", pending.Transactions: "/store/rocksdbstore", pending.Pops: "/store/kvStore"} {
		o := killedWithPending(t, "")
		require.NoError(t, vfs.RemoveAll(o.FS, dir))
		require.NoError(t, rocksdb.Write(o.FS, dir, families{family: {"k": nil}}))
		before := tree(t, o.FS, "/store")
		require.ErrorContains(t, start(t, o), dir+`: invalid record "k"`)
		require.Equal(t, before, tree(t, o.FS, "/store"))
	}
}

func TestAReplicaIsRecordedAndWarnedOfTheOrder(t *testing.T) {
	o := killedWithPending(t, "timerRocksDBEnable=true")
	o.FixedMaster = false
	report, err := Run(t.Context(), o)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(report.Warnings), "the old master first")
	state, err := pending.Read(o.FS, "/store/rocksdb.pending/timer-1", pending.DecodeTimers)
	require.NoError(t, err)
	require.True(t, state.Replica)
}

func TestALostEndOfADatabaseOrASignalStopsTheConversion(t *testing.T) {
	o, pops := killedWithPending(t, ""), map[string][]byte{}
	for i := range 2000 {
		pops[fmt.Sprint(i)] = []byte(`{"groupId":"G","topicId":"T"}`)
	}
	require.NoError(t, rocksdb.Write(o.FS, "/store/kvStore", families{pending.Pops: pops}))
	const name = "/store/kvStore/MANIFEST-000001"
	manifest, err := vfs.ReadFile(o.FS, name)
	require.NoError(t, err)
	require.NoError(t, vfs.WriteFile(o.FS, name, append(manifest, manifest[:10]...))) // a kill can leave this
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Run(ctx, o)
	require.ErrorIs(t, err, context.Canceled)

	require.NoError(t, o.FS.Remove("/store/abort"))
	require.ErrorContains(t, start(t, o), name+": the manifest is truncated")
	require.NoError(t, vfs.WriteFile(o.FS, "/store/kvStore/IDENTITY", nil))
	require.ErrorContains(t, start(t, o), "/store/kvStore/*.log is missing")
}
