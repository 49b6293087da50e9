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
	for name, restarts := range map[string]bool{"in its first run": false, "after its own pop and a restart": true} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newPair(t, nil)
				for _, body := range []string{"0", "1", "2"} {
					p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
				}
				earlier := p.popAt(p.master, "0")[0]
				p.stop(p.master)
				p.stop(p.slave)
				p.clock = newSteppedClock(time.UnixMilli(earlier.PopTimeMs).Add(-time.Minute))
				p.startMaster(p.masterDisk)
				p.popAt(p.master, "1")
				if restarts {
					p.stop(p.master)
					p.startMaster(p.masterDisk)
				}
				require.Less(t, p.popAt(p.master, "2")[0].PopTimeMs, earlier.PopTimeMs)
				require.Equal(t, p.clock.Now().UnixMilli(), p.renew(earlier).PopTimeMs, "the new receipt has not expired")
			})
		})
	}
}

func TestAPopOfAnEarlierRunIsNotRenewedAfterItsRenewalWasAcknowledged(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		for _, body := range []string{"0", "1"} {
			p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
		}
		earlier := p.popAt(p.master, "0")[0]
		p.stop(p.master)
		p.clock = newSteppedClock(time.UnixMilli(earlier.PopTimeMs).Add(2 * time.Second))
		p.startMaster(p.masterDisk)
		p.popAt(p.master, "1")
		renewed := p.renew(earlier)
		p.callWithReceipt(protocol.AckMessage, "", renewed)
		again := p.renew(renewed)
		require.Less(t, again.PopTimeMs+again.InvisibleMs, p.clock.Now().UnixMilli(), "the receipt has expired")
	})
}

// renew changes the invisible time of a message at the master, and returns the new receipt.
func (p *pair) renew(r protocol.PopReceipt) protocol.PopReceipt {
	popTime, _ := p.callWithReceipt(protocol.ChangeMessageInvisibleTime, " invisibleTime=600000", r).Field("popTime")
	popTimeMs, err := strconv.ParseInt(popTime, 10, 64)
	require.NoError(p.t, err)
	r.StartOffset, r.PopTimeMs, r.InvisibleMs = r.Offset, popTimeMs, 600_000
	return r
}

func (p *pair) callWithReceipt(code int32, fields string, r protocol.PopReceipt) *protocol.Command {
	req := remotingtest.Request(code, ackFields("T", r)+fields, "")
	req.SetField("extraInfo", r.String())
	resp, err := p.master.Handle(p.t.Context(), &fakePeer{id: 1}, req)
	require.NoError(p.t, err)
	require.Equal(p.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}
