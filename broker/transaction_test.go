// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math/rand"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

// txnFixture is a Broker with a fake clock and a producer of the group P.
type txnFixture struct {
	t     *testing.T
	disk  *vfs.Mem
	clock *roundsClock
	b     *liveBroker
	w     *testConn
	cfg   func(*Config)
}

// roundsClock counts the timers that the check-back loop starts. It recognizes them by their interval, which must be
// unique.
type roundsClock struct {
	*steppedClock
	intervalMs int64
	waits      atomic.Int64
}

const checkIntervalMs = 30_001

func (c *roundsClock) NewTimer(d time.Duration) clockwork.Timer {
	timer := c.steppedClock.NewTimer(d)
	if d.Milliseconds() == c.intervalMs {
		c.waits.Add(1)
	}
	return timer
}

// awaitRounds waits until n check-back rounds have finished and the timer for the next is running.
func (f *txnFixture) awaitRounds(n int64) {
	f.t.Helper()
	testkit.Eventually(f.t, func() bool { return f.clock.waits.Load() > n }, "a round of checks")
}

func newTxnFixture(t *testing.T, change func(*Config)) *txnFixture {
	clock := &roundsClock{steppedClock: newSteppedClock(time.UnixMilli(1_700_000_000_000))}
	f := &txnFixture{t: t, disk: vfs.NewMem(), clock: clock, cfg: change}
	f.start()
	return f
}

func (f *txnFixture) start() {
	was := f.clock.waits.Load()
	f.b = newBroker(f.t, f.disk, f.clock, func(c *Config) {
		c.TransactionCheckInterval = checkIntervalMs
		if f.cfg != nil {
			f.cfg(c)
		}
		f.clock.intervalMs = c.TransactionCheckInterval
	})
	f.awaitRounds(was)
	f.w = dial(f.t, f.b, "10911")
	f.beat()
}

func (f *txnFixture) beat() {
	f.t.Helper()
	require.Equal(f.t, protocol.Success, f.w.call(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "T")).Code)
}

// half is a half message as its producer knows it.
type half struct {
	body                         string
	queueOffset, commitLogOffset int64
}

func (f *txnFixture) send(body, more string) half {
	f.t.Helper()
	resp := f.w.call(protocol.SendMessage, sendFields("T", fmt.Sprintf("sysFlag=4 bornTimestamp=%d properties=%s", f.clock.Now().UnixMilli(),
		props("TRAN_MSG=true PGROUP=P TAGS=a UNIQ_KEY=id-"+body+" "+more))), body)
	require.Equal(f.t, protocol.Success, resp.Code, resp.Remark)
	id, _ := resp.Field("msgId")
	_, phyOffset, err := message.ParseOffsetMsgID(id)
	require.NoError(f.t, err)
	return half{body, number(f.t, resp, "queueOffset"), phyOffset}
}

func number(t *testing.T, c *protocol.Command, name string) int64 {
	t.Helper()
	text, _ := c.Field(name)
	n, err := strconv.ParseInt(text, 10, 64)
	require.NoError(t, err, name)
	return n
}

func endFields(h half, decision int32, more string) string {
	return fmt.Sprintf("producerGroup=P tranStateTableOffset=%d commitLogOffset=%d commitOrRollback=%d msgId=id-%s %s", h.queueOffset, h.commitLogOffset, decision, h.body, more)
}

func (f *txnFixture) end(h half, decision int32, more string) *protocol.Command {
	f.t.Helper()
	return f.w.call(protocol.EndTransaction, endFields(h, decision, more), "")
}

// nextCheckBack returns the next check-back that the producer has received, and its half message.
func (f *txnFixture) nextCheckBack() (half, *protocol.Command) {
	f.t.Helper()
	f.beat() // this response arrives after all earlier check-backs
	next := slices.IndexFunc(f.w.pushed, func(c *protocol.Command) bool { return c.Code == protocol.CheckTransactionState })
	require.GreaterOrEqual(f.t, next, 0, "no check-back")
	frame := f.w.pushed[next]
	f.w.pushed = f.w.pushed[next+1:]
	return f.halfOf(frame), frame
}

func (f *txnFixture) halfOf(frame *protocol.Command) half {
	return half{bodiesOf(f.t, frame.Body)[0], number(f.t, frame, "tranStateTableOffset"), number(f.t, frame, "commitLogOffset")}
}

// round advances the clock and waits for one check-back round.
func (f *txnFixture) round(span time.Duration) {
	f.t.Helper()
	f.beat()
	was := f.clock.waits.Load()
	f.clock.Advance(span)
	f.awaitRounds(was)
}

