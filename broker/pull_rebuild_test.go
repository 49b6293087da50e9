// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// wipeQueues zeroes the first entries of all consume queue files.
func wipeQueues(t *testing.T, disk vfs.FS, entries int) {
	t.Helper()
	walk(t, disk, "/store/consumequeue", func(path string) {
		if info, err := disk.Stat(path); err != nil || info.Dir {
			return
		}
		f, err := disk.Open(path, vfs.ReadWrite)
		require.NoError(t, err)
		_, err = f.WriteAt(make([]byte, 20*entries), 0)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	})
}

// A pull from a corrupt consume queue waits for the rebuild, without blocking its connection or other clients.
func TestAPullWaitsForADamagedQueue(t *testing.T) {
	disk := vfs.NewMem()
	b := newBroker(t, disk, clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	for i := range 20 {
		w.call(protocol.SendMessage, sendFields("T", ""), fmt.Sprint("m", i))
	}
	require.NoError(t, b.stop())
	wipeQueues(t, disk, 10)
	b = newBroker(t, disk, clockwork.NewRealClock(), nil)
	w = dial(t, b, "10911")
	held, gate := make(chan struct{}, 100), make(chan struct{})
	disk.SetFault(func(op vfs.Op) error {
		if strings.HasSuffix(op.Name, "rocketd.mark") { // the rebuild writes this file first
			held <- struct{}{}
			<-gate
		}
		return nil
	})
	pull := w.send(protocol.PullMessage, pullFields("T", 3, ""), "")
	<-held
	require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), "m20").Code)
	require.Equal(t, []string{"m20"}, bodiesOf(t, w.call(protocol.PullMessage, pullFields("T", 20, ""), "").Body))
	close(gate)
	resp := w.readResponse()
	require.Equal(t, pull, resp.Opaque)
	require.Equal(t, "m3", bodiesOf(t, resp.Body)[0])
}

// Half, delayed and scheduled messages are still delivered after their consume queues were corrupted.
func TestPendingMessagesSurviveDamagedQueues(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		f.send("half", "")
		f.w.call(protocol.SendMessage, sendFields("T", "properties="+props("DELAY=3")), "delayed")
		f.w.call(protocol.SendMessage, sendFields("T", "properties="+props("TIMER_DELAY_SEC=15")), "timed")
		require.NoError(t, f.b.stop())
		require.NoError(t, vfs.RemoveAll(f.disk, "/store/timerlog")) // forces the timer to read its queue again
		wipeQueues(t, f.disk, 1)
		f.start()
		f.round(31 * time.Second)
		check, _ := f.nextCheckBack()
		require.Equal(t, "half", check.body)
		require.Equal(t, protocol.Success, f.end(check, protocol.TransactionCommit, "fromTransactionCheck=true").Code)
		testkit.Eventually(t, func() bool {
			f.clock.Advance(time.Second)
			f.beat()
			return len(f.delivered()) == 3
		}, "all three")
		require.ElementsMatch(t, []string{"half", "delayed", "timed"}, slices.Compact(f.delivered()))
	})
}
