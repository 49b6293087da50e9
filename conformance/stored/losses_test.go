// SPDX-License-Identifier: Apache-2.0

// The states of single Brokers after a restore and after a failed fsync.

package stored

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// lock reports whether a client gets the lock of a queue.
func (p peer) lock(client string) bool {
	body := fmt.Appendf(nil, `{"clientId":%q,"consumerGroup":"patient","mqSet":[{"brokerName":"broker-a","queueId":0,"topic":"Plain"}]}`, client)
	return strings.Contains(string(p.call(protocol.LockBatchMQ, body).Body), "Plain")
}

// writeRestored restores a crashed store, which the Broker treats as a power loss. It then resets an offset, locks a
// queue and drains the Broker.
func (w *writer) writeRestored(p peer) {
	w.start(1)
	p.sendAll("Plain", numbered(0, 10))
	w.kill(1)
	w.restore(w.backUp())
	w.start(1)
	p.sendAll("Plain", numbered(10, 20))
	p.commitPatient("Plain")
	p.call(protocol.InvokeBrokerToResetOffset, nil, "topic", "Plain", "group", "patient", "queueId", "0", "timestamp", "0", "isForce", "true", "offset", "9")
	require.True(w.t, p.lock("owner"))
	p.createTopic("broker-a", "+drain.state=sealed")
	w.awaitSaved(1, "config/leases.json", "owner")
	w.stop(1)
}

func (w *testbed) requireRestored() {
	t, p := w.t, w.at(1)
	w.start(1)
	require.False(t, p.lock("other"))
	require.True(t, p.lock("owner"))

	discards := p.report().Discards
	i := slices.IndexFunc(discards, func(d diagnostics.Discarded) bool { return d.Cause == "offset-reset" && d.Group == "patient" })
	require.NotEqual(t, -1, i, "%v", discards)
	require.EqualValues(t, 4, discards[i].Count)
	require.Equal(t, []diagnostics.Place{{From: 5, End: 9}}, discards[i].Places)

	p.requireReset("patient", 15, "9")
	require.NoFileExists(t, filepath.Join(w.dir, "config", "rewinds.json"))
	require.Equal(t, numbered(0, 20), p.bodies("Plain"))

	require.ErrorContains(t, p.trySend("Plain", []byte("rejected")), "drain")
}

func (w *writer) writeFailedSync(p peer) {
	w.spawn(1, w.withFault("fdatasync,fsync", "commitlog/00000000000000065536", "error=EIO"))
	p.sendAll("Plain", numbered(0, 20))
	require.False(w.t, hasFailedSync(w.fileOf(1, "rocketd.mark")))
	w.await("a rejected send", func() bool { return p.trySend("Large", []byte(fileOfBodies[0])) != nil })
	w.await("the failed fsync", func() bool { return hasFailedSync(w.fileOf(1, "rocketd.mark")) })
	_ = w.running[1].Kill() // the Broker may have exited
	delete(w.running, 1)
}

func (w *testbed) requireFailedSync() {
	w.set(1, map[string]string{"flushDiskType": "ASYNC_FLUSH"}) // with SYNC_FLUSH, no acknowledged message can be missing
	w.start(1)
	require.Contains(w.t, w.nodes[1].String(), `"cause":"possible-loss"`)
	w.at(1).sendAll("Plain", numbered(20, 22))
	require.Equal(w.t, numbered(0, 22), w.at(1).bodies("Plain"))
	w.stop()
	mark, err := os.ReadFile(filepath.Join(w.dir, "rocketd.mark"))
	require.NoError(w.t, err)
	require.False(w.t, hasFailedSync(mark))
}
