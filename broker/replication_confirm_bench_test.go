// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// BenchmarkConfirmOffset measures the time from a send to its acknowledgement and to its delivery, one message at a time. The
// stores are in the temporary directory, and the network is in memory.
func BenchmarkConfirmOffset(b *testing.B) {
	for _, replicas := range []int{1, 2} {
		b.Run(fmt.Sprintf("replicas=%d/ASYNC_FLUSH", replicas), func(b *testing.B) { benchmarkDelivery(b, replicas, withAsyncFlush) })
		b.Run(fmt.Sprintf("replicas=%d/SYNC_FLUSH", replicas), func(b *testing.B) { benchmarkDelivery(b, replicas, syncFlushing) })
		b.Run(fmt.Sprintf("replicas=%d/strict", replicas), func(b *testing.B) { benchmarkDelivery(b, replicas, strictAsync) })
	}
}

func startReplicasOnDisk(b *testing.B, replicas int, change func(*Config)) (master *liveBroker) {
	network := new(remotingtest.Network)
	start := func(role func(*Config)) *liveBroker {
		return startBroker(b, network, Deps{FS: vfs.OS, Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial}, func(c *Config) {
			c.StorePathRootDir, c.StorePathCommitLog = b.TempDir(), ""
			c.CommitLogFileSize, c.ConsumeQueueFileSize, c.MaxIndexNum = 64<<20, 2_000_000, 100_000
			change(c)
			role(c)
		})
	}
	if replicas == 1 {
		return start(func(*Config) {})
	}
	master = start(syncMastering)
	start(func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" }).setMaster("0.0.0.0:10911", "0.0.0.0:10912")
	testkit.Eventually(b, func() bool { return master.replication.Status().InSyncSlaveNums == 1 }, "the slave connects")
	return master
}

func benchmarkDelivery(b *testing.B, replicas int, change func(*Config)) {
	master := startReplicasOnDisk(b, replicas, change)
	call := func(req *protocol.Command) {
		resp, err := master.Handle(b.Context(), &fakePeer{id: 1}, req)
		require.NoError(b, err)
		require.Equal(b, protocol.Success, resp.Code, resp.Remark)
	}
	var acks, deliveries []time.Duration
	for offset := int64(0); b.Loop(); offset++ {
		send := remotingtest.Request(protocol.SendMessage, sendFields("T", ""), string(make([]byte, 1024)))
		pull := remotingtest.Request(protocol.PullMessage, pullFields("T", offset, "sysFlag=6"), "")
		began := time.Now()
		call(send)
		acks = append(acks, time.Since(began))
		call(pull)
		deliveries = append(deliveries, time.Since(began))
	}
	slices.Sort(acks)
	slices.Sort(deliveries)
	b.ReportMetric(float64(acks[len(acks)/2].Microseconds()), "ack-p50-µs")
	b.ReportMetric(float64(deliveries[len(deliveries)/2].Microseconds()), "delivery-p50-µs")
	b.ReportMetric(float64(deliveries[len(deliveries)*99/100].Microseconds()), "delivery-p99-µs")
}
