// SPDX-License-Identifier: Apache-2.0

// poll.go: registers this Broker (1003), polls the state of its replica group (1004), and requests an election if the
// group has no master (1002). Java: ReplicasManager.startBasicService, schedulingSyncBrokerMetadata, brokerElect.

package controllerclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	// retryInterval is the time between polls while a failover may be under way. The controller's notification is not
	// reliable: it is one-way, and misses a Broker that is changing its role.
	retryInterval = 200 * time.Millisecond
	// maxMasterInterval limits the PollInterval of a master, whose role each poll confirms.
	maxMasterInterval = 5 * time.Second
	// overdueAfter is how long the response to a poll may take before the last one no longer confirms the master.
	overdueAfter = 2 * time.Second
	// A problem is logged when it has lasted for warnAfter, and again every warnInterval.
	warnAfter    = 2 * time.Second
	warnInterval = time.Minute
	// anyBroker, as the candidate of an election, lets the controller record that the group has no master.
	anyBroker = -1
)

const resetAdvice = "with rocketd's controller, name the master with `mqadmin electMaster`; with Apache RocketMQ's, stop the group, " +
	"remove brokerIdentity and epochFileCheckpoint from each store, and start the last master first"

var (
	errNoMaster = errors.New("the replica group has no master")
	errEnding   = errors.New("waiting for the controller to end this Broker's epoch as master")
)

// keepPolling polls until ctx ends: every PollInterval while all is well, and otherwise every retryInterval.
func (c *Client) keepPolling(ctx context.Context) error {
	var due, warnAt time.Time
	warned := false
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.pollNow:
			due = time.Time{}
		case <-c.Clock.After(retryInterval):
		}
		r := c.attached()
		if r == nil || c.Clock.Now().Before(due) && !r.LostMaster() && c.snapshot().verified {
			continue
		}
		c.quorum.resolve(ctx)
		err := c.poll(ctx, r)
		now := c.Clock.Now()
		if err == nil {
			if c.problem.Store(nil); warned {
				c.Log.Info().Msg("this Broker has its role from the controller again")
			}
			due, warned = now.Add(c.pollInterval()), false
			continue
		}
		if due = now; c.problem.Swap(&err) == nil {
			warnAt = now.Add(warnAfter)
		}
		if !now.Before(warnAt) && ctx.Err() == nil {
			c.Log.Warn().Err(err).Msg("this Broker cannot get its role from the controller and keeps retrying; meanwhile a running master and its slaves continue, without failover")
			warnAt, warned = now.Add(warnInterval), true
		}
	}
}

func (c *Client) pollInterval() time.Duration {
	if c.Leads() {
		return min(c.Settings().PollInterval, maxMasterInterval)
	}
	return c.Settings().PollInterval
}

// poll returns nil if the group has a master and nothing is left to do.
func (c *Client) poll(ctx context.Context, r Replica) error {
	if c.ID() == 0 {
		if err := c.claimID(ctx, r); err != nil {
			return err
		}
	}
	id := c.ID()
	unregistered := c.register(ctx, id)
	if unregistered != nil && !rpc.Rejected(unregistered, protocol.ControllerBrokerNeedToBeRegistered) {
		return unregistered
	}
	g, err := c.fetch(ctx, id, r)
	switch m := c.snapshot(); {
	case err != nil:
		return err
	case m.ending:
		return c.elect(ctx, id, anyBroker, r)
	case unregistered != nil:
		return fmt.Errorf("the controller does not know broker id %d; if it was removed with cleanBrokerMetadata, stop this Broker and remove %s: %w", id, c.cfg.IdentityFile, unregistered)
	case g.master == 0 && c.cfg.Learner:
		return fmt.Errorf("%w, and this Broker is no candidate (asyncLearner)", errNoMaster)
	case g.master == 0:
		if g.epoch == 0 {
			if err := c.checkNoOtherMaster(ctx, r); err != nil {
				return err
			}
		}
		return c.elect(ctx, id, id, r)
	case len(m.unsure) > 0:
		return c.repeatSyncStateSet(ctx)
	case m.leads:
		c.refreshReplicas(ctx)
	}
	return nil
}

