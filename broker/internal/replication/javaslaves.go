// SPDX-License-Identifier: Apache-2.0

// javaslaves.go: a master in controller mode repeats changes of topics and consumer groups on its Java slaves. They
// fetch the metadata only every 12 s and confirm nothing, so a failover to one of them would lose the latest changes.
// This is best effort: a fetch that is already in progress undoes the change on that slave until its next fetch.

package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/raft/election"
	"rocketd/protocol"
)

// repeatedRequests are the admin requests that a Java slave applies to its own metadata.
var repeatedRequests = []int32{
	protocol.UpdateAndCreateTopic, protocol.UpdateAndCreateTopicList, protocol.DeleteTopicInBroker, protocol.SetMessageRequestMode,
	protocol.UpdateAndCreateSubscriptionGroup, protocol.UpdateAndCreateSubscriptionGroupList, protocol.DeleteSubscriptionGroup,
	protocol.DeleteTopicInBrokerList, protocol.DeleteSubscriptionGroupList,
}

// repeatOnJavaSlaves sends an admin request that this master has applied to its connected Java slaves. A failure is only
// logged: some Java versions reject these requests on a slave, and the next fetch brings the change anyway.
func (m *Manager) repeatOnJavaSlaves(ctx context.Context, applied *protocol.Command) {
	if m.epoch == nil || m.epoch.mode.electsInGroup() || !slices.Contains(repeatedRequests, applied.Code) {
		return
	}
	var ids []int64
	for _, s := range m.ha.Slaves() {
		if !s.Who.TellsSettings && s.Who.Log == election.ControllerLog && !slices.Contains(ids, s.Who.Broker) {
			ids = append(ids, s.Who.Broker)
		}
	}
	if len(ids) == 0 {
		return
	}
	ctx, cancel := clockwork.WithTimeout(ctx, m.Clock, time.Duration(m.Settings().SlaveTimeout)*time.Millisecond)
	defer cancel()
	addrs, failed := m.Cluster.Members(ctx)
	for _, id := range ids {
		err := errors.New("it is not registered with the NameServers")
		if addr := addrs[id]; addr != "" {
			err = m.checkPeerName(ctx, addr)
		}
		if err == nil {
			_, err = m.Cluster.Call(ctx, addrs[id], unsignedCopy(applied))
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("slave %d: %w", id, err))
		}
	}
	if failed != nil {
		m.Log.Warn().Err(failed).Str("request", protocol.RequestName(applied.Code)).
			Msg("failed to repeat an admin change on a Java slave; a failover to that slave within the next 15 s may lose the change")
	}
}

// unsignedCopy returns a request without the client's credentials, which the Broker replaces with its own.
func unsignedCopy(req *protocol.Command) *protocol.Command {
	next := request(req.Code)
	next.Body = req.Body
	next.Fields = slices.DeleteFunc(slices.Clone(req.Fields), func(f protocol.Field) bool {
		return f.Key == protocol.ExtSignature || f.Key == protocol.ExtAccessKey
	})
	return next
}
