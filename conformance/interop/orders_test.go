// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/pop"
	"rocketd/conformance/target"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// ordersIn loads consumerOrderInfo.json from a store directory that no server is using.
func ordersIn(t *testing.T, home string) *pop.Orders {
	t.Helper()
	orders := pop.NewOrders(&jsontable.File{
		Path: filepath.Join(home, "store", "config", "consumerOrderInfo.json"), FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop(),
	})
	require.NoError(t, orders.Load())
	return orders
}

// popInOrder sends an ordered pop and returns the offsets of the messages and their earlier delivery counts.
func (n *node) popInOrder(attempt string) (offsets, counts string) {
	n.t.Helper()
	bornTime := time.Now().Add(time.Hour).UnixMilli() // in the future, because Java rejects requests older than half a second
	resp := n.call(rawRequest(protocol.PopMessage, "consumerGroup", "fifo", "topic", "Ordered", "queueId", "0", "maxMsgNums", "2",
		"invisibleTime", "600000", "pollTime", "0", "bornTime", fmt.Sprint(bornTime), "initMode", "0", "order", "true", "attemptId", attempt))
	offsets, _ = resp.Field("msgOffsetInfo")
	counts, _ = resp.Field("orderCountInfo")
	return offsets, counts
}

// Ordered POP state is compatible in both directions. On rocketd, a group pops three messages twice, acknowledges the
// second and makes the third visible. Java must block until the first is acknowledged and then deliver the third.
// rocketd must then block on the messages that Java delivered.
func TestOrderedPopStateBothWays(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	rocketd := start(t, target.InProc, home)
	rocketd.group("fifo") // Java drops the order state of unknown consumer groups
	for i := range 5 {
		rocketd.send("Ordered", 0, 0, pairs("UNIQ_KEY", fmt.Sprint("O", i)), fmt.Sprint("in order ", i))
	}
	rocketd.stop()
	orders, queue, popMs := ordersIn(t, home), pop.Queue{Topic: "Ordered", Group: "fifo"}, time.Now().UnixMilli()
	orders.Note(queue, pop.OrderedPop{AttemptID: "first", TimeMs: popMs - 2000, InvisibleMs: 1000, Offsets: []int64{0, 1, 2}})
	orders.Note(queue, pop.OrderedPop{AttemptID: "second", TimeMs: popMs, InvisibleMs: 600_000, Offsets: []int64{0, 1, 2}})
	_, err := orders.Ack(queue, 1, popMs)
	require.NoError(t, err)
	require.NoError(t, orders.Hide(queue, 2, popMs, popMs+1))
	require.NoError(t, orders.Save())

	java := start(t, target.Java, home)
	offsets, _ := java.popInOrder("third")
	require.Empty(t, offsets, "the first message is not acknowledged")
	java.raw(protocol.AckMessage, "consumerGroup", "fifo", "topic", "Ordered", "queueId", "0", "offset", "0",
		"extraInfo", fmt.Sprintf("0 %d 600000 999 0 broker-a 0 0", popMs))
	committed, err := java.Committed("fifo", "Ordered", 0)
	require.NoError(t, err)
	require.Equal(t, int64(2), committed)
	offsets, counts := java.popInOrder("third")
	require.Equal(t, "0 0 2,3", offsets)
	require.Contains(t, counts, "qo0%2 2", "the third delivery")
	java.stop()

	orders = ordersIn(t, home)
	require.True(t, orders.Blocked(queue, "fourth"))
	require.False(t, orders.Blocked(queue, "third"))
}
