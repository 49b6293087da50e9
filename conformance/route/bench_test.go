// SPDX-License-Identifier: Apache-2.0

package route

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol/message"
)

// batchOf returns a batch body with count messages of 1 KiB.
func batchOf(first, count int) (body []byte) {
	for i := range count {
		body = message.AppendBatchItem(body, 0, make([]byte, 1024), message.SetProperty("", message.PropUniqKey, fmt.Sprintf("%032X", first+i)))
	}
	return body
}

// asyncFlush keeps the Brokers' disks out of the measurements.
var asyncFlush = target.Options{Broker: map[string]string{"flushDiskType": "ASYNC_FLUSH"}}

// BenchmarkBacklog measures the replication rate from the first message of a backlog to the last. Run it with
// -benchtime 1x.
func BenchmarkBacklog(b *testing.B) {
	// With this key, Java limits every pull to the small batch size that it uses for reads from disk.
	fromDisk := target.Options{Broker: map[string]string{"accessMessageInMemoryMaxRatio": "0"}}
	for _, c := range []struct {
		name          string
		kind          target.Kind
		options       target.Options
		queues, count int
		goal          float64
	}{
		{"one queue over 100 ms", target.Binary, asyncFlush, 1, 150_000, 10_000},
		{"the same from Java's disk", target.Java, fromDisk, 1, 100_000, 10_000},
		{"eight queues on one machine", target.Binary, asyncFlush, 8, 400_000, 50_000},
	} {
		b.Run(c.name, func(b *testing.B) {
			hz, sh, m, s := target.New(b, c.kind, c.options), target.New(b, target.Binary, asyncFlush), newMachine(b), newSender(b)
			require.NoError(b, hz.CreateTopic("orders", int32(c.queues)))
			require.NoError(b, sh.CreateTopic("orders", int32(c.queues)))
			for i := range c.count / 500 {
				require.NoError(b, s.send(hz.Broker.Addr, "orders", i%c.queues, true, batchOf(500*i, 500)))
			}
			addr := hz.Broker.Addr
			if c.queues == 1 {
				addr = far(b, addr)
			}
			cmd := m.shell("exec rocketd route -c " + m.file("hz-to-sh", hz, sh, "topics=orders", "start=earliest", "fromBrokers=broker-a="+addr))
			require.NoError(b, cmd.Start())
			defer func() {
				cmd.Process.Kill()
				cmd.Wait()
				b.ReportMetric(float64((cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()).Microseconds())/float64(c.count), "route-µs/message")
			}()
			require.NoError(b, sh.WaitStored("orders", 1))
			began := time.Now()
			early, err := sh.Stored("orders")
			require.NoError(b, err)
			require.NoError(b, sh.WaitStored("orders", int64(c.count)))
			rate := float64(int64(c.count)-early) / time.Since(began).Seconds()
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(rate, "messages/s")
			b.ReportMetric(rate/c.goal, "x-goal")
		})
	}
}

// BenchmarkLag sends 2,000 messages per second and compares their store times in source and target, after a warm-up of
// 3 s.
func BenchmarkLag(b *testing.B) {
	const perSecond, warmUp, count = 2000, 6000, 20_000
	for _, queues := range []int{1, 8} {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			hz, sh, m, s := target.New(b, target.Binary, asyncFlush), target.New(b, target.Binary, asyncFlush), newMachine(b), newSender(b)
			require.NoError(b, hz.CreateTopic("orders", int32(queues)))
			m.route("hz-to-sh", hz, sh, "topics=orders", "fromBrokers=broker-a="+far(b, hz.Broker.Addr))
			began := time.Now()
			for i := range count {
				time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / perSecond)))
				require.NoError(b, s.send(hz.Broker.Addr, "orders", i%queues, true, batchOf(i, 1)))
			}
			require.NoError(b, sh.WaitStored("orders", count))
			originals, err := hz.Read("orders")
			require.NoError(b, err)
			copies, err := sh.Read("orders")
			require.NoError(b, err)
			var lagsMs []float64
			for i, original := range originals {
				if int(original.QueueOffset) >= warmUp/queues {
					lagsMs = append(lagsMs, float64(copies[i].StoreTimestampMs-original.StoreTimestampMs))
				}
			}
			slices.Sort(lagsMs)
			p99 := lagsMs[len(lagsMs)*99/100]
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(lagsMs[len(lagsMs)/2], "p50-ms")
			b.ReportMetric(p99, "p99-ms")
			b.ReportMetric(p99/float64(roundTrip.Milliseconds()+50), "p99/allowed")
		})
	}
}
