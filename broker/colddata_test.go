// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestColdPullsOverAThresholdAreThrottled(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		w := newTenant(t, func(c *Config) { c.AccessMessageInMemoryMaxRatio = 0 })
		w.must(protocol.SendMessage, sendFields("T", ""), hundredBytes)
		pull := pullFields("T", 0, "")
		requireThrottled := func() {
			w.send(protocol.PullMessage, pull, "")
			w.awaitHeld(1)
			w.clock.Advance(5 * time.Second)
			require.Equal(t, protocol.PullRetryImmediately, w.readResponse().Code)
			w.must(protocol.PullMessage, pull, "") // in the next period
		}
		w.must(protocol.UpdateBrokerConfig, "", "cgColdReadThreshold=100")
		w.must(protocol.PullMessage, pull, "")
		w.must(protocol.UpdateBrokerConfig, "", "coldDataFlowControlEnable=true")
		w.must(protocol.PullMessage, pull, "")
		requireThrottled()

		w.must(protocol.UpdateColdDataFlowCtrConfig, "", "G=100000")
		require.Equal(t, protocol.InvalidParameter, w.call(protocol.UpdateColdDataFlowCtrConfig, "", "G=1\nH=many").Code)
		w.must(protocol.PullMessage, pull, "")
		info := string(w.must(protocol.GetColdDataFlowCtrInfo, "", "").Body)
		require.Contains(t, info, `"configTable":{"G":100000}`)
		require.Regexp(t, `"runtimeTable":{"G":{"coldAcc":[1-9]`, info)
		w.must(protocol.RemoveColdDataFlowCtrConfig, "", "G")
		requireThrottled()

		w.must(protocol.UpdateBrokerConfig, "", "coldCtrStrategyEnable=true")
		w.must(protocol.PullMessage, pull, "")
		w.must(protocol.UpdateBrokerConfig, "", "globalColdReadThreshold=100\naccessMessageInMemoryMaxRatio=40")
		requireThrottled()
		w.must(protocol.PullMessage, pull, "") // the message is no longer cold

		require.Equal(t, protocol.InvalidParameter, w.call(protocol.SetCommitLogReadMode, "READ_AHEAD_MODE=2", "").Code)
		w.must(protocol.SetCommitLogReadMode, "READ_AHEAD_MODE=1", "")
		require.Contains(t, string(w.must(protocol.GetBrokerConfig, "", "").Body), "dataReadAheadEnable=false")
	})
}

func TestARoleChangeKeepsTheColdReadThresholds(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		for _, m := range g.members[1:] {
			g.mustAdmin(m, protocol.UpdateColdDataFlowCtrConfig, "", "G=7")
		}
		g.members[0].stop()
		resp, err := g.call(g.master("<two>"), protocol.NewRequest(protocol.GetColdDataFlowCtrInfo, &protocol.Empty{}))
		require.NoError(t, err)
		require.Contains(t, string(resp.Body), `"configTable":{"G":7}`)
	})
}
