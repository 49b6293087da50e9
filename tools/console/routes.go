// SPDX-License-Identifier: Apache-2.0

// routes.go: the page for cross-cluster replication routes.

package console

import (
	"slices"
	"strings"

	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// navigation returns the navigation bar. It includes Routes only if the cluster uses cross-cluster replication.
func (rq *request) navigation() []cell {
	var optional []cell
	if rq.cluster != nil && len(rq.cluster.Namespaces) > 0 {
		optional = append(optional, cell{Text: i18n.T("Namespaces"), Link: "namespaces"})
	}
	if rq.cluster != nil && rq.cluster.Region != "" {
		optional = append(optional, cell{Text: i18n.T("Routes"), Link: "routes"})
	}
	return slices.Insert(slices.Clone(navLinks), len(navLinks)-1, optional...)
}

func (rq *request) routes() (*page, error) {
	s := section{Empty: i18n.T("No routes."), Columns: []column{textColumn(i18n.T("Route")), textColumn(i18n.T("Topic")), numberColumn(i18n.T("Lag")), textColumn(i18n.T("State"))}}
	region := rq.cluster.Region
	for _, g := range rq.cluster.Groups {
		to := rq.cluster.RouteTo(g)
		if to == "" {
			continue
		}
		for _, r := range g.Readings {
			lag, state := text(r.Lag), text(i18n.T("caught up"))
			if len(g.Silent) > 0 {
				lag, state = unknown, unknown
			} else if r.Lag > 0 {
				state = cell{Text: i18n.T("lagging"), Level: g.Level}
			}
			s.add(cell{Text: region + " → " + to, Link: groupLink(g.Name).Link}, topicLink(r.Topic), lag, state)
		}
	}
	for _, in := range rq.cluster.Incoming {
		state := text(i18n.T("no errors reported"))
		if in.Trouble != "" {
			state = cell{Text: in.Trouble, Level: doctor.Critical}
		}
		s.add(text(in.From+" → "+region), text(in.Topic), dash, state)
	}
	s.Rows = paged(rq, &s, s.Rows)
	return &page{
		Nav: "routes", Live: true, Title: i18n.T("Routes"), Lead: i18n.T("The source cluster shows a route's lag; the target cluster shows its errors."),
		Findings: rq.findings(func(f *doctor.Finding) bool { return strings.HasPrefix(f.Kind, "route-") }), Sections: []section{s},
	}, nil
}