// register reports this Broker's address, unless the controller has it already.
func (c *Client) register(ctx context.Context, id int64) error {
	addr := c.Settings().Addr
	if c.snapshot().registered == addr {
		return nil
	}
	_, err := c.quorum.call(ctx, protocol.NewRequest(protocol.ControllerRegisterBroker, &protocol.ControllerRegisterHeader{
		ClusterName: c.cfg.ClusterName, BrokerName: c.cfg.BrokerName, BrokerID: id, BrokerAddr: addr,
	}))
	if duplicate := rpc.Rejected(err, protocol.ControllerBrokerIDInvalid); err == nil || duplicate {
		c.update(func() {
			switch {
			case c.id != id:
			case !duplicate:
				c.registered = addr
			case !c.contacted: // leave the last master, which would count this Broker's acknowledgements for the other one
				c.mastered = group{}
			}
		})
	}
	return err
}

// fetch queries and applies the controller's record of the group.
func (c *Client) fetch(ctx context.Context, id int64, r Replica) (g group, err error) {
	ownEpoch, _, _ := r.Progress() // before the request: this Broker may begin a later epoch meanwhile
	ownEpoch = max(ownEpoch, 0)
	known := max(ownEpoch, c.snapshot().latest.epoch)
	resp, err := c.quorum.call(ctx, protocol.NewRequest(protocol.ControllerGetReplicaInfo, &protocol.ReplicaInfoHeader{BrokerName: c.cfg.BrokerName}))
	if err == nil {
		g, err = parseGroup(resp)
	}
	switch {
	case rpc.Rejected(err, protocol.ControllerBrokerMetadataNotExist) || err == nil && g.epoch < known:
		c.update(func() {
			if c.id == id { // heartbeats let a controller adopt this Broker
				c.contacted, c.verified, c.registered = true, true, ""
			}
		})
		c.quorum.forgetLeader() // it may be a former leader
		return g, fmt.Errorf("the controller has lost its record of this replica group: it has epoch %d, but this Broker has seen epoch %d; %s", g.epoch, known, resetAdvice)
	case err == nil:
		if err := c.checkNothingLost(id, g, r); err != nil {
			return g, err
		}
		if g.master == id && !c.Leads() { // before the role begins, because the size of the group decides about sends
			c.refreshReplicas(ctx)
		}
		c.observe(id, g, ownEpoch)
	}
	return g, err
}

func parseGroup(resp *protocol.Command) (g group, err error) {
	var info protocol.MasterInfo
	var set protocol.SyncStateSet
	if err := decode(resp, &info, &set); err != nil {
		return g, err
	}
	g.inSync, g.version = union(set.BrokerIDs, nil), int64(set.Epoch)
	g.safe, g.unclean = rpc.IntField(resp, protocol.ExtSafeOffset), rpc.IntField(resp, protocol.ExtUncleanEpoch)
	if info.MasterEpoch != nil {
		g.epoch = int64(*info.MasterEpoch)
	}
	if info.MasterBrokerID != nil && *info.MasterBrokerID > 0 && info.MasterAddr != "" {
		g.master, g.masterAddr = *info.MasterBrokerID, info.MasterAddr
		if g.epoch <= 0 || !slices.Contains(g.inSync, g.master) {
			return group{}, fmt.Errorf("the controller's response is malformed: master %d, epoch %d, SyncStateSet %v", g.master, g.epoch, g.inSync)
		}
	}
	return g, nil
}

// elect requests an election. The controller keeps a master that is alive, and otherwise chooses the best live replica
// of the SyncStateSet. Only in a group's first election does it choose the candidate.
func (c *Client) elect(ctx context.Context, id, candidate int64, r Replica) error {
	_, rejected := c.quorum.call(ctx, protocol.NewRequest(protocol.ControllerElectMaster, &protocol.ElectMasterHeader{
		ClusterName: c.cfg.ClusterName, BrokerName: c.cfg.BrokerName, BrokerID: candidate,
	}))
	if rejected != nil && !rpc.Rejected(rejected) {
		return rejected
	}
	g, err := c.fetch(ctx, id, r)
	switch {
	case err != nil:
		return err
	case c.snapshot().ending:
		return errEnding
	case g.master == 0:
		return fmt.Errorf("%w: only the Brokers %v (SyncStateSet) have all acknowledged messages, and this is Broker %d; start one of them", errNoMaster, g.inSync, id)
	}
	return nil
}

// checkNoOtherMaster keeps this Broker from founding a group that is already running. A controller that has lost its
// state, or a wrong controllerAddr, would make it master without the group's messages.
func (c *Client) checkNoOtherMaster(ctx context.Context, r Replica) error {
	if addr := r.RegisteredMaster(ctx); addr != "" && addr != c.Settings().Addr {
		return fmt.Errorf("the controller knows no master of %s, but %s is registered as its master with the NameServers: "+
			"check controllerAddr, or restart that Broker in controller mode first", c.cfg.BrokerName, addr)
	}
	return nil
}
