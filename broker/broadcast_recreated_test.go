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
