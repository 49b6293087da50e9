// SPDX-License-Identifier: Apache-2.0

// notify.go: sends NOTIFY_BROKER_ROLE_CHANGED(1008) after an election. A Broker that misses it learns of the new master
// at its next poll.

package controller

import (
	"context"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	maxPendingNotifications = 4096
	notificationSenders     = 8
)

type notification struct {
	addr    string
	request *protocol.Command
}

// notifyBrokers queues a notification for each live Broker of the group.
func (s *Server) notifyBrokers(g *group) {
	body, err := fastjson.Marshal(g.syncStateSet())
	if err != nil || !s.config().NotifyBrokerRoleChanged {
		return
	}
	live, info := s.live.of(g, s.clock.Now()), g.masterInfo()
	for id, r := range g.Replicas {
		if !live[id].alive {
			continue
		}
		request := protocol.NewRequest(protocol.NotifyBrokerRoleChanged, &info)
		request.Body = body
		select {
		case s.notifications <- notification{r.Addr, request}:
		default:
		}
	}
}

func (s *Server) sendNotifications(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case n := <-s.notifications:
			attempt, cancel := clockwork.WithTimeout(ctx, s.clock, remoting.DefaultCallTimeout)
			if err := s.client.Oneway(attempt, n.addr, n.request); err != nil && ctx.Err() == nil {
				s.log.Warn().Err(err).Str("addr", n.addr).Msg("failed to notify a Broker of the new master")
			}
			cancel()
		}
	}
}
