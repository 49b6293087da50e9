// SPDX-License-Identifier: Apache-2.0

// lite.go: the lite topics in which a consumer group has lag, for the group's page.

package console

import (
	"cmp"
	"slices"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// liteRows is how many lite topics the page lists.
const liteRows = 20

// liteTable lists the lite topics with the oldest messages. ok is false unless the group is a lite group.
func (rq *request) liteTable(g *doctor.Group) (s section, ok bool) {
	if !g.ReadsLiteParent() {
		return s, false
	}
	infos := make([]*protocol.LiteGroupInfo, len(g.Brokers))
	adminclient.Each(g.Brokers, func(i int, b *doctor.Broker) {
		request := adminclient.Request(protocol.GetLiteGroupInfo, protocol.LiteGroupInfoHeader{Group: g.Name, TopK: liteRows})
		info, err := adminclient.Decode[protocol.LiteGroupInfo](rq.CallBroker(b.Addr, request))
		if adminclient.CodeOf(err) != protocol.InvalidParameter && !rq.failed(b.Name, err) { // an ordinary group may read a parent topic
			infos[i] = info
		}
	})
	type row struct {
		protocol.LiteLag
		parent, broker string
	}
	var rows []row
	for i, info := range infos {
		if info == nil {
			continue
		}
		ok = true
		for _, lag := range info.TopByAge {
			rows = append(rows, row{lag, info.ParentTopic, g.Brokers[i].Name})
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(a.OldestMs, b.OldestMs) })
	s = section{Title: i18n.T("Lite topics with the oldest messages"), Empty: i18n.T("No lite topic has lag."), Columns: []column{
		textColumn(i18n.T("Topic")), textColumn(i18n.T("Lite topic")), textColumn(i18n.T("Broker")), numberColumn(i18n.T("Lag")), numberColumn(i18n.T("Oldest")),
	}}
	for _, r := range first(liteRows, rows) {
		s.add(topicLink(r.parent), text(r.LiteTopic), text(r.broker), text(r.Lag), rq.age(r.OldestMs))
	}
	return s, ok
}
