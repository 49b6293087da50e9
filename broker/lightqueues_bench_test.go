// SPDX-License-Identifier: Apache-2.0

//go:build unix

package broker

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store"
)

// BenchmarkLiteTopicChurn sends a message of 256 bytes to one of the live lite topics, and pulls and commits it, over a
// connection. A lite topic gets ten messages and is then deleted. Run it with -benchtime 1500000x.
func BenchmarkLiteTopicChurn(b *testing.B) {
	for _, live := range []int{100, 100_000} {
		b.Run(strconv.Itoa(live), func(b *testing.B) {
			root := b.TempDir()
			broker := newBroker(b, vfs.OS, clockwork.NewRealClock(), func(c *Config) {
				withAsyncFlush(c)
				withLightQueues(c)
				c.StorePathRootDir, c.StorePathCommitLog, c.CommitLogFileSize = root, "", 1<<30
				c.MaxHashSlotNum, c.MaxIndexNum = 500_000, 2_000_000
			})
			w, body := dial(b, broker, "10911"), string(make([]byte, 256))
			var expired []store.LightQueue
			began, peak := cpuTime(b), uint64(0)
			for i := range b.N {
				slot := i % live
				sent := i/live + slot%10 // the lite topics expire in turns
				name := fmt.Sprintf("conversation-%d-%d", slot, sent/10)
				w.mustServe(protocol.SendMessage, sendFields("T", "properties="+props("__LITE_TOPIC="+name)), body)
				q, _ := broker.store.LightQueue(liteQueueName("T", name))
				w.mustServe(protocol.PullMessage, pullFields("T", q.Max-1, fmt.Sprintf("sysFlag=5 commitOffset=%d liteTopic=%s", q.Max, name)), "")
				if sent%10 == 9 {
					expired = append(expired, q)
				}
				if len(expired) == 5000 {
					_, err := broker.store.DeleteLightQueues(expired)
					require.NoError(b, err)
					expired = slices.Delete(expired, 0, len(expired))
					var m runtime.MemStats
					runtime.ReadMemStats(&m)
					peak = max(peak, m.Sys-m.HeapReleased)
				}
			}
			b.StopTimer()
			b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N), "cpu-ns/op")
			b.ReportMetric(float64(peak)/1e6, "peak-MB")
			b.ReportMetric(float64(heapBytes())/1e6, "live-MB")
			stopping := time.Now()
			require.NoError(b, broker.stop())
			b.ReportMetric(time.Since(stopping).Seconds(), "shutdown-s")
		})
	}
}
