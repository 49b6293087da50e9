// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store"
)

func TestRepairKeepsTheMessagesOfADeletedTopicDeleted(t *testing.T) {
	fsys, cfg := storeWithTables(t)
	s, err := store.Open(cfg, storeDeps(fsys))
	require.NoError(t, err)
	topics := NewTopics(&jsontable.File{Path: dir + "/topics.json", FS: fsys, Clock: newClock(), Log: zerolog.Nop()})
	require.NoError(t, topics.Load())
	require.NoError(t, s.DeleteTopicQueues("T", func(end int64) error { return topics.Remove("T", 0, end) }))
	_, err = s.Put(&message.Message{Topic: "T", QueueID: 1, Body: []byte("in the new topic")})
	require.NoError(t, err)
	require.NoError(t, s.Close())

	repair(t, fsys, cfg)
	queues, err := fsys.List("/store/consumequeue/T") // Java serves every queue that has files
	require.NoError(t, err)
	require.Len(t, queues, 1)
	require.Equal(t, "1", queues[0].Name)
	lines, damaged := findings(t, fsys, cfg)
	require.Zero(t, damaged, lines)
}

func TestRepairLowersOffsetsBeyondTheEndOfTheirQueue(t *testing.T) {
	const text = `{"offsetTable":{"T@g":{0:9,1:1},"T@h":{0:3},"rmq_sys_REVIVE_LOG_c@g":{0:5}}}`
	for _, files := range []map[string]string{
		{offsetsFileName: text},
		{LightOffsetsFile: text, offsetsFileName: `{"offsetTable":{"T@g":{0:8}}}` + copyTrailer},
	} {
		fsys, cfg := storeWithTables(t)
		require.NoError(t, vfs.WriteFile(fsys, dir+"/delayOffset.json", []byte(`{"offsetTable":{1:3}}`)))
		for name, text := range files {
			require.NoError(t, vfs.WriteFile(fsys, dir+"/"+name, []byte(text)))
		}
		require.Len(t, repair(t, fsys, cfg), 2)
		lines, _ := findings(t, fsys, cfg)
		require.Empty(t, lines)
		for name := range files {
			offsets := NewOffsets(&jsontable.File{Path: dir + "/" + name, FS: fsys, Clock: newClock(), Log: zerolog.Nop()})
			require.NoError(t, offsets.Load())
			require.Equal(t, map[int32]int64{0: 4, 1: 0}, offsets.QueryAll("g", "T"))
			require.Equal(t, map[int32]int64{0: 3}, offsets.QueryAll("h", "T"))
			require.Equal(t, map[int32]int64{0: -1}, offsets.QueryAll("g", "rmq_sys_REVIVE_LOG_c"))
		}
	}
}
