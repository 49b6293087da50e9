// SPDX-License-Identifier: Apache-2.0

// Tests with unfinished messages below a group's committed offset: unacknowledged pops and pending retries.

package replicator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

const withPops = "timerWheelEnable=true"

// pop pops messages from queue 0 for the group billing, starting at start, and returns a function that acks one.
func (n *node) pop(start, count int, invisible time.Duration) (ack func(offset int)) {
	response := n.w.call(n.addr, protocol.PopMessage, fmt.Sprintf("consumerGroup=billing topic=orders queueId=0 maxMsgNums=%d invisibleTime=%d initMode=0", count, invisible.Milliseconds()), "")
	require.NoError(n.w, responseError(response))
	popTime, _ := response.Field("popTime")
	reviveQueue, _ := response.Field("reviveQid")
	return func(offset int) {
		n.w.must(n.addr, protocol.AckMessage, fmt.Sprintf("consumerGroup=billing topic=orders queueId=0 offset=%d extraInfo=%d␣%s␣%d␣%s␣0␣%s␣0␣%[1]d",
			offset, start, popTime, invisible.Milliseconds(), reviveQueue, n.cfg.BrokerName), "")
	}
}

// sendBack schedules a message of queue 0 for a retry in one minute.
func (n *node) sendBack(offset int) {
	n.w.must(n.addr, protocol.ConsumerSendMsgBack, fmt.Sprintf("group=billing delayLevel=5 offset=%d", n.read(orders, 0)[offset].PhyOffset), "")
}

func TestAnOffsetStopsAtTheOldestUnacknowledgedMessage(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, withPops), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 20)
		hz.commit(0, 0)
		ack := hz.pop(0, 10, 2*time.Minute)
		for _, offset := range []int{0, 1, 2, 4, 5, 6, 8, 9} {
			ack(offset)
		}
		waitSync()
		require.Equal(w, []int{10, 3}, []int{hz.offset(0), sh.offset(0)})
		r.kill()
		hz.snapshot()() // a restart loses the Broker's in-memory state
		r.start()
		ack(3)
		waitSync()
		require.Equal(w, 7, sh.offset(0))
		time.Sleep(2 * time.Minute) // the message has moved to the retry topic
		moved, err := r.command().Switch(w.Context(), "billing", time.Minute)
		require.NoError(w, err)
		require.Equal(w, []Moved{{orders, Queue{"broker-a", 0}, 7, 7}}, moved)
		require.Contains(w, w.logs.String(), "1 messages of orders were not acknowledged or waited for a retry in hz")
	})
}

func TestAnOffsetStopsAtARetryUntilItIsConsumed(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh, "groups=billing")
		hz.send(0, 20)
		hz.commit(0, 0)
		hz.sendBack(12)
		hz.commit(0, 20)
		waitSync()
		require.Equal(w, 12, sh.offset(0))
		time.Sleep(time.Minute)
		require.Len(w, hz.read("%RETRY%billing", 0), 1)
		require.Equal(w, 12, sh.offset(0))
		w.must(hz.addr, protocol.UpdateConsumerOffset, "consumerGroup=billing topic=%RETRY%billing queueId=0 commitOffset=1", "")
		waitSync()
		require.Equal(w, 20, sh.offset(0))
	})
}

func TestAGroupMovesDespiteARetryOfAnotherGroupInItsRetryTopic(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 20)
		hz.create("invoices", 1, 6)
		hz.put("invoices", 0, "failed", "")
		w.must(hz.addr, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"billing_orders"}`)
		w.must(hz.addr, protocol.ConsumerSendMsgBack, fmt.Sprintf("group=billing_orders delayLevel=1 offset=%d", hz.read("invoices", 0)[0].PhyOffset), "")
		waitSync()
		require.Len(w, hz.read(message.PopRetryTopic(orders, "billing"), 0), 1)
		hz.commit(0, 20)
		waitSync()
		r.switchBilling()
		require.Equal(w, 20, sh.offset(0))
	})
}

func TestADelayLevelThatClientsCannotReadIsAWarning(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, "messageDelayLevel="+strings.Repeat("1m ", readableLevels)+"5m"), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 20)
		hz.create("reminders", 1, 6)
		hz.put("reminders", 0, "later", message.SetProperty("", "DELAY", fmt.Sprint(readableLevels+1)))
		hz.commit(0, 15)
		waitSync()
		require.Equal(w, 15, sh.offset(0))
		require.Empty(w, r.errors())
		require.Contains(w, r.warnings(), "messages wait in delay level 19")
		r.switchBilling()
		time.Sleep(5 * time.Minute)
		require.Empty(w, r.warnings())
	})
}

func TestPopsAtASlaveThatActsForItsMasterAreAWarning(t *testing.T) {
	inWorld(t, func(w *world) {
		const acting = "enableSlaveActingMaster=true"
		hz, sh := w.region("hz", 1, withPops, acting), w.region("sh", 1)
		w.addBroker(hz, 0, withPops, acting, "brokerName=broker-a", "brokerId=1", "brokerRole=SLAVE")
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 20)
		hz.commit(0, 5)
		waitSync()
		require.Empty(w, r.warnings())
		hz.stop()
		waitSync()
		require.Contains(w, r.warnings(), "unacknowledged POP messages cannot be checked")
	})
}
