// SPDX-License-Identifier: Apache-2.0

// producers.go: the producers that are connected to the Brokers (mqadmin producer, producerConnection).

package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// producer is one client of a producer group, with its connections to all Brokers.
type producer struct {
	protocol.ProducerInfo
	group       string
	connections i18n.List
}

func (rq *request) producers() (*page, error) {
	brokers := rq.cluster.AllServing()
	tables := make([]protocol.ProducerTable, len(brokers))
	adminclient.Each(brokers, func(i int, b *doctor.Broker) {
		if table, err := rq.ProducersAt(b.Addr); !rq.failed(b.Name, err) {
			tables[i] = *table
		}
	})
	s, matches := rq.filter()
	byClient := map[[2]string]*producer{}
	for i, table := range tables {
		for group, clients := range table.Data {
			for _, client := range clients {
				// every Java client has an internal producer, even one that only consumes
				if group == message.ClientInnerProducer || !matches(group) && !matches(client.ClientID) {
					continue
				}
				key := [2]string{group, client.ClientID}
				p := cmp.Or(byClient[key], &producer{ProducerInfo: client, group: group})
				p.connections = append(p.connections, strings.TrimPrefix(client.RemoteIP, "/")+" → "+brokers[i].Name)
				p.LastUpdateTimeMs, byClient[key] = max(p.LastUpdateTimeMs, client.LastUpdateTimeMs), p
			}
		}
	}
	s.Empty, s.Columns = i18n.T("No producer is connected."), []column{
		textColumn(i18n.T("Producer group")), textColumn(i18n.T("Client")), textColumn(i18n.T("Version")), textColumn(i18n.T("Connections")), numberColumn(i18n.T("Last heartbeat")),
	}
	if rq.failures != nil {
		s.Empty = unknown.Text
	}
	const shownConnections = 8
	all := slices.SortedFunc(maps.Values(byClient), func(a, b *producer) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.ClientID, b.ClientID))
	})
	for _, p := range paged(rq, &s, all) {
		connections := text(i18n.List(first(shownConnections, p.connections)))
		if more := len(p.connections) - shownConnections; more > 0 {
			connections.Note = i18n.T("and {1} more", more)
		}
		s.add(text(p.group), text(p.ClientID), text(fmt.Sprint(p.Language, " ", compat.VersionName(p.Version))), connections, rq.age(p.LastUpdateTimeMs))
	}
	return &page{Nav: "producers", Live: true, Title: i18n.T("Producers"), Lead: i18n.T("A producer is listed after its first heartbeat, which can take 30 s."), Sections: []section{s}}, nil
}