func (f *txnFixture) delivered() []string {
	end := f.b.store.Marks().Appended // with SYNC_FLUSH, they are visible only after their fsync
	testkit.Eventually(f.t, func() bool { return f.b.store.ConfirmOffset() >= end }, "the stored messages are visible")
	return f.w.pullAll(f.t, "T")
}

func TestATransactionIsReadOnceItIsCommitted(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, func(c *Config) { c.FlushDiskType = store.AsyncFlush }) // so that the rollback's op record is batched too
		kept, dropped := f.send("kept", "K=v"), f.send("dropped", "")
		require.Empty(t, f.delivered())
		stored := f.b.records(message.HalfTopic)[0]
		require.Zero(t, message.TranType(stored.SysFlag))
		for name, want := range map[string]string{"REAL_TOPIC": "T", "REAL_QID": "0", "__transactionId__": "id-kept", "TRAN_MSG": "true", "PGROUP": "P", "K": "v"} {
			got, _ := stored.Property(name)
			require.Equal(t, want, got, name)
		}
		require.Equal(t, protocol.Success, f.end(kept, protocol.TransactionCommit, "").Code)
		require.Equal(t, protocol.Success, f.end(dropped, protocol.TransactionRollback, "").Code)
		require.Equal(t, []string{"kept"}, f.delivered())
		final := f.b.records("T")[0]
		require.Equal(t, message.TranCommit, message.TranType(final.SysFlag))
		require.Equal(t, kept.commitLogOffset, final.PreparedTransactionOffset)
		require.Equal(t, "id-kept", final.UniqKey())
		require.Equal(t, stored.BornTimestampMs, final.BornTimestampMs)

		require.Empty(t, f.b.records(message.OpHalfTopic))
		testkit.Eventually(t, func() bool {
			f.clock.Advance(time.Second)
			return len(f.b.records(message.OpHalfTopic)) > 0
		}, "the decisions to be stored in an op message")
		op := f.b.records(message.OpHalfTopic)[0]
		require.Equal(t, "0,1,", string(op.Body))
		require.Equal(t, "d", op.Tags())

		f.round(time.Minute)
		require.Equal(t, []string{"kept"}, f.delivered())
		offset, _ := f.b.offsets.Query(message.TransConsumerGroup, message.HalfTopic, 0)
		require.EqualValues(t, 2, offset)
		offset, _ = f.b.offsets.Query(message.TransConsumerGroup, message.OpHalfTopic, 0)
		require.EqualValues(t, 1, offset)
	})
}

func TestALostTransactionDoesNotDecideTheOneAtItsOffset(t *testing.T) {
	f := newTxnFixture(t, nil)
	earlier := f.disk.Clone()
	lost := f.send("lost", "")
	require.NoError(t, f.b.stop())
	f.disk = earlier
	f.start()
	other := f.send("other", "")
	require.Equal(t, lost.commitLogOffset, other.commitLogOffset)
	for _, decision := range []int32{protocol.TransactionCommit, protocol.TransactionRollback} {
		require.Contains(t, f.end(lost, decision, "transactionId=id-lost").Remark, "another transaction")
	}
	require.Empty(t, f.delivered())
	for _, ids := range []string{"", "msgId=", "msgId=x transactionId=id-other", fmt.Sprintf("msgId=7F00000100002A9F%016X", other.commitLogOffset)} {
		require.Equal(t, protocol.Success, f.end(other, protocol.TransactionCommit, ids).Code, ids)
	}
	require.Equal(t, []string{"other"}, f.delivered())
}

func TestUnresolvedTransactionIsCheckedBack(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		f.send("m", "")
		f.round(31 * time.Second)
		copied, frame := f.nextCheckBack()
		require.EqualValues(t, 1, copied.queueOffset, "the copy")
		for name, want := range map[string]string{"topic": message.HalfTopic, "msgId": "id-m", "transactionId": "id-m",
			"offsetMsgId": message.OffsetMsgID(f.b.storeHost, copied.commitLogOffset), "bname": "broker-a"} {
			got, _ := frame.Field(name)
			require.Equal(t, want, got, name)
		}
		require.True(t, frame.IsOneway())
		var shown message.Message
		require.NoError(t, message.DecodeRecord(frame.Body, &shown))
		require.Equal(t, []any{"T", int32(0), copied.queueOffset, copied.commitLogOffset}, []any{shown.Topic, shown.QueueID, shown.QueueOffset, shown.PhyOffset})
		checks, _ := shown.Property(message.PropTransactionChecks)
		require.Equal(t, "1", checks)

		require.Equal(t, protocol.Success, f.end(copied, protocol.TransactionCommit, "fromTransactionCheck=true").Code)
		require.Equal(t, []string{"m"}, f.delivered())
		f.round(31 * time.Second)
		require.Equal(t, []string{"m"}, f.delivered())
		require.Len(t, f.b.records(message.HalfTopic), 2, "no further check-back")
	})
}

