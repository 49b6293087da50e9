// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

func TestAMasterWhoseClockIsBehindChangesTheInvisibleTimeOfAnEarlierPop(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		for _, body := range []string{"0", "1"} {
			p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
		}
		earlier := p.popAt(p.master, "0")[0]
		p.stop(p.master)
		p.stop(p.slave)
		p.clock = newSteppedClock(time.UnixMilli(earlier.PopTimeMs).Add(-time.Minute))
		p.startMaster(p.masterDisk)
		require.Less(t, p.popAt(p.master, "1")[0].PopTimeMs, earlier.PopTimeMs)

		req := remotingtest.Request(protocol.ChangeMessageInvisibleTime, ackFields("T", earlier)+" invisibleTime=600000", "")
		req.SetField("extraInfo", earlier.String())
		resp, err := p.master.Handle(t.Context(), &fakePeer{id: 1}, req)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		popTime, _ := resp.Field("popTime")
		require.Equal(t, strconv.FormatInt(p.clock.Now().UnixMilli(), 10), popTime, "the new receipt has not expired")
	})
}
