// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/pop"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// An offset change that was acknowledged to an admin tool survives an immediate power loss.
func TestAdminOffsetChangesSurvivePowerLoss(t *testing.T) {
	t.Parallel()
	never := func(c *Config) { c.FlushConsumerOffsetInterval = 1 << 30 } // disable the periodic save
	join := func(t *testing.T, w *testConn, clientID, model string) {
		body := strings.Replace(heartbeatBody(clientID, "G", 0, false, "T"), protocol.Clustering, model, 1)
		require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
	}
	requireMovedTo := func(t *testing.T, w *testConn, offset string) {
		t.Helper()
		resp := w.call(protocol.PullMessage, pullFields("T", 3, "sysFlag=5 commitOffset=3"), "")
		next, _ := resp.Field("nextBeginOffset")
		require.Equal(t, []any{protocol.PullOffsetMoved, offset}, []any{resp.Code, next})
	}
	for name, c := range map[string]struct {
		command int32
		fields  string
		before  func(t *testing.T, b *liveBroker, w *testConn)
		holds   func(t *testing.T, b *liveBroker, w *testConn)
	}{
		"reset": {
			command: protocol.InvokeBrokerToResetOffset, fields: "topic=T group=G timestamp=0 isForce=true",
			before: func(t *testing.T, _ *liveBroker, w *testConn) { join(t, w, "a", protocol.Clustering) },
			holds: func(t *testing.T, b *liveBroker, w *testConn) {
				join(t, w, "a", protocol.Clustering)
				requireMovedTo(t, w, "0")
				at, _ := b.offsets.Query("G", "T", 0)
				require.Zero(t, at)
			},
		},
		"reset of broadcasting clients": {
			command: protocol.InvokeBrokerToResetOffset, fields: "topic=T group=G timestamp=0 isForce=true",
			before: func(t *testing.T, b *liveBroker, w *testConn) {
				join(t, w, "a", protocol.Broadcasting)
				join(t, dial(t, b, "10911"), "b", protocol.Broadcasting)
			},
			holds: func(t *testing.T, b *liveBroker, w *testConn) {
				other := dial(t, b, "10911")
				join(t, w, "a", protocol.Broadcasting)
				join(t, other, "b", protocol.Broadcasting)
				requireMovedTo(t, w, "0")
				requireMovedTo(t, other, "0")
			},
		},
		"clone": {
			command: protocol.CloneGroupOffset, fields: "srcGroup=G destGroup=H topic=T offline=true",
			holds: func(t *testing.T, b *liveBroker, _ *testConn) {
				at, _ := b.offsets.Query("H", "T", 0)
				require.EqualValues(t, 3, at)
			},
		},
		"deleted group": {
			command: protocol.DeleteSubscriptionGroup, fields: "groupName=G cleanOffset=true",
			before: func(t *testing.T, b *liveBroker, w *testConn) {
				w.sendTo(0)
				require.Equal(t, protocol.Success, w.call(protocol.PopMessage, popFields("T", "order=true invisibleTime=1000000000"), "").Code)
				require.EqualValues(t, 4, b.pops.Outstanding(pop.Queue{Group: "G", Topic: "T"}).OrderedEnd)
				require.NoError(t, b.pops.Orders().Save())
			},
			holds: func(t *testing.T, b *liveBroker, _ *testConn) {
				_, known := b.offsets.Query("G", "T", 0)
				require.False(t, known)
				require.Zero(t, b.pops.Outstanding(pop.Queue{Group: "G", Topic: "T"}).OrderedEnd)
			},
		},
		"deleted topic": {
			command: protocol.DeleteTopicInBroker, fields: "topic=T",
			holds: func(t *testing.T, b *liveBroker, _ *testConn) {
				_, known := b.offsets.Query("G", "T", 0)
				require.False(t, known)
			},
		},
		"new queue": {
			command: protocol.UpdateAndCreateTopic, fields: newTopicFields("T", ""),
			holds: func(t *testing.T, b *liveBroker, _ *testConn) {
				at, known := b.offsets.Query("G", "T", 3) // the file stores a start offset as a committed offset
				require.True(t, known)
				require.Zero(t, at)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			b := newBroker(t, disk, clockwork.NewRealClock(), never)
			w := dial(t, b, "10911")
			w.makeTopic(1)
			for range 3 {
				w.sendTo(0)
			}
			require.NoError(t, b.store.AwaitFlush(t.Context(), b.store.Marks().Appended))
			require.Equal(t, protocol.Success, w.call(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`).Code)
			require.Equal(t, protocol.Success, w.call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=3", "").Code)
			require.NoError(t, b.offsets.Save())
			if c.before != nil {
				c.before(t, b, w)
			}
			resp := w.call(c.command, c.fields, "")
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
			for seed := range int64(3) {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
					after := newBroker(t, disk.CrashClone(rand.New(rand.NewSource(seed))), clockwork.NewRealClock(), never)
					c.holds(t, after, dial(t, after, "10911"))
				})
			}
		})
	}
}

// A consumer stores a result or a retry message before it commits its offset. A power loss must not keep the offset and
// lose that message.
func TestOffsetsAreNotFlushedAheadOfTheCommitLog(t *testing.T) {
	t.Parallel()
	lazy := func(c *Config) { c.FlushIntervalCommitLog, c.FlushConsumerOffsetInterval = 1<<30, 1<<30 }
	for name, c := range map[string]struct {
		command        int32
		fields, stored string
	}{
		"a result": {protocol.SendMessage, sendFields("Results", ""), "Results"},
		"a retry":  {protocol.ConsumerSendMsgBack, "group=G offset=0 delayLevel=0 originTopic=T maxReconsumeTimes=16", message.ScheduleTopic},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			b := newBroker(t, disk, clockwork.NewRealClock(), lazy)
			w := dial(t, b, "10911")
			w.makeTopic(1)
			w.sendTo(0)
			require.NoError(t, b.store.AwaitFlush(t.Context(), b.store.Marks().Appended))
			require.Equal(t, protocol.Success, w.call(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`).Code)
			require.Equal(t, protocol.Success, w.call(c.command, c.fields, "x").Code)
			require.Equal(t, protocol.Success, w.call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=1", "").Code)
			require.NoError(t, b.offsets.Save())
			for seed := range int64(5) {
				after := newBroker(t, disk.CrashClone(rand.New(rand.NewSource(seed))), clockwork.NewRealClock(), lazy)
				at, _ := after.offsets.Query("G", "T", 0)
				require.EqualValues(t, 1, at)
				require.NotEmpty(t, after.store.Queues(c.stored), "seed %d", seed)
			}
		})
	}
}
