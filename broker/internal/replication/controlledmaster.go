// SPDX-License-Identifier: Apache-2.0

// controlledmaster.go: a master in controller mode (masterRules), whose slaves may be Java Brokers or learners. Java:
// AutoSwitchHAService.

package replication

import (
	"cmp"
	"time"

	"rocketd/broker/internal/ha"
	"rocketd/internal/raft/election"
	"rocketd/protocol"
	"rocketd/store"
)

// shrinkToSelf removes the previous epoch's replicas from the SyncStateSet, where rocketd's controller keeps them until
// the new master has opened its store. They may have to truncate before they can replicate. After a failure the master
// waits for them, and removes them like any replica that lags.
func (c *ControllerMode) shrinkToSelf() {
	e := c.epoch
	if len(e.state.InSync) == 1 {
		return
	}
	next := e.state
	next.InSync = []election.Replica{e.self}
	if err := c.client.Change(next); err != nil {
		c.Log.Warn().Err(err).Msg("the new master failed to remove the previous epoch's replicas from the SyncStateSet, and waits for them")
		return
	}
	e.state.InSync = next.InSync
}

// openMaster lets Java slaves connect.
func (c *ControllerMode) openMaster() {
	c.confirmOffset.Store(c.startOffset)
	var epochs []ha.Epoch
	for _, e := range c.epochs() {
		epochs = append(epochs, ha.Epoch{Number: e.Epoch, StartOffset: e.PhyOffset})
	}
	c.ha.AcceptAutoSwitch(ha.AutoSwitchMaster{
		ReplicaLog: election.ControllerLog, LearnerLog: election.LearnerLog,
		Epochs: epochs, FileSize: c.store.CommitLogFileSize(), ConfirmOffset: c.confirmOffset.Load,
	})
}

func (c *ControllerMode) checkLeads(blocked bool) error {
	switch {
	case !c.client.Leads():
		return protocol.Errorf(protocol.ServiceNotAvailable, "the controller has elected another master")
	case blocked:
		return protocol.Errorf(protocol.ServiceNotAvailable, "an in-sync replica does not respond, and no controller has confirmed its removal from the SyncStateSet")
	}
	return nil
}

func (c *ControllerMode) isConfirmedMaster() bool { return c.client.IsConfirmedMaster() }

func (c *ControllerMode) minInSync() int {
	s := c.Settings()
	byDefault := s.defaultInSync(c.brokers())
	inSync := cmp.Or(s.InSyncReplicas, byDefault)
	if s.AllAck {
		return int(cmp.Or(s.MinInSyncReplicas, min(inSync, byDefault)))
	}
	return int(max(s.MinInSyncReplicas, inSync))
}

// brokers returns the size of the replica group in the controller's record, without the learners that this master has seen.
func (c *ControllerMode) brokers() (n int) {
	ids, known := c.client.Replicas()
	if !known {
		return brokersWithSpare
	}
	for _, id := range ids {
		if _, isLearner := c.learners.Load(id); !isLearner {
			n++
		}
	}
	return n
}

// mayJoin rejects learners, and remembers them.
func (c *ControllerMode) mayJoin(slave *ha.Replica) bool {
	if slave.Who.Log != election.ControllerLog {
		c.learners.Store(slave.Who.Broker, struct{}{})
		return false
	}
	c.learners.Delete(slave.Who.Broker)
	return true
}

func (c *ControllerMode) keepsLagging(lagging []int64, elapsed time.Duration) bool {
	return c.client.YieldIfPartitioned(lagging, c.minInSync(), elapsed)
}

func (c *ControllerMode) changeExactly(next election.State) error {
	return c.client.ChangeExactly(next)
}

// onConfirm advances the confirm offset that Java slaves receive. A slave's report can end within a record, so it is
// rounded down to the end of a confirmed message.
func (c *ControllerMode) onConfirm(confirmOffset int64, confirmed []store.Arrival) {
	if confirmOffset != c.store.Marks().Flushed {
		confirmOffset = 0
		for _, a := range confirmed {
			confirmOffset = max(confirmOffset, a.EndOffset)
		}
	}
	for old := c.confirmOffset.Load(); old < confirmOffset && !c.confirmOffset.CompareAndSwap(old, confirmOffset); {
		old = c.confirmOffset.Load()
	}
}