func TestNoCheckBackBeforeTheTimeout(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, func(c *Config) { c.TransactionTimeOut = 40_000 })
		f.send("old", "")
		f.clock.Advance(20 * time.Second)
		f.send("young", "")
		f.round(21 * time.Second)
		checked, _ := f.nextCheckBack()
		require.Equal(t, "old", checked.body)
		require.Len(t, f.b.records(message.HalfTopic), 3)
	})
}

func TestTransactionCheckMax(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, func(c *Config) { c.TransactionCheckMax = 3 })
		f.send("m", "")
		for i := range 3 {
			f.round(31 * time.Second)
			h, frame := f.nextCheckBack()
			var shown message.Message
			require.NoError(t, message.DecodeRecord(frame.Body, &shown))
			checks, _ := shown.Property(message.PropTransactionChecks)
			require.Equal(t, strconv.Itoa(i+1), checks)
			require.Equal(t, "m", h.body)
		}
		f.round(31 * time.Second)
		given := f.b.records(message.TransCheckMaxTimeTopic)
		require.Len(t, given, 1)
		require.Equal(t, "m", string(given[0].Body))
		require.Equal(t, protocol.Success, f.w.call(protocol.ResumeCheckHalfMessage, "topic=T msgId="+given[0].MsgID, "").Code)
		f.round(31 * time.Second)
		again, _ := f.nextCheckBack()
		require.Equal(t, protocol.Success, f.end(again, protocol.TransactionCommit, "fromTransactionCheck=true").Code)
		require.Equal(t, []string{"m"}, f.delivered())
	})
}

// A half message may set its own check immunity time. The rounds store it again meanwhile; a commit names the original
// and also resolves the copy.
func TestCheckImmunityTime(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		original := f.send("slow", "CHECK_IMMUNITY_TIME_IN_SECONDS=500")
		late := f.send("late", "CHECK_IMMUNITY_TIME_IN_SECONDS=500")
		for range 2 {
			f.round(31 * time.Second)
		}
		require.Len(t, f.b.records(message.HalfTopic), 6)
		require.Equal(t, protocol.Success, f.end(original, protocol.TransactionCommit, "").Code)
		f.round(31 * time.Second)
		require.Len(t, f.b.records(message.HalfTopic), 7, "late alone")
		for range 5 {
			f.round(100 * time.Second)
		}
		f.round(31 * time.Second)
		checked, _ := f.nextCheckBack()
		require.Equal(t, "late", checked.body)
		require.Equal(t, protocol.Success, f.end(checked, protocol.TransactionRollback, "fromTransactionCheck=true").Code)
		f.round(31 * time.Second)
		require.Equal(t, []string{"slow"}, f.delivered())
		require.Equal(t, protocol.Success, f.end(late, protocol.TransactionCommit, "").Code, "as in Java 4.9")
		require.Equal(t, []string{"slow", "late"}, f.delivered())
	})
}

// Java stores a half message with a delay level as a delayed message and never delivers it.
func TestADelayBeginsWithTheCommit(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		h := f.send("m", "DELAY=3")
		require.Len(t, f.b.records(message.HalfTopic), 1)
		f.clock.Advance(20 * time.Second)
		require.Equal(t, protocol.Success, f.end(h, protocol.TransactionCommit, "").Code)
		require.Empty(t, f.delivered())
		testkit.Eventually(t, func() bool {
			f.clock.Advance(time.Second)
			return len(f.delivered()) > 0
		}, "the delayed message")
		require.Equal(t, []string{"m"}, f.delivered())
		require.Equal(t, message.TranCommit, message.TranType(f.b.records("T")[0].SysFlag))
	})
}

