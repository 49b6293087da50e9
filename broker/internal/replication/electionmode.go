// SPDX-License-Identifier: Apache-2.0

// electionmode.go: what differs between the ways to elect a master, and the rule that keeps a damaged store from being
// elected in all of them.

package replication

import (
	"time"

	"rocketd/broker/internal/ha"
	"rocketd/internal/base/run"
	"rocketd/internal/raft/election"
	"rocketd/store"
)

// electionMode is implemented by raftMode (electionVoters), dledgerMode and ControllerMode. A value serves one Broker in
// one epoch.
type electionMode interface {
	// bind connects the mode to its Manager, before any other call.
	bind(m *Manager)
	// enter takes this Broker's role in the epoch, which may truncate the commit log. It must check lostData first.
	enter(s *store.Store) error
	// start starts the mode's background work.
	start(g *run.Group, stages Stages)
	// electsInGroup reports whether the Brokers vote themselves. The election state then has the confirm offset, and the
	// Brokers serve the controller requests of admin tools.
	electsInGroup() bool
	// awaitsRole reports whether the Broker must not register with the NameServers, because it has no role yet.
	awaitsRole() bool
	// roleChanged reports that an election may have taken place.
	roleChanged()

	masterRules
	slaveRules
}

// masterRules is the part of electionMode that an elected master uses.
type masterRules interface {
	// openMaster is called once the store is open, before slaves can connect.
	openMaster()
	// checkLeads returns an error if the master must reject writes. blocked means that a lagging replica is still in the
	// SyncStateSet.
	checkLeads(blocked bool) error
	// isConfirmedMaster reports whether the voters or the controller have confirmed this master's role in the last seconds.
	isConfirmedMaster() bool
	// minInSync returns the smallest SyncStateSet with which sends are acknowledged.
	minInSync() int
	// mayJoin reports whether a connected slave may enter the SyncStateSet.
	mayJoin(slave *ha.Replica) bool
	// keepsLagging is for a master that has had fewer than minInSync replicas for the given time. It reports whether the
	// lagging slaves must stay in the SyncStateSet, because they may have to take over.
	keepsLagging(lagging []int64, elapsed time.Duration) bool
	// changeExactly is Voter.Change, but never commits a smaller SyncStateSet instead.
	changeExactly(next election.State) error
	// onConfirm is called when the confirm offset has grown, with the messages that it has passed.
	onConfirm(confirmOffset int64, confirmed []store.Arrival)
}

// slaveRules is the part of electionMode that a slave uses.
type slaveRules interface {
	// follow adapts the slave's HA client to the mode.
	follow(s *slave, d *ha.SlaveDeps)
	// followsJava reports whether the master is a Java Broker.
	followsJava() bool
}

// peerMayBeJava reports whether the other Brokers of the replica group may run Apache RocketMQ.
func (n *node) peerMayBeJava() bool { return n.epoch == nil || n.epoch.mode.followsJava() }

// lostData reports whether the store lacks metadata files, or messages before expectedEnd. The Broker must then give up
// its place in the SyncStateSet, and join as a new replica.
func (n *node) lostData(s *store.Store, expectedEnd int64) bool {
	const consequence = ", so this Broker cannot be elected master until it has caught up and rejoined the SyncStateSet"
	switch end := s.Marks().Appended; {
	case end < expectedEnd:
		n.Log.Warn().Int64("had", expectedEnd).Int64("has", end).Msg("the commit log is shorter than before the restart" + consequence)
	case n.Manifest.hasLostTables(end > 0):
		n.Log.Warn().Msg("metadata files are missing from the store" + consequence)
	default:
		return false
	}
	return true
}
