// SPDX-License-Identifier: Apache-2.0

// Tests with old copies that an admin tool resends, and real copies that could be mistaken for them.

package replicator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// resend does what mqadmin queryMsgById -s true does: it sends the messages unchanged, with a new born timestamp.
func (n *node) resend(bornMs int64, old ...message.Message) {
	for _, m := range old {
		n.w.must(n.addr, protocol.SendMessage, fmt.Sprintf("topic=orders queueId=0 sysFlag=0 bornTimestamp=%d flag=0 properties=%s", bornMs, m.Properties), string(m.Body))
	}
}

// fillFile sends 15 large messages, so that the Broker's first commit log segment can expire.
func (n *node) fillFile() {
	for range 15 {
		n.put(orders, 0, strings.Repeat("x", 100<<10), "")
	}
}

func withEachClock(t *testing.T, test func(w *world, clockMs func() int64)) {
	for name, ahead := range map[string]time.Duration{"correct": 0, "ahead": time.Hour, "behind": -time.Hour} {
		t.Run("clock "+name, func(t *testing.T) {
			inWorld(t, func(w *world) { test(w, func() int64 { return time.Now().Add(ahead).UnixMilli() }) })
		})
	}
}

func TestResentCopiesDoNotRewindTheRoute(t *testing.T) {
	for _, when := range []string{"at once", "after a lull", "after the originals have expired"} {
		t.Run(when, func(t *testing.T) {
			withEachClock(t, func(w *world, toolMs func() int64) {
				hz, sh := w.region("hz", 1, "fileReservedTime=0"), w.region("sh", 1)
				r := w.route(hz, sh)
				hz.fillFile()
				waitSync()
				if when == "after the originals have expired" {
					w.must(hz.addr, protocol.DeleteExpiredCommitLog, "", "")
				}
				if when != "at once" {
					waitDurable()
				}
				r.kill()
				sh.resend(toolMs(), sh.read(orders, 0)[:3]...)
				late := hz.send(0, 2)
				r.start()
				waitSync()
				all := sh.bodies(0)
				require.Equal(w, 15+3+2, len(all))
				require.Equal(w, late, all[15+3:])
				require.Zero(w, r.metric("lost_total", "hz_sh"))
			})
		})
	}
}

// The originals of all copies in the target have expired. The copies must not be mistaken for resent ones.
func TestATargetThatFallsFarBehindGetsWhatTheSourceStillHas(t *testing.T) {
	withEachClock(t, func(w *world, producerMs func() int64) {
		hz, sh := w.region("hz", 1, "fileReservedTime=0"), w.region("sh", 1)
		r := w.route(hz, sh)
		w.epochMs = producerMs()
		hz.send(0, 3)
		waitSync()
		loseTail := sh.snapshot()
		hz.fillFile()
		late := hz.send(0, 2)
		waitSync()
		w.must(hz.addr, protocol.DeleteExpiredCommitLog, "", "")
		waitDurable()
		r.kill()
		loseTail()
		r.start()
		waitSync()
		require.Subset(w, sh.bodies(0), late)
	})
}

func TestResentCopiesDoNotHideAGap(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		early := hz.send(0, 3)
		waitSync()
		loseTail := sh.snapshot()
		late := hz.send(0, 5)
		waitSync()
		old := sh.read(orders, 0)[6:]
		r.kill()
		loseTail()
		sh.resend(time.Now().UnixMilli(), old...)
		r.start()
		waitSync()
		require.Equal(w, slices.Concat(early, late[3:], late), sh.bodies(0))
	})
}

func TestResentCopyWithOldBornTimeCausesDuplicates(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		sent := hz.send(0, 5)
		waitSync()
		r.kill()
		old := sh.read(orders, 0)[2]
		sh.resend(old.BornTimestampMs, old)
		r.start()
		waitSync()
		require.Equal(w, slices.Concat(sent, sent[2:]), sh.bodies(0))
	})
}

// Messages from gRPC clients already have the born timestamp property.
func TestBornPropertyOfOriginalCausesNoDuplicates(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		waitSync()
		hz.put(orders, 0, "once", message.SetProperty("", message.PropBornTimestamp, "77"))
		waitSync()
		r.kill()
		r.start()
		waitSync()
		require.Equal(w, []string{"once"}, sh.bodies(0))
	})
}

// Deduplication compares properties, and the next route process may form different batches.
func TestDedupRecognizesCopyInAnotherBatch(t *testing.T) {
	inWorld(t, func(w *world) {
		sh := w.region("sh", 1, "duplicateWindowSeconds=60")
		for _, batchBornMs := range []int64{1, 2} {
			props := (&record{key: "K", props: message.SetProperty("", message.PropUniqKey, "K")}).appendCopyProps(nil, "hz/broker-a/0", batchBornMs)
			w.must(sh.addr, protocol.SendMessage, fmt.Sprintf("producerGroup=ROUTE_hz_sh topic=orders queueId=0 sysFlag=0 bornTimestamp=%d flag=0 properties=%s", batchBornMs, props), "once")
		}
		require.Equal(w, []string{"once"}, sh.bodies(0))
	})
}

func TestSwitchAfterResentCopiesHasNoDuplicates(t *testing.T) {
	for _, origin := range []string{"target", "third region"} {
		t.Run("born in the "+origin, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r, home := w.route(sh, hz), hz
				if origin != "target" {
					home = w.region("bj", 1)
					w.route(home, hz)
				}
				w.route(home, sh)
				home.send(0, 10)
				waitSync()
				sh.resend(time.Now().UnixMilli(), sh.read(orders, 0)[2:4]...)
				hz.commit(0, 5)
				sh.commit(0, 12)
				r.switchBilling()
				require.Equal(w, 10, hz.offset(0))
				require.Len(w, hz.bodies(0), 10, "they stay in their region")
			})
		})
	}
}
