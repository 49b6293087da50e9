// SPDX-License-Identifier: Apache-2.0

// failover.go: the tables of replica groups and controllers on the Brokers page.

package console

import (
	"strconv"

	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// failoverSections returns nothing for a cluster with static roles.
func (rq *request) failoverSections() (sections []section) {
	groups := section{Title: i18n.T("Replica groups"), Columns: []column{
		textColumn(i18n.T("Broker")), textColumn(i18n.T("Master")), numberColumn(i18n.T("Epoch")), textColumn(i18n.T("In sync (SyncStateSet)")), textColumn(i18n.T("Not in sync")),
	}}
	for _, g := range rq.cluster.ReplicaGroups {
		master := text(g.Master())
		switch {
		case g.Recovering:
			master.Level = doctor.Warning
		case g.MasterAddr == "":
			master.Level = doctor.Critical
		}
		inSync, others := g.Replicas()
		groups.add(text(g.Name), master, text(strconv.FormatInt(g.MasterEpoch, 10)), text(inSync), text(others))
	}
	controllers := section{Title: i18n.T("Controllers"), Columns: []column{textColumn(i18n.T("Address")), textColumn(i18n.T("State"))}}
	for _, c := range rq.cluster.Controllers {
		for _, m := range c.Members {
			state := text(c.Role(m))
			switch {
			case m.Err != nil:
				state.Level, state.Note = doctor.Critical, m.Err
			case c.Leader == nil:
				state.Level = doctor.Warning
			}
			controllers.add(cell{Text: m.Addr, Note: c.Name}, state)
		}
	}
	for _, s := range []section{groups, controllers} {
		if len(s.Rows) > 0 {
			sections = append(sections, s)
		}
	}
	return sections
}
