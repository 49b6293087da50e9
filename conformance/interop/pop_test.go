// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// pop pops messages of the topic Popped and returns their bodies and receipts.
func (n *node) pop(invisible time.Duration) (bodies []string, receipts []protocol.PopReceipt) {
	n.t.Helper()
	// Java 5.3 rejects a pop that it reads 500 ms after bornTime.
	resp := n.call(rawRequest(protocol.PopMessage, "consumerGroup", "popper", "topic", "Popped", "queueId", "0", "maxMsgNums", "32",
		"invisibleTime", fmt.Sprint(invisible.Milliseconds()), "pollTime", "0", "bornTime", fmt.Sprint(time.Now().Add(time.Minute).UnixMilli()), "initMode", "0"))
	if resp.Code == protocol.PollingTimeout {
		return nil, nil
	}
	require.Equal(n.t, protocol.Success, resp.Code, resp.Remark)
	got, err := target.ReadPopped(resp)
	require.NoError(n.t, err)
	for _, p := range got {
		bodies, receipts = append(bodies, fmt.Sprintf("%s, %d before", p.Body, p.ReconsumeTimes)), append(receipts, p.Receipt)
	}
	return bodies, receipts
}

func (n *node) ackPopped(r protocol.PopReceipt) {
	n.t.Helper()
	resp := n.call(target.Ack("popper", "Popped", r))
	require.Equal(n.t, protocol.Success, resp.Code, resp.Remark)
}

// Messages popped on one server and not acknowledged are redelivered by the other server; acknowledged ones are not.
// The test switches from rocketd to Java and back.
func TestPoppedMessagesBothWays(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	popAndStop := func(n *node, from string) {
		n.group("popper")
		for i := range 3 {
			n.send("Popped", 0, 0, pairs("TAGS", "A", "UNIQ_KEY", fmt.Sprint(from, i)), fmt.Sprint(from, " ", i))
		}
		var receipts []protocol.PopReceipt
		n.eventually("three messages", func() bool {
			_, more := n.pop(8 * time.Second)
			receipts = append(receipts, more...)
			return len(receipts) == 3
		})
		n.ackPopped(receipts[1])
		n.stop()
	}
	takeOver := func(n *node, from string) {
		var got []string
		n.eventually("the unacknowledged messages", func() bool {
			bodies, receipts := n.pop(10 * time.Minute)
			got = append(got, bodies...)
			for _, r := range receipts {
				n.ackPopped(r)
			}
			return len(got) >= 2
		})
		slices.Sort(got)
		require.Equal(t, []string{from + " 0, 1 before", from + " 2, 1 before"}, got)
	}
	popAndStop(start(t, target.InProc, home), "rocketd")
	java := start(t, target.Java, home)
	takeOver(java, "rocketd")
	popAndStop(java, "Java")
	last := start(t, target.InProc, home)
	takeOver(last, "Java")
	last.stop()
}
