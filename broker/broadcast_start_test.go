// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// A new broadcast consumer starts at the result of GET_MAX_OFFSET, which must be the end of the queue when it
// subscribed.
func TestABroadcastConsumerStartsWhereItSubscribed(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		clock := newSteppedClock(time.Now())
		b := newBroker(t, vfs.NewMem(), clock, nil)
		w, other := dial(t, b, "10911"), dial(t, b, "10911")
		subscribe := func(w *testConn, topics ...string) {
			t.Helper()
			body := strings.Replace(heartbeatBody("c", "G", 0, false, topics...), protocol.Clustering, protocol.Broadcasting, 1)
			require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
		}
		end := func(w *testConn) string {
			t.Helper()
			offset, _ := w.call(protocol.GetMaxOffset, "topic=T queueId=0", "").Field("offset")
			return offset
		}
		subscribe(w, "T")
		other.sendTo(0) // auto-creates the topic
		require.Equal(t, "0", end(w), "a topic that is younger than the client")
		require.Equal(t, "1", end(w), "a second request gets the current end")
		require.Equal(t, "1", end(other), "other clients get the current end")

		subscribe(other, "T")
		w.sendTo(0)
		require.Equal(t, "1", end(other), "a message that came after the heartbeat")

		late := dial(t, b, "10911")
		subscribe(late, "T")
		w.sendTo(0)
		clock.Advance(91 * time.Second)
		require.Equal(t, "3", end(late), "the start offset has expired")
	})
}
