// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store"
)

// The connection of a Go producer closes while its send waits for the fsync. The record then acknowledges one send, and only one.
func TestASharedIDIsDeduplicatedIfTheResponseWasNeverSent(t *testing.T) {
	const id = "UNIQ_KEY=0A000001000100000000003e80000001"
	f := newDedupFixture(t, func(c *Config) { c.FlushDiskType = store.SyncFlush })
	f.send("UNIQ_KEY=before", "")
	done := make(chan struct{})
	release := sync.OnceFunc(func() { close(done) })
	defer release()
	f.disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" && strings.Contains(op.Name, "commitlog") {
			<-done
		}
		return nil
	})
	f.must(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "T"))
	f.w.send(protocol.SendMessage, keyed(id, ""), "body")
	testkit.Eventually(t, func() bool { return f.replication.Pending.Len() == 1 }, "the send waits for the fsync")
	f.reconnect()
	testkit.Eventually(t, func() bool { return len(f.clients.Producers.Channels("P")) == 0 }, "the Broker sees the connection close")
	release()
	f.send("UNIQ_KEY=after", "")

	require.EqualValues(t, 1, f.send(id, "").QueueOffset)
	f.reconnect()
	require.EqualValues(t, 3, f.send(id, "").QueueOffset)
	require.True(t, f.journal.contains("the message ids of this client are not unique"))
}
