// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// popKey pops one message of the topic Keyed in order. Without one, the body is empty.
func (n *node) popKey(group string, invisible time.Duration) (body string, receipt protocol.PopReceipt) {
	n.t.Helper()
	resp := n.call(protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{
		ConsumerGroup: group, Topic: "Keyed", MaxMsgNums: 1, InvisibleMs: invisible.Milliseconds(), BornMs: time.Now().Add(time.Hour).UnixMilli(), Order: new(true),
	}))
	if resp.Code == protocol.PollingTimeout {
		return "", receipt
	}
	require.Equal(n.t, protocol.Success, resp.Code, resp.Remark)
	got, err := target.ReadPopped(resp)
	require.NoError(n.t, err)
	return string(got[0].Body), got[0].Receipt
}

// A group has acknowledged b behind the unacknowledged a, and acknowledges c on Java. Java must continue at a, both if it has
// rocketd's state and if, like a promoted slave, it has none.
func TestJavaSkipsNoMessageOfALockedKey(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	rocketd := start(t, target.InProc, home)
	rocketd.topic("Keyed", 2, "")
	rocketd.group("saved")
	rocketd.group("promoted")
	rocketd.commit("promoted", "Keyed", 0, 0)
	keys := []string{"a", "b", "c"}
	for i, key := range keys {
		rocketd.send("Keyed", 0, 0, pairs("UNIQ_KEY", fmt.Sprint("K", i), message.PropShardingKey, key), key)
	}
	var receipts []protocol.PopReceipt
	for _, key := range keys {
		body, receipt := rocketd.popKey("saved", 5*time.Second)
		require.Equal(t, key, body)
		receipts = append(receipts, receipt)
	}
	rocketd.mustCall(target.Ack("saved", "Keyed", receipts[1]))
	rocketd.stop()

	java := start(t, target.Java, home)
	for _, group := range []string{"saved", "promoted"} {
		java.mustCall(target.Ack(group, "Keyed", receipts[2]))
		for _, key := range keys {
			var body string
			var receipt protocol.PopReceipt
			java.eventually("the next message", func() bool {
				body, receipt = java.popKey(group, time.Minute)
				return body != ""
			})
			require.Equal(t, key, body, group)
			java.mustCall(target.Ack(group, "Keyed", receipt))
		}
	}
	java.stop()

	rocketd = start(t, target.InProc, home)
	rocketd.send("Keyed", 0, 0, pairs("UNIQ_KEY", "K3", message.PropShardingKey, "a"), "next")
	body, _ := rocketd.popKey("saved", time.Minute)
	require.Equal(t, "next", body)
}
