// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func joinBroadcast(t *testing.T, b *liveBroker, client string) *testConn {
	w := dial(t, b, "10911")
	body := strings.Replace(heartbeatBody(client, "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1)
	require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
	return w
}

// movedTo pulls at offset and returns the offset of a PULL_OFFSET_MOVED response, or "" for any other response.
func (w *testConn) movedTo(offset int64) string {
	resp := w.call(protocol.PullMessage, pullFields("T", offset, ""), "")
	if next, _ := resp.Field("nextBeginOffset"); resp.Code == protocol.PullOffsetMoved {
		return next
	}
	return ""
}

func TestAnOfflineBroadcastClientReadsARecreatedTopicFromTheStart(t *testing.T) {
	for _, restartAfter := range []string{"never", "leave", "delete", "create"} {
		t.Run(restartAfter, func(t *testing.T) {
			disk := vfs.NewMem()
			b := newBroker(t, disk, clockwork.NewRealClock(), nil)
			tool := dial(t, b, "10911")
			done := func(step string) {
				if step == restartAfter {
					require.NoError(t, b.stop())
					b = newBroker(t, disk, clockwork.NewRealClock(), nil)
					tool = dial(t, b, "10911")
				}
			}
			create := func(messages int) {
				tool.makeTopic(1)
				for range messages {
					tool.sendTo(0)
				}
			}
			create(2)
			for _, client := range []string{"ahead", "at0"} {
				w := joinBroadcast(t, b, client)
				require.Empty(t, w.movedTo(0))
				w.call(protocol.UnregisterClient, "clientID="+client+" consumerGroup=G", "")
			}
			testkit.Eventually(t, func() bool { return !b.positions.IsBroadcasting("G") }, "the clients have left")
			done("leave")
			require.Equal(t, protocol.Success, tool.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
			done("delete")
			create(3)
			done("create")

			w := joinBroadcast(t, b, "ahead")
			require.Equal(t, "0", w.movedTo(2))
			require.Len(t, w.pullAll(t, "T"), 3)
			require.Empty(t, w.movedTo(2), "it is reset once")
			require.Empty(t, joinBroadcast(t, b, "at0").movedTo(0))
		})
	}
}

func TestABroadcastClientReadsAReplacedStoreFromTheStart(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	tool := dial(t, b, "10911")
	tool.makeTopic(1)
	for range 3 {
		tool.sendTo(0)
	}
	old := joinBroadcast(t, b, "old")
	require.Equal(t, "0", old.movedTo(2))
	require.Len(t, old.pullAll(t, "T"), 3)
	require.Empty(t, old.movedTo(2))
	require.Equal(t, "0", joinBroadcast(t, b, "also old").movedTo(2))

	newcomer := joinBroadcast(t, b, "new")
	newcomer.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
	require.Empty(t, newcomer.movedTo(3), "it got this offset from GET_MAX_OFFSET")
	tool.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
	require.Empty(t, joinBroadcast(t, b, "early").movedTo(3), "it may have requested the offset before its first heartbeat")
}

// Every Broker starts with an empty store once, so offsets that it has issued itself must never be reset.
func TestANewStoreDoesNotResetItsOwnBroadcastOffsets(t *testing.T) {
	heartbeat := func(w *testConn, group string) *testConn {
		body := strings.Replace(heartbeatBody("c", group, 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1)
		require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
		return w
	}
	for name, client := range map[string]func(t *testing.T, b *liveBroker) *testConn{
		"restarted with a new client id": func(t *testing.T, b *liveBroker) *testConn {
			w := joinBroadcast(t, b, "before")
			require.Len(t, w.pullAll(t, "T"), 3)
			w.call(protocol.UnregisterClient, "clientID=before consumerGroup=G", "")
			testkit.Eventually(t, func() bool { return !b.positions.IsBroadcasting("G") }, "the client has left")
			return joinBroadcast(t, b, "after")
		},
		"pulled before its heartbeat": func(t *testing.T, b *liveBroker) *testConn {
			joinBroadcast(t, b, "other")
			w := dial(t, b, "10911")
			require.Len(t, w.pullAll(t, "T"), 3)
			return heartbeat(w, "G")
		},
		"queried before the heartbeat of its second group": func(t *testing.T, b *liveBroker) *testConn {
			w := heartbeat(dial(t, b, "10911"), "First")
			w.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
			return heartbeat(w, "G")
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
			tool := dial(t, b, "10911")
			tool.makeTopic(1)
			for range 3 {
				tool.sendTo(0)
			}
			require.Empty(t, client(t, b).movedTo(3))
		})
	}
}
