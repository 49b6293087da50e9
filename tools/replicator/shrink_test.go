// SPDX-License-Identifier: Apache-2.0

// Tests that reduce a topic's queue count while it is being copied.

package replicator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func (n *node) resize(read, write int) {
	n.w.must(n.addr, protocol.UpdateAndCreateTopic, fmt.Sprintf("topic=orders readQueueNums=%d writeQueueNums=%d perm=6 topicFilterType=SINGLE_TAG", read, write), "")
	waitSync()
}

func (r *router) switchBilling() {
	r.w.Helper()
	_, err := r.Switch(r.w.Context(), "billing", time.Minute)
	require.NoError(r.w, err)
}

func TestClosedTargetQueueDrains(t *testing.T) {
	for _, how := range []string{"alone", "killed", "with a second process", "the target loses its tail"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 2), w.region("sh", 2)
				r := w.route(hz, sh, "start=earliest")
				if how == "with a second process" {
					w.route(hz, sh, "start=earliest")
				}
				waitSync()
				loseTail := sh.snapshot()
				early := hz.send(1, 5)
				time.Sleep(time.Second)
				sh.resize(2, 1)
				late := hz.send(1, 5)
				switch how {
				case "killed":
					r.kill()
					r.start()
				case "the target loses its tail":
					r.kill()
					loseTail()
					sh.resize(2, 1)
					r.start()
					early, late = nil, slices.Concat(early, late)
				}
				waitDurable()
				require.Equal(w, [][]string{late, early}, [][]string{sh.bodies(0), sh.bodies(1)})
				sh.resize(1, 1)
				late = append(late, hz.send(1, 5)...)
				waitSync()
				require.Equal(w, late, sh.bodies(0))
				require.Empty(w, r.errors())
			})
		})
	}
}

// The last minute of messages is copied again. Deduplication must not drop them, because the first copies are
// unreadable.
func TestAQueueOfTheTargetIsHiddenTooEarly(t *testing.T) {
	for _, window := range []string{"0", "600"} {
		t.Run("duplicateWindowSeconds="+window, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 2), w.region("sh", 2, "duplicateWindowSeconds="+window)
				w.route(hz, sh)
				waitDurable()
				sent := hz.send(1, 5)
				time.Sleep(time.Second)
				sh.resize(1, 1)
				sent = append(sent, hz.send(1, 5)...)
				waitSync()
				require.Equal(w, sent, sh.bodies(0))
			})
		})
	}
}

func TestUnusedQueueTakesOverWithoutDuplicates(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 2), w.region("sh", 2)
		w.route(hz, sh, "start=earliest")
		early := hz.send(1, 5)
		waitSync()
		next := w.addBroker(sh, 1)
		sh.resize(2, 1)
		late := hz.send(1, 5)
		waitDurable()
		require.Equal(w, [][]string{early, late}, [][]string{sh.bodies(1), next.bodies(0)})
	})
}

func TestASecondMoveWaitsUntilTheFirstQueueIsGone(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 4), w.region("sh", 4)
		r := w.route(hz, sh)
		sh.resize(4, 2)
		early := hz.send(3, 5)
		waitDurable()
		sh.resize(4, 1)
		late := hz.send(3, 5)
		waitDurable()
		require.Contains(w, r.errors(), "once readQueueNums has taken broker-a/3 away")
		sh.resize(2, 1)
		waitDurable()
		require.Equal(w, [][]string{late, early}, [][]string{sh.bodies(0), sh.bodies(1)})
	})
}

func TestGroupsMoveWhileCopiesLieInTwoQueues(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 2), w.region("sh", 2)
		there, back := w.route(hz, sh), w.route(sh, hz)
		hz.send(1, 5)
		waitSync()
		sh.resize(2, 1)
		hz.send(1, 5)
		waitDurable()
		hz.commit(0, 0)
		for _, consumed := range []int{7, 2} {
			hz.commit(1, consumed)
			there.switchBilling()
			require.Equal(w, []int{max(consumed-5, 0), min(consumed, 5)}, []int{sh.offset(0), sh.offset(1)})
		}
		sh.commit(0, 5)
		sh.commit(1, 3)
		back.switchBilling()
		require.Equal(w, 3, hz.offset(1), "the newer copies are consumed, two older ones are not")
		sh.commit(1, 5)
		back.switchBilling()
		require.Equal(w, 10, hz.offset(1))
	})
}

func TestAHiddenQueueOfTheSourceIsReportedUntilItIsCopied(t *testing.T) {
	for _, write := range []int{1, 2} {
		t.Run(fmt.Sprint("writeQueueNums=", write), func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 2), w.region("sh", 1)
				r := w.route(hz, sh, "groups=billing")
				early := hz.send(1, 3)
				waitSync()
				var hidden []string
				if write == 1 {
					r.stop()
					hidden = hz.send(1, 4)
					hz.resize(1, write)
					r.start()
				} else {
					hz.resize(1, write)
					hidden = hz.send(1, 4)
				}
				beside := hz.send(0, 2)
				waitSync()
				require.Contains(w, r.errors(), "readQueueNums=1 in hz hides queue broker-a/1 with 4 messages to copy")
				require.Equal(w, 4, r.metric("lag_messages", orders))
				hz.resize(2, 1)
				require.Equal(w, slices.Concat(early, beside, hidden), sh.bodies(0))
				r.stop()
				hz.commit(0, 2)
				hz.commit(1, 7)
				hz.resize(1, 1)
				r.start()
				waitSync()
				require.Empty(w, r.errors())
				require.Equal(w, 9, sh.offset(0), "the copies of a queue that is gone do not stop a group")
				require.Contains(w, w.logs.String(), "the queue no longer exists in the source cluster")
			})
		})
	}
}
