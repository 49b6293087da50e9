// SPDX-License-Identifier: Apache-2.0

// members.go: GET_BROKER_MEMBER_GROUP(901), sent by Brokers, and NOTIFY_MIN_BROKER_ID_CHANGE(905), which notifies them
// that the lowest broker id of their replica group has changed. Without a master, the slave with the lowest id is the
// acting master. Java: RouteInfoManager.notifyMinBrokerIdChanged. As in Java, 905 is sent only with
// notifyMinBrokerIdChanged=true; Brokers also poll every second.
// Deviation: an unreachable Broker does not delay registrations.

package namesrv

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/protocol"
	"rocketd/remoting"
)

// memberTimeout is the timeout for notifying one Broker.
const memberTimeout = 300 * time.Millisecond

// minIDChange is a pending notification that a replica group's lowest broker id has changed. A newer one replaces it.
type minIDChange struct {
	protocol.MinBrokerIDHeader
	to []string // addresses of the Brokers to notify
}

// queueMinIDChange queues a notification if a replica group's lowest broker id differs from before. The caller holds
// mu.
func (r *registry) queueMinIDChange(name string, before int64, offlineAddr, haAddr string) {
	g := r.brokers[name]
	if g == nil || len(g.members) == 0 || g.minID() == before {
		return
	}
	lowest := g.minID()
	change := minIDChange{
		MinBrokerID: lowest, BrokerName: name, MinBrokerAddr: g.members[lowest].addr, OfflineAddr: offlineAddr, HAServerAddr: haAddr}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		if id != lowest || offlineAddr != "" { // a Broker that has just registered with the lowest id needs no notification
			change.to = append(change.to, g.members[id].addr)
		}
	}
	if len(change.to) == 0 {
		return
	}
	r.minIDChanges[name] = change
	r.minIDChanged.Notify()
}

// takeMinIDChanges returns and clears the pending notifications.
func (r *registry) takeMinIDChanges() map[string]minIDChange {
	r.mu.Lock()
	defer r.mu.Unlock()
	change := r.minIDChanges
	r.minIDChanges = map[string]minIDChange{}
	return change
}

// notifyMembers sends the pending notifications until ctx ends.
func (s *Server) notifyMembers(ctx context.Context) error {
	defer s.client.Close()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.registry.minIDChanged:
		}
		for _, change := range s.registry.takeMinIDChanges() {
			if !s.config().NotifyMinBrokerIDChanged {
				continue
			}
			s.log.Info().Str("broker", change.BrokerName).Int64("lowest", change.MinBrokerID).Strs("to", change.to).Msg("the lowest broker id of a replica group changed, notifying its members")
			for _, addr := range change.to {
				s.notifyMember(ctx, addr, &change.MinBrokerIDHeader)
			}
		}
	}
}

func (s *Server) notifyMember(ctx context.Context, addr string, change *protocol.MinBrokerIDHeader) {
	ctx, cancel := clockwork.WithTimeout(ctx, s.clock, memberTimeout)
	defer cancel()
	req := protocol.NewRequest(protocol.NotifyMinBrokerIDChange, change)
	if err := s.client.Oneway(ctx, addr, req); err != nil {
		s.log.Warn().Err(err).Str("addr", addr).Msg("failed to notify a Broker of the new lowest broker id in its replica group; the Broker will find out at its next poll of the NameServer")
	}
}

func (s *Server) memberGroup(_ context.Context, c *remoting.Call, h *protocol.BrokerMemberGroupHeader) (*protocol.Empty, error) {
	group := &protocol.BrokerMemberGroup{Cluster: h.ClusterName, BrokerName: h.BrokerName, BrokerAddrs: map[int64]string{}}
	s.registry.mu.RLock()
	if g := s.registry.brokers[h.BrokerName]; g != nil {
		group.BrokerAddrs = g.addrsFor(requesterOf(c))
	}
	s.registry.mu.RUnlock()
	c.SetStatus(protocol.Success, "not set any response code") // the Java NameServer returns this remark on success
	return nil, c.SetJSONBody(protocol.BrokerMemberGroupBody{BrokerMemberGroup: group})
}
