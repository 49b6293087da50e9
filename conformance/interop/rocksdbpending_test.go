// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// A Java Broker that was switched to RocksDB while it ran has timers and pops both there and in its files. rocketd
// delivers each message of the killed store once, and Java does so for the stopped store after a rollback.
func TestPendingStateInRocksDBAndFilesIsDeliveredOnce(t *testing.T) {
	t.Parallel()
	const keys = "timerRocksDBEnable=true transRocksDBEnable=true transWriteOriginTransHalfEnable=false popConsumerKVServiceInit=true "
	const switched = keys + "timerStopEnqueue=true popConsumerKVServiceEnable=true"
	stopped, killed := t.TempDir(), t.TempDir()
	n := startWithOptions(t, target.Java, inventoryOptions(stopped, keys+"timerRocksDBStopScan=true transactionCheckMax=0 transactionCheckInterval=500"))
	n.group("reader")
	n.group("popper")
	for _, topic := range []string{"Timed", "Decided", "Popped"} {
		n.topic(topic, 1, "")
	}
	due := time.Now().Add(75 * time.Second)
	schedule := func(body string, at time.Time, more ...string) sent {
		return n.send("Timed", 0, 0, pairs(append(more, message.PropTimerDeliverMs, fmt.Sprint(at.UnixMilli()), "UNIQ_KEY", fmt.Sprintf("%X", body))...), body)
	}
	bodies := func(topic string) (all []string) {
		for _, m := range n.pull("reader", topic, 0, 0) {
			all = append(all, string(m.Body))
		}
		return all
	}
	deliver := func(body string) {
		schedule(body, time.Now().Add(3*time.Second))
		n.eventually(body, func() bool { return slices.Contains(bodies("Timed"), body) })
	}
	popThree := func(from string) []protocol.PopReceipt {
		for i := range 3 {
			n.awaitDispatched("Popped", 0, n.send("Popped", 0, 0, pairs("UNIQ_KEY", fmt.Sprint(from, i)), fmt.Sprint(from, i)))
		}
		_, receipts := n.pop(time.Until(due))
		require.Len(t, receipts, 3)
		n.ackPopped(receipts[0])
		return receipts
	}

	n.half("discarded", protocol.TransactionUnknown)
	schedule("in files", due)
	recalled := schedule("recalled", due)
	deliver("first")
	n.raw(protocol.SwitchTimerEngine, "E_T", "R")
	deliver("second")
	n.raw(protocol.RecallMessage, "topic", "Timed", "recallHandle", recalled.recall, "bname", "broker-a")
	schedule("in RocksDB", due)
	schedule("rolled", due)
	schedule("rolled", due, "TIMER_ROLL_LABEL", "R") // Java would take an hour
	popThree("timer")                                // the checkpoint and the ack are timers in RocksDB
	n.eventually("the offset of the pop", func() bool {
		return n.offset(protocol.QueryConsumerOffset, "Popped", 0, "consumerGroup", "popper") == 3
	})
	n.withBody(protocol.UpdateBrokerConfig, "popConsumerKVServiceEnable=true\ntransactionCheckMax=1000")
	receipts := popThree("kv")
	n.half("open", protocol.TransactionUnknown)
	deliver("third")
	func() {
		require.NoError(t, syscall.Kill(n.Broker.PID(), syscall.SIGSTOP))
		defer syscall.Kill(n.Broker.PID(), syscall.SIGCONT)
		copyStore(t, stopped, killed)
	}()
	java, rocketd := n, startWithOptions(t, target.Binary, inventoryOptions(killed, switched))
	rocketd.ackPopped(receipts[1])
	java.stop()

	o := inventoryOptions(stopped, switched)
	n = startWithOptions(t, target.Binary, o)
	n.eventually("the import", func() bool { return slices.Contains(bodies(message.HalfTopic), "open") })
	require.NotContains(t, bodies(message.HalfTopic), "discarded")
	n.stop()
	migrateBack(t, o)
	java = startWithOptions(t, target.Java, o)

	time.Sleep(time.Until(due))
	for server, retries := range map[*node][]string{rocketd: {"timer1", "timer2", "kv2"}, java: {"timer1", "timer2", "kv1", "kv2"}} {
		n = server
		retryTopic := message.PopRetryTopic("Popped", "popper")
		n.eventually("the redeliveries", func() bool { return n.offset(protocol.GetMaxOffset, retryTopic, 0) >= int64(len(retries)) })
		deliver("last")
		require.EqualValues(t, len(retries), n.offset(protocol.GetMaxOffset, retryTopic, 0))
		if n == rocketd { // Java does not serve this pull of another group's retry topic
			require.ElementsMatch(t, retries, bodies(retryTopic))
		}
		require.ElementsMatch(t, []string{"first", "second", "third", "in files", "in RocksDB", "rolled", "last"}, bodies("Timed"))
		n.discard()
	}
}
