// SPDX-License-Identifier: Apache-2.0

// pop_inflight_test.go: the limit on unacknowledged messages (popInflightMessageThreshold).

package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/pop"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// limited starts a Broker that blocks a queue when more than three of its messages are in flight.
func limited(t *testing.T) (*liveBroker, *testConn, *steppedClock) {
	t.Helper()
	clock := newSteppedClock(time.UnixMilli(1_700_000_000_000))
	b := newBroker(t, vfs.NewMem(), clock, func(cfg *Config) { cfg.EnablePopMessageThreshold, cfg.PopInflightMessageThreshold = true, 3 })
	w := dial(t, b, "10911")
	for i := range 12 {
		require.Zero(t, w.call(protocol.SendMessage, sendFields("T", ""), fmt.Sprint("m", i)).Code)
	}
	return b, w, clock
}

func TestTooManyMessagesInFlight(t *testing.T) {
	t.Parallel()
	b, w, _ := limited(t)
	inFlight := func() int { return int(b.pops.Outstanding(pop.Queue{Topic: "T", Group: "G"}).Inflight) }
	take := func(want ...string) (receipts []protocol.PopReceipt) {
		t.Helper()
		resp := w.call(protocol.PopMessage, popFields("T", "maxMsgNums=2"), "")
		if len(want) == 0 {
			require.Equal(t, []any{protocol.PollingTimeout, "NO_MESSAGE_IN_QUEUE"}, []any{resp.Code, resp.Remark})
			rest, _ := resp.Field("restNum")
			require.Equal(t, "8", rest)
			requireFields(t, w.call(protocol.Notification, "consumerGroup=G topic=T queueId=-1 pollTime=0 bornTime=0", ""), "hasMsg=false pollingFull=false")
			return nil
		}
		bodies, receipts := popped(t, resp)
		require.Equal(t, want, bodies)
		return receipts
	}
	first := take("m0", "m1")
	second := take("m2", "m3")
	take()
	for range 3 { // the message is still counted once
		w.ack(protocol.ChangeMessageInvisibleTime, ackFields("T", second[0])+" invisibleTime=20000", second[0])
		require.Equal(t, 4, inFlight())
	}
	take()
	for range 3 {
		require.Zero(t, w.ack(protocol.AckMessage, ackFields("T", first[0]), first[0]).Code)
		require.Equal(t, 3, inFlight())
	}
	take("m4", "m5")
	require.Equal(t, 5, inFlight())
}

// A parked pop gets the next messages as soon as enough messages are acknowledged or expire.
func TestPopsWaitUntilFewerAreInFlight(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		b, w, clock := limited(t)
		waiting := popFields("T", "maxMsgNums=4 pollTime=300000")
		_, receipts := popped(t, w.call(protocol.PopMessage, waiting, ""))
		other := dial(t, b, "10911")
		other.send(protocol.PopMessage, waiting, "")
		testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "the next pop waits")
		require.Zero(t, w.ack(protocol.AckMessage, ackFields("T", receipts[2]), receipts[2]).Code)
		require.Equal(t, []string{"m4", "m5", "m6", "m7"}, bodiesOf(t, other.readResponse().Body))

		other.send(protocol.PopMessage, waiting, "")
		testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "the next pop waits")
		testkit.Eventually(t, func() bool { clock.Advance(200 * time.Millisecond); return b.parked.Len() == 0 }, "it is woken")
		got := bodiesOf(t, other.readResponse().Body)
		require.NotEmpty(t, got)
		// A redelivery is stored just before the in-flight count drops, so the pop may have got only redelivered messages.
		testkit.Eventually(t, func() bool {
			clock.Advance(200 * time.Millisecond)
			got = append(got, bodiesOf(t, other.call(protocol.PopMessage, popFields("T", "maxMsgNums=4"), "").Body)...)
			return slices.Contains(got, "m8")
		}, "the next messages come")
	})
}

// Messages of a deleted topic or group no longer count as in flight.
func TestDeletedQueuesHaveNothingInFlight(t *testing.T) {
	t.Parallel()
	for code, fields := range map[int32]string{protocol.DeleteTopicInBroker: "topic=T", protocol.DeleteSubscriptionGroup: "groupName=G cleanOffset=true"} {
		b, w, _ := limited(t)
		require.Zero(t, w.call(protocol.PopMessage, popFields("T", ""), "").Code)
		require.Equal(t, 12, int(b.pops.Outstanding(pop.Queue{Topic: "T", Group: "G"}).Inflight))
		require.Zero(t, w.call(code, fields, "").Code)
		require.Zero(t, int(b.pops.Outstanding(pop.Queue{Topic: "T", Group: "G"}).Inflight), fields)
	}
}

// Under random client and admin operations, a group gets all messages and none remains in flight.
func TestALimitedGroupGetsAllMessages(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= 4; seed += int64(testkit.Sparse(3)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, seed, func(cfg *Config) {
					cfg.EnablePopMessageThreshold, cfg.PopInflightMessageThreshold, cfg.UseSeparateRetryQueue = true, 5, seed%2 == 0
				})
				for range 200 {
					m.step()
				}
				m.drain()
				for _, g := range m.groups {
					for _, topic := range []string{"T", "U", message.PopRetryTopic("T", g.name), message.PopRetryTopic("U", g.name)} {
						for id := range int32(4) {
							require.Zero(t, int(m.b.pops.Outstanding(pop.Queue{Topic: topic, Group: g.name, QueueID: id}).Inflight), "%s %s %d", g.name, topic, id)
						}
					}
				}
			})
		})
	}
}

// An offset reset clears the in-flight count of the queue.
func TestOffsetResetClearsInflightCount(t *testing.T) {
	t.Parallel()
	_, w, _ := limited(t)
	require.Len(t, bodiesOf(t, w.call(protocol.PopMessage, popFields("T", ""), "").Body), 12)
	require.Equal(t, protocol.PollingTimeout, w.call(protocol.PopMessage, popFields("T", ""), "").Code)
	require.Zero(t, w.call(protocol.InvokeBrokerToResetOffset, "topic=T group=G queueId=0 timestamp=0 offset=3 isForce=true", "").Code)
	require.Equal(t, []string{"m3"}, bodiesOf(t, w.call(protocol.PopMessage, popFields("T", "maxMsgNums=1"), "").Body))
}
