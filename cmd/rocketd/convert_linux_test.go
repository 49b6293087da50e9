// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/store"
	"rocketd/store/rocksdb"
	"rocketd/store/rocksdb/compression"
)

// BenchmarkConversion measures a Broker's first start on consume queues in RocksDB, up to its boot line. 100,000 lite
// topics have 20 entries each, and 1,000 ordinary queues share the rest.
func BenchmarkConversion(b *testing.B) {
	for _, entries := range []int{10_000_000, 100_000_000} {
		b.Run(fmt.Sprint(entries), func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				in := newInstallation(b)
				writeRocksDBQueues(in, entries)
				keys("storeType=defaultRocksDB\nenableLmq=true\nenableMultiDispatch=true\nmappedFileSizeConsumeQueue=6000000")(in)
				cmd := in.command("broker")
				pipe, err := cmd.StdoutPipe()
				require.NoError(b, err)
				b.StartTimer()
				require.NoError(b, cmd.Start())
				for lines := bufio.NewScanner(pipe); !strings.Contains(lines.Text(), "boot success"); {
					require.True(b, lines.Scan(), "the Broker has exited")
				}
				b.StopTimer()
				b.ReportMetric(peakMB(b, cmd.Process.Pid), "peak-MB")
				require.Eventually(b, func() bool {
					log, _ := os.ReadFile(in.path("logs/rocketmqlogs/broker.log"))
					return strings.Contains(string(log), fmt.Sprint("consume queue entries: ", entries))
				}, time.Minute, 10*time.Millisecond)
				require.NoError(b, cmd.Process.Kill())
				cmd.Wait()
				b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), "CPU-s")
			}
		})
	}
}

func peakMB(t testing.TB, pid int) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kib float64
	_, err = fmt.Sscan(line, &kib)
	require.NoError(t, err)
	return kib * 1024 / 1e6
}

// writeRocksDBQueues replaces the consume queues with a database. All entries point to the last record, because the
// conversion does not read the records that the database covers.
func writeRocksDBQueues(in *installation, entries int) {
	const liteTopics, liteEntries, queues = 100_000, 20, 1000
	t, be := in.t, binary.BigEndian
	cfg, err := storeConfig(in.path("store"), in.path("broker.conf"))
	require.NoError(t, err)
	s, err := store.Open(cfg, store.Deps{})
	require.NoError(t, err)
	_, end, _ := s.QueueRange("T", 0)
	at, size, _, _ := s.TagsCodeAt("T", 0, end-1)
	require.NoError(t, s.Close())
	all(remove("store/consumequeue"), remove("store/rocketd.mark"), remove("store/rocketd.queues"))(in)

	db, err := rocksdb.Create(vfs.OS, in.path("store/consumequeue"), "offset")
	require.NoError(t, err)
	db.Compress = compression.CompressLZ4
	key := func(topic, rest string) []byte {
		return append(be.AppendUint32(nil, uint32(len(topic))), "\x01"+topic+"\x01"+rest...)
	}
	const maxOfQueue0 = "max\x01\x00\x00\x00\x00"
	value := be.AppendUint64(be.AppendUint32(be.AppendUint64(make([]byte, 0, 28), uint64(at)), uint32(size)), 0)
	put := func(topic string, n int) { // Close reports an error
		k := key(topic, "\x00\x00\x00\x00\x01________")
		for offset := range uint64(n) {
			db.Put(rocksdb.Default, be.AppendUint64(k[:len(k)-8], offset), be.AppendUint64(value, offset*7919))
		}
		db.Put("offset", key(topic, maxOfQueue0), be.AppendUint64(value[:8:8], uint64(n-1)))
	}
	for i := range queues {
		put(fmt.Sprintf("topic%04d", i), (entries-liteTopics*liteEntries)/queues)
	}
	db.Put("offset", key("CHECKPOINT_TOPIC", maxOfQueue0), be.AppendUint64(nil, uint64(at)+uint64(size)))
	for i := range liteTopics {
		put(fmt.Sprintf("%%LMQ%%$topic0000$session%06d", i), liteEntries)
	}
	require.NoError(t, db.Close())
}

func TestMigrateCheckCountsQueuesThatExceedADryRun(t *testing.T) {
	if testing.Short() {
		t.Skip("writes two million queue entries")
	}
	in := newInstallation(t)
	writeRocksDBQueues(in, 2_100_000)
	keys("storeType=defaultRocksDB\nenableLmq=true\nenableMultiDispatch=true")(in)
	out, problems := in.check()
	require.Empty(t, problems)
	require.Contains(t, out, "light queues and lite topics: 100000\n  - consume queue entries: 2100000\n  - disk space: ")
	require.Contains(t, out, "too large for a dry run")
}
