// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"fmt"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// asLeftByJava removes rocketd's own files from a closed store, and writes files. An empty text removes the path.
func asLeftByJava(t *testing.T, fsys vfs.FS, files map[string]string) {
	require.NoError(t, fsys.MkdirAll("/store/config"))
	for _, name := range []string{markerName, listName, lightSnapshotName} {
		require.NoError(t, vfs.RemoveAll(fsys, "/store/"+name))
	}
	for name, text := range files {
		require.NoError(t, vfs.RemoveAll(fsys, "/store/"+name))
		if text != "" {
			require.NoError(t, fsys.MkdirAll(path.Dir("/store/"+name)))
			require.NoError(t, vfs.WriteFile(fsys, "/store/"+name, []byte(text)))
		}
	}
}

func TestOpenRocksDBTransactionsStopTheStart(t *testing.T) {
	for name, files := range map[string]map[string]string{"stopped": nil, "killed": {"abort": "1"}, "queues removed": {"consumequeue": ""}} {
		t.Run(name, func(t *testing.T) {
			fsys, cfg, bodies := filled(t, 3)
			s := newStore(t, fsys, cfg)
			for i := range 50 {
				half := mustPut(t, s, newMessage("RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC", 0, "half"))
				for range min(i%25, 2) { // a transaction can be ended twice
					op := newMessage("RMQ_SYS_ROCKSDB_TRANS_OP_HALF_TOPIC", 0, "op")
					op.SetProperty("TRANS_OFFSET", fmt.Sprint(half.PhyOffset))
					mustPut(t, s, op)
				}
			}
			require.NoError(t, s.Close())
			asLeftByJava(t, fsys, files)
			before := fsys.Clone()
			require.ErrorContains(t, openFail(t, fsys, cfg), "is needed for 2 open transactions")
			requireSameFiles(t, before, fsys)

			require.NoError(t, vfs.WriteFile(fsys, "/store/config/discardRocksDBState", nil))
			require.NoError(t, newStore(t, fsys, cfg).Close())
			require.NoError(t, fsys.Remove("/store/config/discardRocksDBState"))
			require.NoError(t, Repair(cfg, newDeps(fsys), false, func(Finding) {}), "a store that rocketd has used opens")
			s = newStore(t, fsys, cfg)
			require.Equal(t, bodies, readAll(t, s, "T", 0))
			require.NoError(t, s.Close())
		})
	}
}

func TestScheduledMessagesOfARemovedRocksDBStopTheStart(t *testing.T) {
	const deliveredMs = 1_800_000_000_000
	fsys, cfg, _ := filled(t, 3)
	s := newStore(t, fsys, cfg)
	schedule := func(body string, afterMs int64, cancels ...string) Receipt {
		m := newMessage(message.TimerTopic, 0, body)
		m.SetProperty(message.PropTimerOutMs, fmt.Sprint(deliveredMs+afterMs))
		for _, key := range cancels {
			m.SetProperty(message.PropTimerDelUniqKey, key)
		}
		return mustPut(t, s, m)
	}
	check, entry := make([]byte, 56), make([]byte, 52)
	schedule("delivered", -1000)
	schedule("waiting", 0)
	schedule("waiting too", 1000)
	schedule("recalled", 5000)
	schedule("recall", 5000, "T+Urecalled")
	entry[3] = 52
	binary.BigEndian.PutUint64(entry[28:], uint64(schedule("in the timer log", 5000).PhyOffset))
	binary.BigEndian.PutUint64(check, deliveredMs)
	binary.BigEndian.PutUint64(check[16:], uint64(schedule("not enqueued yet", 5000).QueueOffset))
	require.NoError(t, s.Close())
	asLeftByJava(t, fsys, map[string]string{"config/timercheck": string(check), "timerlog/00000000000000000000": string(entry),
		"config/topics.json": `{"topicConfigTable":{"RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC":{}}}`})
	require.ErrorContains(t, openFail(t, fsys, cfg), "is needed for 2 scheduled messages (the last is due at 2027-01-15T08:00:01Z)")
}

func TestLightQueuesThatJavaKeptInRocksDBAreRebuilt(t *testing.T) {
	fsys, cfg := vfs.NewMem(), lightConfig("/store")
	s := newStore(t, fsys, cfg)
	var bodies []string
	for i := range 100 {
		bodies = append(bodies, fmt.Sprint(i))
		mustPut(t, s, lightMessage("T", "%LMQ%a", bodies[i]))
	}
	require.NoError(t, s.Close())
	asLeftByJava(t, fsys, map[string]string{"consumequeue/%LMQ%a": ""})
	s = newStore(t, fsys, cfg)
	defer s.Close()
	require.Equal(t, bodies, readLight(t, s, "%LMQ%a"))
}

func TestRollbackGuardExistsWhileStoreTypeIsRocksDB(t *testing.T) {
	fsys, plain, _ := filled(t, 3)
	for _, storeType := range []string{rocksDBStoreType, rocksDBStoreType, "default"} {
		cfg := plain
		cfg.StoreType = storeType
		require.NoError(t, newStore(t, fsys, cfg).Close())
		require.NoError(t, Repair(plain, newDeps(fsys), false, func(Finding) {}))
		exists, err := vfs.Exists(fsys, "/store/consumequeue_rocksdb/CURRENT")
		require.NoError(t, err)
		require.Equal(t, storeType == rocksDBStoreType, exists)
	}
}
