// SPDX-License-Identifier: Apache-2.0

// connections.go: connection metrics by client language, version and protocol. Java:
// BrokerMetricsManager.initConnectionMetrics.

package monitor

import (
	"strconv"
	"strings"

	"rocketd/broker/internal/clients"
	"rocketd/compat"
	"rocketd/internal/base/metrics"
	"rocketd/protocol"
	"rocketd/remoting"
)

var (
	clientMetrics       metrics.Table
	producerConnections = clientMetrics.Row("rocketmq_producer_connections", "Connected producers, counted once per producer group.",
		"language", "version", "protocol_type")
	consumerConnections = clientMetrics.Row("rocketmq_consumer_connections", "Connected consumers.",
		"consumer_group", "language", "version", "consume_mode", "protocol_type", "is_system")
)

// consumeModes maps consume types to Java's values of the label consume_mode.
var consumeModes = map[string]string{protocol.ConsumeActively: "pull", protocol.ConsumePassively: "push", protocol.ConsumePop: "pop"}

// clientLabels are the label values of a client. All unknown versions share one value.
type clientLabels struct{ language, version, protocol string }

func countClients(clients []clients.Client, into map[clientLabels]int64) {
	for _, c := range clients {
		into[clientLabels{strings.ToLower(c.Language.String()), strings.ToLower(compat.VersionName(c.Version)), remoting.ProtocolOf(c.Peer)}]++
	}
}

func (m *Monitor) collectClients(s *metrics.Scrape) {
	connected := map[clientLabels]int64{}
	for _, members := range m.Producers.All() {
		countClients(members, connected)
	}
	for p, n := range connected {
		s.Send(producerConnections, n, p.language, p.version, p.protocol)
	}
	for _, name := range m.Consumers.Names() {
		group, ok := m.Consumers.Group(name)
		if !ok {
			continue // the group's last member has just left
		}
		clear(connected)
		countClients(group.Channels(), connected)
		for p, n := range connected {
			s.Send(consumerConnections, n, name, p.language, p.version, consumeModes[group.ConsumeType()], p.protocol, strconv.FormatBool(isSystemGroup(name)))
		}
	}
}
