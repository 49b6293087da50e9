// SPDX-License-Identifier: Apache-2.0

// recovery.go: what the controller does when Brokers know more than it does, because its state was lost or restored
// from a backup. It adopts their ids, but it cannot know the SyncStateSet, nor whether a replica that it has not heard
// from has newer messages. So the group keeps its roles and has no failover until an operator elects a master.

package controller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rocketd/protocol"
)

// adoptionGap is added to the highest known broker id and master epoch of an adopted group, so that the next ones
// differ from those of replicas that are down.
const adoptionGap = 100

// setEpochAt returns a SyncStateSet epoch above any that a Broker may remember, because Brokers ignore lower ones and
// do not report theirs: the seconds since 2025.
func setEpochAt(now time.Time) int32 {
	return int32(min(max(now.Sub(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC))/time.Second, maxEpoch/1024), 2*maxEpoch-1<<24))
}

// reconcile compares the group with the heartbeats of its Brokers. It starts a recovery if one of them has an epoch, an
// id or a SyncStateSet that this controller has not assigned. It also advances Safe.
func (g *group) reconcile(live sessions) {
	for _, id := range slices.Sorted(maps.Keys(live)) {
		s := live[id]
		newerRecord := cmp.Or(cmp.Compare(s.knownEpoch, int64(g.MasterEpoch)), cmp.Compare(s.knownSetEpoch, int64(g.SetEpoch))) > 0
		if s.alive && (s.Epoch > g.MasterEpoch || s.Epoch > 0 && (id >= g.NextID || newerRecord)) {
			g.Master, g.SyncStateSet, g.Recovering = 0, []int64{}, true
		}
		if s.alive && g.Cluster == "" && g.has(id) { // an imported group
			g.Cluster = s.cluster
		}
	}
	for _, id := range slices.Sorted(maps.Keys(live)) {
		s := live[id]
		if s.alive && !g.has(id) && s.Epoch > 0 && g.mayAdopt(id) {
			g.adopt(s.cluster, id, s.addr)
		}
		// Offsets grow with every heartbeat, so they are persisted only when the epoch changes or the Broker is gone.
		if r, found := g.Replicas[id]; found && g.Recovering && (!r.Reported.Known || r.Reported.Epoch != s.Epoch || !s.alive) {
			r.Reported = s.position
			g.Replicas[id] = r
		}
	}
	if master := live[g.Master]; master.Epoch == g.MasterEpoch {
		g.Safe = max(g.Safe, master.safe)
	}
}

// mayAdopt reports whether a Broker may use an id that this controller has not assigned.
func (g *group) mayAdopt(id int64) bool {
	return len(g.Replicas) < maxBrokersPerGroup && (!g.exists() || g.Recovering || g.Adopted && id < g.NextID)
}

// adopt records a replica whose id was assigned before the state was lost.
func (g *group) adopt(cluster string, id int64, addr string) {
	g.Recovering = g.Recovering || !g.exists()
	g.add(cluster, id, replica{Addr: addr})
	g.Adopted, g.NextID = true, max(g.NextID, id+adoptionGap)
}

// recoverWith ends the recovery with the master that an operator has chosen, unless another replica has more messages.
func (g *group) recoverWith(id int64, live sessions, unclean bool, now time.Time) error {
	if !g.has(id) || !live[id].alive {
		return protocol.Errorf(protocol.ControllerElectMasterFailed, "Failed to elect a new master: broker %d of %s is not alive", id, g.Name)
	}
	epoch, outdated := g.MasterEpoch, false
	for _, other := range g.ids() {
		end := g.Replicas[other].Reported
		if s, found := live[other]; found {
			end = s.position
		}
		if outdated = outdated || !end.Known || end.compare(live[id].position) > 0; outdated && !unclean {
			return protocol.Errorf(protocol.ControllerElectMasterFailed, "Failed to elect a new master: broker %d of %s may have acknowledged messages "+
				"that broker %d lacks. Elect broker %[1]d, or remove it with cleanBrokerMetadata to give them up", other, g.Name, id)
		}
		epoch = max(epoch, end.Epoch)
	}
	for other, r := range g.Replicas {
		r.Reported = position{}
		g.Replicas[other] = r
	}
	g.Recovering, g.MasterEpoch, g.SetEpoch = false, epoch+adoptionGap, max(g.SetEpoch, setEpochAt(now))
	if g.setMaster(id); outdated {
		g.UncleanEpoch = g.MasterEpoch
	}
	return nil
}

// errRecovering rejects a request that needs the SyncStateSet of a recovering group.
func errRecovering(code int32, name string) error {
	return protocol.Errorf(code, "the controller does not know the SyncStateSet of %s: an operator must choose its master with mqadmin electMaster", name)
}
