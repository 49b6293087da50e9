// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"strconv"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store"
)

// largeLog reports each record with the same size, and a commit log whose last tailSearchBytes have no records.
type largeLog struct {
	flushedStore
	recordBytes int32
}

func (l largeLog) Marks() store.Marks {
	marks := l.flushedStore.Marks()
	marks.Appended += tailSearchBytes
	return marks
}

func (l largeLog) TagsCodeAt(topic string, queueID int32, offset int64) (int64, int32, int64, bool) {
	phyOffset, _, tagsCode, ok := l.flushedStore.TagsCodeAt(topic, queueID, offset)
	return phyOffset, l.recordBytes, tagsCode, ok
}

func TestTheRocksDBImportSkipsDeliveredPopRecords(t *testing.T) {
	for _, c := range []struct {
		name, tag   string
		passed      bool
		recordBytes int32
	}{
		{"acks", "ack", true, 1},
		{"checkpoints within the import's limit", "ck", false, maxSearchBytes / 2},
		{"passed checkpoints beyond the import's limit", "ck", true, maxSearchBytes},
	} {
		t.Run(c.name, func(t *testing.T) {
			due := time.UnixMilli(1_700_000_000_000)
			clock, timerDisk := clockwork.NewFakeClockAt(due), vfs.NewMem()
			cfg := store.DefaultConfig()
			cfg.StorePathRootDir, cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MessageIndexEnable = "/log", 1<<20, 2000, false
			log, err := store.Open(cfg, store.Deps{FS: vfs.NewMem(), Clock: clock, Log: zerolog.Nop(), Host: store.Host{PID: 7, BootID: "test"}})
			require.NoError(t, err)
			defer func() { require.NoError(t, log.Close()) }()
			require.NoError(t, timerDisk.MkdirAll("/store"))
			timer := newTestTimer(timerDisk, nil, clock)
			timer.log = flushedStore{log}
			require.NoError(t, timer.Open())
			var scheduled []int64
			for _, delivered := range []bool{false, true} {
				for n := range 8 {
					m := &message.Message{Topic: message.ReviveTopicPrefix + "cluster", Body: []byte(c.tag)}
					m.SetProperty(message.PropTags, c.tag)
					m.SetProperty(message.PropUniqKey, strconv.Itoa(n))
					m.SetProperty(message.PropTimerOutMs, strconv.FormatInt(due.UnixMilli(), 10))
					if !delivered {
						m.Redirect(message.TimerTopic, 0)
						scheduled = append(scheduled, log.Marks().Appended)
					}
					_, err = log.Put(m)
					require.NoError(t, err)
				}
			}
			timer.log = largeLog{flushedStore{log}, c.recordBytes}
			i := timerImport{Timer: timer, lastPhy: -1}
			if !c.passed {
				i.candidates, scheduled = scheduled, nil
			}
			require.NoError(t, i.addAll(scheduled))
			require.Zero(t, i.imported)
		})
	}
}
