// SPDX-License-Identifier: Apache-2.0

// groups.go: the list of consumer groups.

package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rocketd/protocol/message"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// groupOrder returns the comparison function that the URL's "sort" parameter selects, or nil to sort by lag.
func (rq *request) groupOrder() func(a, b *doctor.Group) int {
	return map[string]func(a, b *doctor.Group) int{
		"name":   func(a, b *doctor.Group) int { return cmp.Compare(a.Name, b.Name) },
		"oldest": func(a, b *doctor.Group) int { return cmp.Compare(rq.oldest(b), rq.oldest(a)) },
		"rate":   func(a, b *doctor.Group) int { return cmp.Compare(rq.deliveryRate(b), rq.deliveryRate(a)) },
		"consumed": func(a, b *doctor.Group) int {
			return cmp.Compare(rq.rates.groups[b.Name].Consumed, rq.rates.groups[a.Name].Consumed)
		},
		"failed": func(a, b *doctor.Group) int {
			return cmp.Compare(rq.rates.groups[b.Name].Failed, rq.rates.groups[a.Name].Failed)
		},
	}[rq.form.Get("sort")]
}

func (rq *request) groups() (*page, error) {
	fields, selected := rq.namespaceFilter()
	filter, matches := rq.filter(fields...)
	all := slices.DeleteFunc(slices.Clone(rq.cluster.Groups), func(g *doctor.Group) bool { return !matches(g.Name) || !selected.HasGroup(g.Name) })
	if order := rq.groupOrder(); order != nil {
		slices.SortStableFunc(all, order)
	}
	list := rq.groupTable(paged(rq, &filter, all))
	list.Form, list.Links = filter.Form, filter.Links
	for at, order := range []string{"name", "lag", "oldest", "rate", "consumed", "failed"} {
		rq.sortable(&list.Columns[at], order)
	}
	p := &page{Nav: "groups", Live: true, Title: i18n.T("Groups"), Sections: []section{list}}
	if rq.mayChange() {
		p.Actions = []cell{{Text: i18n.T("Create group…"), Link: "group-settings"}}
	}
	return p, nil
}

func (rq *request) groupTable(groups []*doctor.Group) section {
	s := section{Empty: i18n.T("No groups."), Columns: []column{
		textColumn(i18n.T("Group")), numberColumn(i18n.T("Lag")), numberColumn(i18n.T("Oldest")),
		numberColumn(i18n.T("Delivered/s")), numberColumn(i18n.T("Consumed/s")), numberColumn(i18n.T("Failed/s")),
		textColumn(i18n.T("Consumers")), numberColumn(i18n.T("New dead letters")),
	}}
	for _, g := range groups {
		name, lag, dead, rates := groupLink(g.Name), sum(max(g.Lag, g.ClientLag()), g.Silent), dash, rq.groupRates(g)
		var topics []string
		for _, r := range first(10, g.Readings) {
			if !message.IsRetryTopic(r.Topic) {
				topics = append(topics, r.Topic)
			}
		}
		name.Level, name.Note = g.Level, i18n.Shorten(strings.Join(topics, ", "), 60)
		if len(g.Silent) > 0 {
			rates = groupRates{dash, dash, dash}
		} else if inflight := rq.inflight(g); inflight > 0 {
			lag.Note = i18n.T("{1} in flight", inflight)
		}
		if fresh, _, _ := g.DeadLetters(); fresh > 0 {
			dead = cell{Text: fresh, Link: pageURL("dead", "group", g.Name)}
		}
		s.add(name, lag, durationCell(rq.oldest(g)), rates.delivered, rates.consumed, rates.failed, rq.consumerCount(g), dead)
	}
	return s
}

func durationCell(d time.Duration) cell {
	if d == 0 {
		return dash
	}
	return text(d)
}

func (rq *request) consumerCount(g *doctor.Group) cell {
	switch {
	case g.Unasked:
		return unknown
	case g.Online == nil && g.Lag > 0:
		return cell{Text: i18n.T("none"), Level: g.Level}
	case g.Online == nil:
		return text(i18n.T("none"))
	case g.Broadcasts():
		return cell{Text: g.Consumers(), Note: i18n.T("broadcasting")}
	}
	return cell{Text: g.Consumers(), Note: rq.consumerType(g)}
}
