// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// orderedPop is the response to an ordered pop: the offsets of the messages, their earlier delivery counts, and its time.
type orderedPop struct{ offsets, counts, timeMs string }

func (n *node) popInOrder(attempt string, most int, invisible time.Duration) (p orderedPop) {
	n.t.Helper()
	bornTime := time.Now().Add(time.Hour).UnixMilli() // in the future, because Java rejects requests older than half a second
	resp := n.call(rawRequest(protocol.PopMessage, "consumerGroup", "fifo", "topic", "Ordered", "queueId", "0", "maxMsgNums", strconv.Itoa(most),
		"invisibleTime", fmt.Sprint(invisible.Milliseconds()), "pollTime", "0", "bornTime", fmt.Sprint(bornTime), "initMode", "0", "order", "true",
		"attemptId", attempt))
	p.offsets, _ = resp.Field("msgOffsetInfo")
	p.counts, _ = resp.Field("orderCountInfo")
	p.timeMs, _ = resp.Field("popTime")
	return p
}

// message returns the header fields that name one of the popped messages.
func (p orderedPop) message(offset int) []string {
	return []string{
		"consumerGroup", "fifo", "topic", "Ordered", "queueId", "0", "offset", strconv.Itoa(offset),
		"extraInfo", fmt.Sprintf("0 %s 600000 999 0 broker-a 0 %d", p.timeMs, offset),
	}
}

// Ordered POP state is compatible in both directions. On rocketd, a group pops three messages twice, acknowledges the
// second and makes the third visible. Java must block until the first is acknowledged and then deliver the third.
// rocketd must then block on the messages that Java delivered.
func TestOrderedPopStateBothWays(t *testing.T) {
	t.Parallel()
	const long = 10 * time.Minute
	home := t.TempDir()
	rocketd := start(t, target.InProc, home)
	rocketd.group("fifo") // Java drops the order state of unknown consumer groups
	for i := range 5 {
		rocketd.send("Ordered", 0, 0, pairs("UNIQ_KEY", fmt.Sprint("O", i)), fmt.Sprint("in order ", i))
	}
	require.Equal(t, "0 0 0,1,2", rocketd.popInOrder("first", 3, time.Second).offsets)
	var second orderedPop
	rocketd.eventually("the second delivery", func() bool {
		second = rocketd.popInOrder("second", 3, long)
		return second.offsets != ""
	})
	require.Equal(t, "0 0 0,1,2", second.offsets)
	rocketd.raw(protocol.AckMessage, second.message(1)...)
	rocketd.raw(protocol.ChangeMessageInvisibleTime, append(second.message(2), "invisibleTime", "1")...)
	rocketd.stop()

	java := start(t, target.Java, home)
	require.Empty(t, java.popInOrder("third", 2, long).offsets, "the first message is not acknowledged")
	java.raw(protocol.AckMessage, second.message(0)...)
	committed, err := java.Committed("fifo", "Ordered", 0)
	require.NoError(t, err)
	require.Equal(t, int64(2), committed)
	third := java.popInOrder("third", 2, long)
	require.Equal(t, "0 0 2,3", third.offsets)
	require.Contains(t, third.counts, "qo0%2 2", "the third delivery")
	java.stop()

	rocketd = start(t, target.InProc, home)
	require.Empty(t, rocketd.popInOrder("fourth", 2, long).offsets)
	require.Equal(t, "0 0 2,3", rocketd.popInOrder("third", 2, long).offsets, "a retry of Java's pop")
}