// The target queue of a delayed, scheduled or half message may have been removed by the time it is delivered.
func TestDeliveryToARemovedQueueIsRemapped(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		f.w.makeTopic(2)
		send := func(body, more string) *protocol.Command {
			t.Helper()
			resp := f.w.call(protocol.SendMessage, sendFields("T", "queueId=1 "+more), body)
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
			return resp
		}
		send("delayed", "properties="+props("DELAY=3"))
		send("timed", "properties="+props("TIMER_DELAY_SEC=10"))
		resp := send("half", fmt.Sprintf("sysFlag=4 bornTimestamp=%d properties=%s", f.clock.Now().UnixMilli(), props("TRAN_MSG=true PGROUP=P UNIQ_KEY=id-half")))
		id, _ := resp.Field("msgId")
		_, phyOffset, err := message.ParseOffsetMsgID(id)
		require.NoError(t, err)
		f.w.makeTopic(1)
		require.Equal(t, protocol.Success, f.end(half{"half", number(t, resp, "queueOffset"), phyOffset}, protocol.TransactionCommit, "").Code)
		testkit.Eventually(t, func() bool {
			f.clock.Advance(time.Second)
			f.beat()
			return len(f.delivered()) == 3
		}, "all three in the queue that is left")
	})
}

func TestInvalidEndTransactionRequests(t *testing.T) {
	f := newTxnFixture(t, nil)
	h := f.send("m", "")
	plain := f.w.call(protocol.SendMessage, sendFields("T", "properties="+props("PGROUP=P REAL_TOPIC=T REAL_QID=0")), "plain")
	id, _ := plain.Field("msgId")
	_, plainAt, err := message.ParseOffsetMsgID(id)
	require.NoError(t, err)
	for name, c := range map[string]struct {
		half   half
		more   string
		how    int32
		code   int32
		remark string
	}{
		"another group":       {h, "producerGroup=Q", 8, 1, "The producer group wrong"},
		"another offset":      {half{"m", 1, h.commitLogOffset}, "", 8, 1, "The transaction state table offset wrong"},
		"no message":          {half{"m", 0, h.commitLogOffset + 1}, "", 8, 1, "Find prepared transaction message failed"},
		"beyond the log":      {half{"m", 0, 1 << 60}, "", 12, 1, "Find prepared transaction message failed"},
		"before the log":      {half{"m", 0, -1}, "", 12, 1, "Find prepared transaction message failed"},
		"no half message":     {half{"m", 0, plainAt}, "", 8, 1, "Find prepared transaction message failed"},
		"no decision":         {h, "", 0, protocol.InvalidParameter, "commitOrRollback=0: must be 8 (commit) or 12 (rollback)"},
		"nothing of the kind": {h, "", 7, protocol.InvalidParameter, "commitOrRollback=7: must be 8 (commit) or 12 (rollback)"},
	} {
		t.Run(name, func(t *testing.T) {
			resp := f.end(c.half, c.how, c.more)
			require.Equal(t, []any{c.code, c.remark}, []any{resp.Code, resp.Remark})
		})
	}
	for _, id := range []string{"", "x", strings.Repeat("F", 32), id} {
		require.Equal(t, protocol.SystemError, f.w.call(protocol.ResumeCheckHalfMessage, "msgId="+id, "").Code, id)
	}
	require.Equal(t, []string{"plain"}, f.delivered())
	require.Equal(t, protocol.Success, f.w.call(protocol.UpdateBrokerConfig, "", "rejectTransactionMessage=true\n").Code)
	resp := f.w.call(protocol.SendMessage, sendFields("T", "properties="+props("TRAN_MSG=true PGROUP=P")), "x")
	require.Equal(t, []any{protocol.NoPermission, "the broker[127.0.0.1] sending transaction message is forbidden"}, []any{resp.Code, resp.Remark})
}

// Two applications share a producer group, and neither knows the other's transactions.
func TestCheckBackPrefersTheSender(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		own, other := f.w, dial(t, f.b, "10911")
		for range 8 {
			f.send("m", "")
		}
		f.w = other
		f.beat()
		f.w = own
		f.round(31 * time.Second)
		for range 8 {
			f.nextCheckBack()
		}
		own.Close()
		testkit.Eventually(t, func() bool { return len(f.b.clients.Producers.Channels("P")) == 1 }, "the sender to be gone")
		f.w = other
		f.round(31 * time.Second)
		f.nextCheckBack()
	})
}

// After any power loss, a committed message is eventually delivered, and a rolled-back one never is.
func TestTransactionsSurvivePowerLosses(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= 20; seed += int64(testkit.Sparse(10)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) { powerLosses(t, seed) })
		})
	}
}

