// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// litePull pulls like Java's lite pull consumer, and returns the offset that it is moved to, or "".
func (w *testConn) litePull(offset int64) string {
	resp := w.call(protocol.PullMessage, pullFields("T", offset, "sysFlag=20"), "")
	if next, _ := resp.Field("nextBeginOffset"); resp.Remark == offsetResetRemark {
		return next
	}
	return ""
}

// liteSeek sends the requests of that consumer's seek.
func (w *testConn) liteSeek(offset int64) string {
	w.call(protocol.GetMinOffset, "topic=T queueId=0", "")
	w.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
	return w.litePull(offset)
}

func TestTheResetAfterALossDoesNotOverrideASeek(t *testing.T) {
	pullAfterQuery := func(w *testConn, offset int64) string {
		w.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
		return w.movedTo(offset)
	}
	for name, c := range map[string]struct {
		pull   func(*testConn, int64) string
		offset int64
		want   string
	}{
		"seekToEnd":           {(*testConn).liteSeek, 6, ""},
		"seek":                {(*testConn).liteSeek, 5, ""},
		"queried offset":      {pullAfterQuery, 6, ""},
		"query for the lag":   {pullAfterQuery, 5, "1"},
		"stale lite consumer": {(*testConn).litePull, 5, "3"},
	} {
		for _, event := range []string{"promotion", "power loss"} {
			t.Run(name+" after a "+event, func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					p := newSyncPair(t, strictConfirm)
					p.commit("G", 1)
					b, disk := p.master, p.masterDisk
					if event == "promotion" {
						b, disk = p.slave, p.slaveDisk
					}
					require.NoError(t, b.offsets.Save())
					p.change = asyncFlushing
					p.losePower(disk)
					p.send("T", 3)
					w := dial(t, p.master, "10911")
					require.Equal(t, c.want, c.pull(w, c.offset))
					if c.want == "" {
						require.Equal(t, "6", w.commitAndQuery("6"))
					}
				})
			})
		}
	}
}

func TestAResetIsNotRepeatedAfterASeek(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, _ := newResetPair(t)
		w := dial(t, p.master, "10911")
		require.Empty(t, w.liteSeek(2))
		require.Equal(t, "3", w.commitAndQuery("3"))
	})
}

func TestASeekCancelsNoLaterResetOrRecreation(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		w := dial(t, p.master, "10911")
		require.Empty(t, w.liteSeek(3))
		p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=1", "")
		require.Equal(t, "1", w.litePull(3))
		p.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
		p.send("T", 4)
		require.Equal(t, "0", w.litePull(3))
	})
}
