// SPDX-License-Identifier: Apache-2.0

// replicas.go: the Brokers that the controller has registered for the replica group, running or not
// (CONTROLLER_GET_SYNC_STATE_DATA). Java's Brokers do not query them.

package controllerclient

import (
	"context"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// Replicas returns the broker ids that the controller has for the replica group, if it has told this master.
func (c *Client) Replicas() (ids []int64, known bool) {
	recorded := c.replicas.Load()
	if recorded == nil {
		return nil, false
	}
	if inSync := c.snapshot().mastered.inSync; len(inSync) > len(*recorded) { // a Broker has joined since the last poll
		return inSync, true
	}
	return *recorded, true
}

// refreshReplicas updates Replicas. A Broker that has lost its store has a second id for the same address, and counts once.
func (c *Client) refreshReplicas(ctx context.Context) {
	replicas, err := c.fetchReplicas(ctx)
	if rpc.Rejected(err, protocol.NoPermission) { // only the SyncStateSet is known
		c.replicas.CompareAndSwap(nil, new([]int64))
	}
	if err != nil {
		return
	}
	var ids []int64
	seen := map[string]bool{}
	for _, r := range replicas {
		if !seen[r.BrokerAddr] {
			seen[r.BrokerAddr], ids = true, append(ids, r.BrokerID)
		}
	}
	c.replicas.Store(&ids)
}

// fetchReplicas returns the members of the SyncStateSet, and then the other replicas.
func (c *Client) fetchReplicas(ctx context.Context) (replicas []protocol.ReplicaIdentity, err error) {
	req := protocol.NewRequest[protocol.Empty](protocol.ControllerGetSyncStateData, nil)
	if req.Body, err = fastjson.Marshal([]string{c.cfg.BrokerName}); err != nil {
		return nil, err
	}
	resp, err := c.quorum.call(ctx, req)
	if err != nil {
		return nil, err
	}
	var states protocol.SyncStates
	err = fastjson.Unmarshal(resp.Body, &states)
	state := states.ReplicasInfoTable[c.cfg.BrokerName]
	return slices.Concat(state.InSyncReplicas, state.NotInSyncReplicas), err
}
