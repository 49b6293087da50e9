// SPDX-License-Identifier: Apache-2.0

// pop_priority_test.go: pops from priority topics.

package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// priorityBroker starts a Broker with the priority topic Urgent.
func priorityBroker(t *testing.T, change func(*Config)) (*liveBroker, *testConn, *steppedClock) {
	t.Helper()
	clock := newSteppedClock(time.UnixMilli(1_700_000_000_000))
	b := newBroker(t, vfs.NewMem(), clock, change)
	w := dial(t, b, "10911")
	require.Zero(t, w.call(protocol.UpdateAndCreateTopic, newTopicFields("Urgent", "attributes=+message.type=PRIORITY"), "").Code)
	return b, w, clock
}

// sendEachPriority sends one message per priority, with the priority as its body.
func (w *testConn) sendEachPriority() {
	for priority := range 4 {
		fields := sendFields("Urgent", "properties="+props(fmt.Sprint(message.PropPriority, "=", priority)))
		require.Zero(w.t, w.call(protocol.SendMessage, fields, fmt.Sprint(priority)).Code)
	}
}

// popEach pops the messages one at a time and returns their bodies.
func (w *testConn) popEach() string {
	w.t.Helper()
	var all []string
	for {
		resp := w.call(protocol.PopMessage, popFields("Urgent", "maxMsgNums=1"), "")
		if resp.Code != protocol.Success {
			return strings.Join(all, " ")
		}
		all = append(all, bodiesOf(w.t, resp.Body)...)
	}
}

func TestPopsGetTheHighestPriorityFirst(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ascending bool
		want      string
	}{{true, "3 2 1 0"}, {false, "0 1 2 3"}} {
		_, w, _ := priorityBroker(t, func(cfg *Config) { cfg.PriorityOrderAsc = c.ascending })
		for range 5 {
			w.sendEachPriority()
			require.Equal(t, c.want, w.popEach(), "priorityOrderAsc=%v", c.ascending)
		}
	}
}

// Pops of a group with priority.factor=0 start at a random queue.
func TestAGroupMayIgnorePriorities(t *testing.T) {
	t.Parallel()
	_, w, _ := priorityBroker(t, nil)
	group := func(factor string) {
		require.Zero(t, w.call(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","attributes":{"+priority.factor":"`+factor+`"}}`).Code)
	}
	group("0")
	var orders []string
	for range 20 {
		w.sendEachPriority()
		orders = append(orders, w.popEach())
	}
	require.Greater(t, len(slices.Compact(slices.Sorted(slices.Values(orders)))), 1)
	group("100")
	w.sendEachPriority()
	require.Equal(t, "3 2 1 0", w.popEach())
}

// Redelivered messages come before or after all new ones, depending on popFromRetryProbabilityForPriority.
func TestPriorityOfRedeliveredMessages(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for probability, want := range map[int32]string{0: "3 2 1 0 again", 100: "again 3 2 1 0"} {
			b, w, clock := priorityBroker(t, func(cfg *Config) {
				cfg.PopFromRetryProbability, cfg.PopFromRetryProbabilityForPriority = 100-probability, probability
			})
			require.Zero(t, w.call(protocol.SendMessage, sendFields("Urgent", ""), "again").Code)
			require.Equal(t, "again", w.popEach())
			testkit.Eventually(t, func() bool {
				clock.Advance(200 * time.Millisecond)
				_, end, _ := b.store.QueueRange(message.PopRetryTopic("Urgent", "G"), 0)
				return end == 1
			}, "its time is over")
			w.sendEachPriority()
			require.Equal(t, want, w.popEach(), "popFromRetryProbabilityForPriority=%d", probability)
		}
	})
}
