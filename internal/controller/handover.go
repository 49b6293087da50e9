// SPDX-License-Identifier: Apache-2.0

// handover.go: before an election that an admin has requested, the master completes the requests in progress and replicates
// its final progress. Otherwise the switch would fail sends and repeat messages, like a crash.

package controller

import (
	"context"
	"strconv"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// handoverTimeout leaves time for the election within the 3 s for which admin tools wait.
const handoverTimeout = 1500 * time.Millisecond

// prepareHandover does nothing unless the election will replace a live rocketd master. The master resumes by itself if no
// election follows.
func (s *Server) prepareHandover(ctx context.Context, c *remoting.Call, h *protocol.ElectMasterHeader) {
	if _, fromMaster := c.Request().Field(rpc.ExtHandover); fromMaster || !h.DesignateElect || s.machine.leading() == nil {
		return
	}
	g := s.machine.state.Load().group(h.BrokerName)
	live := s.live.of(g, s.clock.Now())
	if master := live[g.Master]; !master.alive || !master.rocketd || h.BrokerID == g.Master || !g.has(h.BrokerID) || g.candidate(live, h.BrokerID, false) == 0 {
		return
	}
	ctx, cancel := clockwork.WithTimeout(ctx, s.clock, handoverTimeout)
	defer cancel()
	req := protocol.NewRequest(protocol.ControllerElectMaster, h)
	req.SetField(rpc.ExtHandover, strconv.FormatInt(int64(g.MasterEpoch), 10))
	if _, err := rpc.Check(s.client.Call(ctx, g.Replicas[g.Master].Addr, req)); err != nil {
		s.log.Warn().Err(err).Str("brokerName", g.Name).Msg("the master has not prepared the handover; the election may fail sends and repeat messages")
	}
}
