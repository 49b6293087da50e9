// SPDX-License-Identifier: Apache-2.0

// Tests with a target that loses durable data: restores, rebuilds and deleted topics.

package replicator

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestAQuietQueueIsRepairedAfterARestore(t *testing.T) {
	for _, how := range []string{"the route runs", "the route restarts", "the old copy is far back", "there is no old copy"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				hz.send(0, 3)
				r := w.route(hz, sh)
				if how != "there is no old copy" {
					hz.send(0, 5)
				}
				if waitSync(); how == "the old copy is far back" {
					sh.send(0, searchMessages+100)
				}
				waitDurable()
				early, restore := sh.bodies(0), sh.snapshot()
				late := hz.send(0, 100)
				waitDurable()
				if restore(); how != "the route runs" {
					r.kill()
					r.start()
				}
				late = append(late, hz.send(0, 1)...)
				waitSync()
				require.Equal(w, slices.Concat(early, late), sh.bodies(0))
				require.Contains(w, w.logs.String(), "the target cluster may have lost replicated messages")
			})
		})
	}
}

func TestAGapThatCannotBeRepairedIsCountedOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 2, "fileReservedTime=0"), w.region("sh", 2)
		r := w.route(hz, sh)
		hz.create("filler", 1, 6)
		hz.send(1, 5)
		waitDurable()
		restore := sh.snapshot()
		hz.send(1, 7)
		waitDurable()
		r.kill()
		restore()
		for range 15 {
			hz.put("filler", 0, strings.Repeat("x", 100<<10), "")
		}
		waitSync()
		w.must(hz.addr, protocol.DeleteExpiredCommitLog, "", "")
		waitDurable()
		for range 2 {
			r.start()
			waitSync()
			require.Contains(w, r.errors(), "hz deleted 7 messages before they were copied")
			r.kill()
		}
	})
}

func TestARebuiltTargetIsFilledFromWhereTheRouteBegan(t *testing.T) {
	for _, start := range []string{"latest", "2000-01-01T00:00:05Z"} {
		t.Run(start, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz := w.region("hz", 1)
				hz.send(0, 3)
				waitSync()
				r := w.route(hz, w.region("sh", 1), "start="+start)
				sent := hz.send(0, 10)
				waitDurable()
				r.stop()
				sh := w.region("sh", 0)
				w.route(hz, sh, "start="+start)
				sent = append(sent, hz.send(0, 1)...)
				waitSync()
				require.Equal(w, sent, sh.bodies(0))
			})
		})
	}
}

// The queue mapping, which distinguishes a new queue from an old one, is lost with the target.
func TestARebuiltTargetGetsAQueueThatWasAddedMeanwhile(t *testing.T) {
	inWorld(t, func(w *world) {
		hz := w.region("hz", 1)
		r := w.route(hz, w.region("sh", 1), "start=latest")
		waitDurable()
		r.stop()
		hz.create(orders, 2, 6)
		sent := hz.send(1, 10)
		sh := w.region("sh", 0)
		w.route(hz, sh, "start=latest")
		waitSync()
		require.Equal(w, sent, sh.bodies(1))
	})
}

func TestTopicRecreatedBetweenReconcilesIsRefilled(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 2), w.region("sh", 2)
		w.route(hz, sh)
		hz.send(0, 10)
		hz.send(1, 10)
		waitDurable()
		sh.remove(orders)
		sh.create(orders, 2, 6)
		hz.send(0, 1)
		waitDurable()
		require.Equal(w, [][]string{hz.bodies(0), hz.bodies(1)}, [][]string{sh.bodies(0), sh.bodies(1)})
	})
}

func TestCopiesThatHaveExpiredInTheTargetAreNotCopiedAgain(t *testing.T) {
	for _, restored := range []bool{false, true} {
		t.Run(map[bool]string{false: "restart", true: "restore"}[restored], func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 2), w.region("sh", 2, "fileReservedTime=0")
				r := w.route(hz, sh)
				hz.send(1, 5)
				waitSync()
				sh.fillFile()
				waitSync()
				w.must(sh.addr, protocol.DeleteExpiredCommitLog, "", "")
				waitDurable()
				require.Empty(w, sh.bodies(1))
				lost := 0
				if restored {
					restore := sh.snapshot()
					lost = len(hz.send(1, 3))
					waitDurable()
					r.kill()
					restore()
				}
				r.kill()
				r.start()
				waitSync()
				require.Equal(w, lost, r.metric("replicated_total", orders))
			})
		})
	}
}