func powerLosses(t *testing.T, seed int64) {
	rng := rand.New(rand.NewSource(seed))
	f := newTxnFixture(t, func(c *Config) {
		c.FlushDiskType = store.SyncFlush
		c.TransactionCheckInterval = 10_001
		c.TransactionCheckMax = 1_000_000 // the clock advances while responses are in transit
	})
	decisions := map[string]int32{}
	respondToCheckBacks := func() {
		f.beat()
		for _, frame := range f.w.pushed {
			if frame.Code == protocol.CheckTransactionState {
				h := f.halfOf(frame)
				f.oneway(h, decisions[h.body], "fromTransactionCheck=true")
			}
		}
		f.w.pushed = nil
	}
	for step := range 60 {
		switch rng.Intn(8) {
		case 0:
			f.clock.Advance(time.Duration(rng.Intn(20)) * time.Second)
		case 1:
			respondToCheckBacks()
		case 2:
			f.w.Close()
			crashed := f.disk.Clone() // a kill: unflushed data survives, but the next power loss may drop it
			if rng.Intn(2) == 0 {
				crashed = f.disk.CrashClone(rng)
			}
			require.NoError(t, f.b.stop())
			f.disk = crashed
			f.start()
		default:
			body := fmt.Sprint("m", step)
			decisions[body] = []int32{protocol.TransactionCommit, protocol.TransactionRollback}[rng.Intn(2)]
			if h := f.send(body, ""); rng.Intn(2) == 0 {
				f.oneway(h, decisions[body], "")
			}
		}
	}
	testkit.Eventually(t, func() bool {
		f.clock.Advance(time.Second)
		respondToCheckBacks()
		_, end, _ := f.b.store.QueueRange(message.HalfTopic, 0)
		at, _ := f.b.offsets.Query(message.TransConsumerGroup, message.HalfTopic, 0)
		return at == end
	}, "all half messages to be decided")
	got := f.delivered()
	for body, how := range decisions {
		require.Equal(t, how == protocol.TransactionCommit, slices.Contains(got, body), body)
	}
	require.Equal(t, slices.Compact(slices.Sorted(slices.Values(got))), slices.Sorted(slices.Values(got)), "no duplicates")
}

func (f *txnFixture) oneway(h half, decision int32, more string) {
	req := &protocol.Command{Code: protocol.EndTransaction, Version: 513, Flag: protocol.FlagOneway}
	for pair := range strings.FieldsSeq(endFields(h, decision, more)) {
		key, value, _ := strings.Cut(pair, "=")
		req.SetField(key, value)
	}
	f.w.WriteFrame(req)
}

// A producer reports the outcome when its transaction ends and at each check-back. Only a check's rollback is not final.
func TestATransactionIsDecidedOnce(t *testing.T) {
	t.Parallel()
	const commit, rollback = protocol.TransactionCommit, protocol.TransactionRollback
	for _, restart := range []string{"", "stopped", "killed"} {
		for _, c := range []struct {
			first, later int32
			asked        bool // the first report is the response to a check-back
			want         []string
		}{
			{commit, commit, true, []string{"m"}}, {commit, commit, false, []string{"m"}}, {rollback, commit, true, []string{"m"}},
			{rollback, commit, false, nil}, {commit, rollback, true, []string{"m"}},
		} {
			t.Run(fmt.Sprint(restart, c), func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					f := newTxnFixture(t, nil)
					original := f.send("m", "")
					f.round(31 * time.Second)
					one, _ := f.nextCheckBack()
					f.round(31 * time.Second)
					copied, _ := f.nextCheckBack()
					deciding := []half{original, one, copied}
					if c.asked {
						slices.Reverse(deciding)
					}
					require.Equal(t, protocol.Success, f.end(deciding[0], c.first, fmt.Sprint("fromTransactionCheck=", c.asked)).Code)
					if restart != "" {
						testkit.Eventually(t, func() bool {
							f.clock.Advance(time.Second)
							return len(f.b.records(message.OpHalfTopic)) > 0
						}, "the decision to be stored in an op message")
						f.w.Close()
						if restart == "killed" {
							f.disk = f.disk.Clone()
						}
						require.NoError(t, f.b.stop())
						f.start()
					}
					for _, h := range deciding {
						resp := f.end(h, c.later, "")
						if c.want == nil && h == original && restart == "" { // only a check names a copy, and an op record has no outcome
							require.Equal(t, "the transaction cannot be committed, because its producer has rolled it back", resp.Remark)
						} else {
							require.Equal(t, protocol.Success, resp.Code, "as in Java")
						}
					}
					halves := 3
					if c.first == rollback && c.asked {
						halves++ // the overriding commit stores a copy
					}
					f.round(31 * time.Second)
					require.Equal(t, c.want, f.delivered())
					require.Len(t, f.b.records(message.HalfTopic), halves, "no further check-back")
				})
			})
		}
	}
}
