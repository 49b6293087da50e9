// SPDX-License-Identifier: Apache-2.0

// failover.go: findings about controllers and the replica groups that they manage, and the texts that describe both.

package doctor

import (
	"slices"
	"strconv"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// Role returns a member's role in its quorum.
func (c *Controller) Role(m *ControllerMember) i18n.Phrase {
	switch {
	case m.Err != nil:
		return i18n.T("no response")
	case m == c.Leader:
		return i18n.T("leader")
	case c.Leader == nil:
		return i18n.T("no leader")
	}
	return i18n.T("follower")
}

// Master describes the group's master as its controller or its voters know it.
func (g *ReplicaGroup) Master() i18n.Phrase {
	switch {
	case g.Recovering:
		return i18n.T("in recovery")
	case g.MasterAddr == "":
		return i18n.T("no master")
	}
	return describeReplica(g.MasterBrokerID, g.MasterAddr)
}

// Replicas describes the SyncStateSet and the other replicas.
func (g *ReplicaGroup) Replicas() (inSync, others i18n.List) {
	describe := func(replicas []protocol.ReplicaIdentity) (list i18n.List) {
		for _, r := range replicas {
			list = append(list, describeReplica(r.BrokerID, r.BrokerAddr))
		}
		if list == nil {
			return i18n.List{i18n.T("none")}
		}
		return list
	}
	return describe(g.InSyncReplicas), describe(g.NotInSyncReplicas)
}

func describeReplica(id int64, addr string) i18n.Phrase {
	if addr == "" {
		return i18n.T("ID {1}", strconv.FormatInt(id, 10))
	}
	return i18n.T("{1} (ID {2})", addr, strconv.FormatInt(id, 10))
}

func (s *Snapshot) controlledGroups() []*ReplicaGroup {
	return where(s.ReplicaGroups, func(g *ReplicaGroup) bool { return g.controller != nil })
}

func controllersDown(s *Snapshot) (found []*Finding) {
	for _, c := range s.Controllers {
		for _, m := range c.Members {
			found = append(found, controllerDown(s, c, m))
		}
	}
	return found
}

func (c *Controller) responding() (count int) {
	for _, m := range c.Members {
		if m.Err == nil {
			count++
		}
	}
	return count
}

// controllerDown reports a member that is down while others respond. controllerLeaderless covers a total outage.
func controllerDown(s *Snapshot, c *Controller, m *ControllerMember) *Finding {
	if m.Err == nil || c.responding() == 0 {
		return nil
	}
	f := &Finding{
		Level: Warning, Subject: "Controller " + m.Addr, ID: "controller-down/" + m.Addr, Since: m.errSince,
		What: i18n.T("does not respond: failover depends on the other controllers"), Evidence: i18n.T("Last error: {1}", m.Err),
		Remedy: i18n.T("Start the controller, or check its log and the network."),
	}
	if !m.errSince.IsZero() {
		f.grace = s.limits.Restart
	}
	return f
}

func controllerLeaderless(_ *Snapshot, c *Controller) *Finding {
	if c.Leader != nil || len(c.Members) == 0 {
		return nil
	}
	first := c.Members[0]
	f := &Finding{
		Level: Warning, detail: c.groups[0],
		What:     i18n.T("has no leader: there is no failover for {1}", namesWhere(c.groups, func(name string) (string, bool) { return name, true })),
		Evidence: i18n.T("Responding members: {1} of {2}.", c.responding(), len(c.Members)),
		Remedy:   i18n.T("Start more than half of the controllers. Their first start needs all of them."),
	}
	if i := slices.IndexFunc(c.Members, func(m *ControllerMember) bool { return m.Err == nil }); i >= 0 {
		f.Command = i18n.Command("getControllerMetaData", "-a", c.Members[i].Addr)
		return f
	}
	f.cause, f.Evidence = "unreachable", i18n.T("No controller responds. {1}: {2}", first.Addr, first.Err)
	f.Remedy = i18n.T("Start the controllers, or correct controllerAddr. If only this machine cannot reach them, dismiss this finding.")
	return f
}

func groupRecovering(s *Snapshot, g *ReplicaGroup) *Finding {
	if !g.Recovering {
		return nil
	}
	leader, serving := g.controller.Leader.Addr, s.serving[g.Name]
	f := &Finding{
		Level: Warning, What: i18n.T("has no failover: the controller does not know its SyncStateSet"),
		Evidence: i18n.T("The controller {1} has lost its state, or the group has lost its in-sync replicas.", leader),
		Remedy:   i18n.T("Start all Brokers of the group, then elect its last master with mqadmin electMaster."),
		Command:  i18n.Command("getSyncStateSet", "-a", leader, "-b", g.Name),
	}
	if g.unknown {
		f.cause, f.Evidence = "unknown", i18n.T("The controller {1} has no record of this replica group.", leader)
		f.Remedy = i18n.T("Check controllerAddr. If a Java controller has lost its state, register the group again; see docs/reference/controller.md.")
	}
	for _, r := range g.NotInSyncReplicas {
		if serving.ID == adminclient.MasterID && r.Alive && r.BrokerAddr == serving.Addr {
			f.Command = i18n.Command("electMaster", "-a", leader, "-c", serving.Cluster, "-bn", g.Name, "-b", strconv.FormatInt(r.BrokerID, 10))
		}
	}
	return f
}

// noElectedMaster has the ID of noMaster's finding, which it replaces because the controller knows the cause.
func noElectedMaster(s *Snapshot, g *ReplicaGroup) *Finding {
	if g.Recovering || g.MasterAddr != "" || s.replicaRestarting(g.Name) {
		return nil
	}
	inSync, _ := g.Replicas()
	return &Finding{
		cause: "controller", Level: Critical, What: i18n.T("has no master and accepts no messages"),
		Evidence: i18n.T("The controller elects only an in-sync replica: {1}.", inSync),
		Remedy:   i18n.T("Start one of them, and check that it can reach the controllers."),
		Command:  i18n.Command("getSyncStateSet", "-a", g.controller.Leader.Addr, "-b", g.Name),
	}
}

func (s *Snapshot) describeControllerCoverage() {
	responding := 0
	for _, c := range s.Controllers {
		responding += c.responding()
		if c.Leader == nil || c.groupsErr != nil {
			names := namesWhere(c.groups, func(name string) (string, bool) { return name, true })
			s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("SyncStateSets that no controller has reported: {1}", names))
		}
	}
	if responding > 0 {
		s.Checked = append(s.Checked, i18n.T("{1} {1|controller|controllers}: leader", responding))
	}
}
