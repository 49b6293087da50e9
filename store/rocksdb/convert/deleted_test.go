// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/store"
	"rocketd/store/metadata"
	"rocketd/store/rocksdb"
)

func TestDeletedTopicsStayDeletedAfterARepair(t *testing.T) {
	for _, keys := range []string{v1Keys, v1Keys + " configManagerVersion=v2", v1Keys + " dLegerSelfId=n0"} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", keys), false, nil)
		j.requireServed(j.FS)
		deps := store.Deps{FS: j.FS, Clock: j.Clock, Log: j.Log}
		require.NoError(t, store.Repair(j.Store, deps, false, func(store.Finding) {}, metadata.RepairTables))
		s, err := openStore(j.Options)
		require.NoError(t, err)
		require.False(t, s.HasQueues("Deleted"), keys)
		require.Contains(t, describeQueues(t, s), "Recreated 0-2 ", keys)
		require.Contains(t, describeQueues(t, s), "Expired 10-10", keys)
		require.NoError(t, s.Close())
		topics := metadata.NewTopics(&jsontable.File{Path: j.path(topicsFile), FS: j.FS, Clock: j.Clock, Log: j.Log})
		require.NoError(t, topics.Load())
		require.Equal(t, []string{"Deleted"}, slices.Collect(maps.Keys(topics.Removed())), keys)
	}
}

func TestAnIncompleteTopicTableProvesNoDeletion(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), true, func(all map[string]families) {
		delete(all[topicsDir][rocksdb.Default], "T")
		delete(all[topicsDir][rocksdb.Default], "Recreated") // has no consumer offsets
	})
	report, err := Run(t.Context(), j.Options)
	require.NoError(t, err)
	require.Contains(t, strings.Join(report.Warnings, "\n"), "consume their messages: Deleted, Recreated, T")
	require.NotContains(t, tree(t, j.FS, "/store")[j.path(topicsFile)], "Recreated")
}

func TestDeletedTopicsAreFoundWithAnotherConfiguredFileSize(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
	j.Store.CommitLogFileSize *= 64
	_, err := Run(t.Context(), j.Options)
	require.NoError(t, err)
	require.Contains(t, tree(t, j.FS, "/store")[j.path(topicsFile)], `"removedTopics":{"Deleted":`)
}

// A message that is newer than the topic table shows that the table is incomplete, whichever queue has it.
func TestTheNewestQueueOfATopicDecidesWhetherItWasDeleted(t *testing.T) {
	for newest := range int32(2) {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), true, func(all map[string]families) {
			all[topicsDir]["kvDataVersion"]["kvDataVersionKey"] = []byte(`{"timestamp":1}`)
			all[topicsDir][rocksdb.Default]["Deleted"] = []byte("{}")
			// One queue of Unlisted has only an expired message, and the other has the last record of T.
			queues := all[queueDir]
			last := queues[rocksdb.Default][string(numbers(append(queueID{topic: lite}.key(""), 1), 3))]
			for id, value := range map[int32][]byte{newest: last, 1 - newest: entryValue(100, 100)} {
				q := queueID{"Unlisted", id}
				queues[rocksdb.Default][string(numbers(append(q.key(""), 1), 0))] = value
				queues[offsetFamily][string(q.key("max\x01"))] = numbers(slices.Clone(value[:8]), 0)
			}
		})
		report, err := Run(t.Context(), j.Options)
		require.NoError(t, err)
		require.Contains(t, strings.Join(report.Warnings, "\n"), "consume their messages: Unlisted", "queue %d", newest)
		require.NotContains(t, tree(t, j.FS, "/store")[j.path(topicsFile)], "Unlisted")
	}
}
