// SPDX-License-Identifier: Apache-2.0

// overview.go: the overview page with the cluster's findings, and the help page.

package console

import (
	"slices"
	"strings"

	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const firstGroups = 10

func (rq *request) overview() (*page, error) {
	found := rq.cluster.Findings
	p := &page{Nav: "./", Live: true, Lead: rq.cluster.Extent(), Tiles: rq.totals()}
	critical := 0
	for i := range found {
		if found[i].Level == doctor.Critical {
			critical++
		}
	}
	switch warnings := len(found) - critical; {
	case critical > 0 && warnings > 0:
		p.Level, p.Title = doctor.Critical, i18n.T("{1} critical {1|problem|problems}, {2} {2|warning|warnings}", critical, warnings)
	case critical > 0:
		p.Level, p.Title = doctor.Critical, i18n.T("{1} critical {1|problem|problems}", critical)
	case warnings > 0:
		p.Level, p.Title = doctor.Warning, i18n.T("{1} {1|warning|warnings}", warnings)
	case rq.cluster.Unsure():
		p.Level, p.Title = doctor.Warning, i18n.T("Possible problem: checking again…")
	case rq.watcher.isStale(rq.cluster):
		p.Level, p.Title = doctor.Warning, i18n.T("Checking the cluster…")
	default:
		var allClear bool
		if p.Title, allClear = rq.cluster.Verdict(rq.cluster.Observed); !allClear {
			p.Level = doctor.Warning
		}
	}
	if p.Findings = slices.Concat(found, rq.cluster.Observed); rq.form.Has("page") {
		var pager section
		if kind := rq.form.Get("kind"); kind != "" {
			p.Findings = rq.findings(func(f *doctor.Finding) bool { return f.Kind == kind })
		}
		p.Findings, p.ungrouped = paged(rq, &pager, p.Findings), true
		p.Actions = pager.Links
	}
	if p.Coverage.Unchecked = rq.cluster.Unchecked; len(found) == 0 {
		p.Coverage.Checked = rq.cluster.Checked
	}
	if n := len(rq.cluster.Dismissed); n > 0 {
		p.Lead = i18n.T("{1} {2} {2|finding is|findings are} dismissed.", p.Lead, n)
	}
	if len(found) > 0 && rq.cluster.Unsure() {
		p.Title = i18n.T("{1} so far; still checking…", p.Title)
	}
	p.Charts = rq.chartsOf("", "")
	behind := rq.groupTable(first(firstGroups, rq.cluster.Groups))
	if behind.Title = i18n.T("Highest lag"); len(rq.cluster.Groups) > firstGroups {
		behind.Links = []cell{{Text: i18n.T("Show all {1}", len(rq.cluster.Groups)), Link: "groups"}}
	}
	if p.add(behind); len(rq.cluster.Dismissed) > 0 {
		p.add(rq.dismissedTable())
	}
	p.add(rq.noteTable())
	rq.addAlertStatus(p)
	return p, nil
}

func (rq *request) totals() []tile {
	var lag int64
	var unreachable []string
	reachable := 0
	for _, b := range rq.cluster.Brokers {
		if b.Err == nil {
			reachable++
		} else if rq.cluster.Serving(b.Name) == b {
			unreachable = append(unreachable, b.Name)
		}
	}
	for _, g := range rq.cluster.Groups {
		lag += g.Lag
	}
	if len(rq.cluster.Brokers) == 0 {
		return nil
	}
	brokers := cell{Text: i18n.T("{1} of {2}", reachable, len(rq.cluster.Brokers)), Link: "brokers"}
	if reachable < len(rq.cluster.Brokers) {
		brokers.Level = doctor.Critical
	}
	tiles := []tile{{i18n.T("Total lag"), sum(lag, unreachable)}, {i18n.T("Brokers online"), brokers}}
	return slices.Concat(rq.messageRates(unreachable), tiles, rq.proxyTiles())
}

// sum shows a total over all Brokers. If a Broker is unreachable, the total is shown as unknown, never as 0.
func sum[N int64 | float64](n N, unreachable []string) cell {
	if len(unreachable) == 0 {
		return text(n)
	}
	c, names := unknown, shortList(unreachable)
	if c.Note = i18n.T("no response from {1}", names); n > 0 {
		c.Note = i18n.T("{1} without {2}", n, names)
	}
	return c
}

func (rq *request) help() (*page, error) {
	return &page{Title: i18n.T("Help"), Sections: []section{
		{Title: i18n.T("Keyboard"), Facts: []tile{
			{"/", text(i18n.T("Search"))}, {"r", text(i18n.T("Refresh the page. Lists refresh every 5 s unless you are interacting with them."))}, {"?", text(i18n.T("Help"))},
		}},
		{Title: i18n.T("Terms"), Facts: []tile{
			{i18n.T("Lag"), text(i18n.T("Messages that a group has not committed yet. Consumers commit their offsets every few seconds."))},
			{i18n.T("Oldest"), text(i18n.T("How long the oldest unconsumed message has waited."))},
			{i18n.T("In flight"), text(i18n.T("Messages that consumers have received, but neither committed nor acknowledged. They count as lag."))},
			{i18n.T("Messages in/s"), text(i18n.T("What producers sent in the last minute, without retries and system messages."))},
			{i18n.T("Delivered/s"), text(i18n.T("What Brokers delivered to consumers, including redeliveries."))},
			{i18n.T("Consumed/s"), text(i18n.T("Deliveries that were committed or acknowledged and did not fail."))},
			{i18n.T("Failed/s"), text(i18n.T("Deliveries that were sent back for a retry, or not acknowledged in time. Orderly and broadcasting consumers report their own failures; a dash means that they have not."))},
			{i18n.T("Dead letters"), text(i18n.T("Messages that a consumer group failed to consume after all retries."))},
			{i18n.T("unknown"), text(i18n.T("A Broker that holds part of this value does not respond."))},
		}},
		{Title: i18n.T("Findings on the command line"), Code: i18n.Lines(rq.command("doctor"))},
	}}, nil
}

// command returns an mqadmin command line for this cluster.
func (rq *request) command(words ...string) string {
	return i18n.Command(append(words, "-n", strings.Join(rq.Names, ";"))...)
}
