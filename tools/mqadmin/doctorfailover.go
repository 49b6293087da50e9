// SPDX-License-Identifier: Apache-2.0

// doctorfailover.go: the part of doctor's output that shows the controllers and the replica groups with elected masters.

package mqadmin

import (
	"strconv"

	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

type controllerMember struct {
	Group     string `json:"group"`
	Addr      string `json:"address"`
	Reachable bool   `json:"reachable"`
	Leader    bool   `json:"isLeader"`
}

type replicaGroup struct {
	Name string `json:"brokerName"`
	protocol.SyncState
	Recovering bool `json:"recovering"`
}

// printFailover prints the controllers and replica groups, if there are any, and adds them to the result.
func (d *doctorOutput) printFailover(result *diagnosis, cluster *doctor.Snapshot) {
	var members, groups []i18n.Phrase
	for _, c := range cluster.Controllers {
		for _, m := range c.Members {
			result.Controllers = append(result.Controllers, controllerMember{c.Name, m.Addr, m.Err == nil, m == c.Leader})
			members = append(members, i18n.T("{1}: {2}", m.Addr, c.Role(m)))
		}
	}
	for _, g := range cluster.ReplicaGroups {
		result.ReplicaGroups = append(result.ReplicaGroups, replicaGroup{g.Name, g.SyncState, g.Recovering})
		inSync, others := g.Replicas()
		master := g.Master()
		if g.MasterAddr != "" {
			master = i18n.T("master {1}", master)
		}
		groups = append(groups, i18n.T("{1}: {2}, epoch {3}; in sync: {4}; not in sync: {5}", g.Name, master, strconv.FormatInt(g.MasterEpoch, 10), inSync, others))
	}
	d.sectionIfFits(i18n.T("Controllers:"), members)
	d.sectionIfFits(i18n.T("Replica groups:"), groups)
}
