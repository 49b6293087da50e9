// SPDX-License-Identifier: Apache-2.0

// connection.go: connected clients: consumerConnection, producerConnection, producer. Java:
// ConsumerConnectionSubCommand, ProducerConnectionSubCommand, ProducerSubCommand. Codes: 105, 203, 204, 307, 328.

package mqadmin

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func consumerConnectionCommand() *command {
	return &command{
		name: "consumerConnection", class: "ConsumerConnectionSubCommand", run: consumerConnection,
		text: "Query consumer's socket connection, client version and subscription.",
		options: []option{
			{short: "g", long: "consumerGroup", arg: true, required: true, text: "consumer group name"},
			{short: "b", long: "brokerAddr", arg: true, text: "broker address"},
		},
	}
}

// connectedClient describes a client connection. VersionDesc is the name of its version, such as V5_3_0.
type connectedClient struct {
	ClientID    string            `json:"clientId"`
	ClientAddr  string            `json:"clientAddr"`
	Language    protocol.Language `json:"language"`
	Version     int32             `json:"version"`
	VersionDesc string            `json:"versionDesc"`
}

func connectedClients(connections []protocol.Connection) []connectedClient {
	all := make([]connectedClient, 0, len(connections))
	for _, c := range connections {
		all = append(all, connectedClient{c.ClientID, c.ClientAddr, c.Language, c.Version, compat.VersionName(c.Version)})
	}
	slices.SortFunc(all, func(a, b connectedClient) int {
		return strings.Compare(a.ClientID+a.ClientAddr, b.ClientID+b.ClientAddr)
	})
	return all
}

// warnDuplicateClientIDs warns about consumers of a group that have the same client ID. Rebalancing assigns queues by
// client ID, so they would consume the same queues.
func (s *session) warnDuplicateClientIDs(clients []connectedClient) {
	for i := 1; i < len(clients); i++ { // clients is sorted by ID
		if a, b := clients[i-1], clients[i]; a.ClientID == b.ClientID {
			s.warn(fmt.Errorf("%s and %s have the same client id, %s: if both consumers run, both get the same messages, so give each an instanceName of its own", a.ClientAddr, b.ClientAddr, a.ClientID))
		}
	}
}

// connectedGroup is the result of consumerConnection.
type connectedGroup struct {
	Group            string                      `json:"group"`
	ConsumeType      string                      `json:"consumeType"`
	MessageModel     string                      `json:"messageModel"`
	ConsumeFromWhere string                      `json:"consumeFromWhere"`
	Connections      []connectedClient           `json:"connections"`
	Subscriptions    []protocol.SubscriptionData `json:"subscriptions"`
}

func consumerConnection(s *session, o parsedOptions) error {
	group := o.text("g")
	found, err := s.consumersOf(o)
	if err != nil {
		return err
	}
	result := connectedGroup{
		Group: group, ConsumeType: found.ConsumeType, MessageModel: found.MessageModel, ConsumeFromWhere: found.ConsumeFromWhere,
		Connections: connectedClients(found.ConnectionSet),
	}
	s.warnDuplicateClientIDs(result.Connections)
	s.printf("%-36s %-22s %-10s %s\n", "#ClientId", "#ClientAddr", "#Language", "#Version")
	for _, c := range result.Connections {
		s.printf("%-36s %-22s %-10s %s\n", c.ClientID, c.ClientAddr, c.Language, c.VersionDesc)
	}
	s.printf("\nBelow is subscription:\n%-20s %s\n", "#Topic", "#SubExpression")
	for _, topic := range slices.Sorted(maps.Keys(found.SubscriptionTable)) {
		d := found.SubscriptionTable[topic]
		s.printf("%-20s %s\n", d.Topic, d.SubString)
		result.Subscriptions = append(result.Subscriptions, d)
	}
	s.printf("\nConsumeType: %s\nMessageModel: %s\nConsumeFromWhere: %s\n", found.ConsumeType, found.MessageModel, found.ConsumeFromWhere)
	return s.report(result)
}

// consumersOf returns the members of the consumer group -g, according to the Broker of -b or else any Broker.
func (s *session) consumersOf(o parsedOptions) (*protocol.ConsumerConnection, error) {
	if o.has("b") {
		return s.ConsumersAt(o.text("b"), o.text("g"))
	}
	return s.Consumers(o.text("g"))
}

// owners returns the IP address of the consumer that each queue is assigned to, as reported by the consumers.
func (s *session) owners(group string) map[protocol.MessageQueue]string {
	owners := map[protocol.MessageQueue]string{}
	online, err := s.Consumers(group)
	if err != nil {
		return owners // no consumer is online; the table shows N/A
	}
	for _, c := range online.ConnectionSet {
		info, err := s.Running(group, c.ClientID, false)
		if err != nil {
			break // Java also stops silently at the first failure
		}
		ip, _, _ := strings.Cut(c.ClientID, "@")
		for mq := range info.MQTable {
			owners[mq] = ip
		}
	}
	return owners
}

func producerConnectionCommand() *command {
	return &command{
		name: "producerConnection", class: "ProducerConnectionSubCommand", text: "Query producer's socket connection and client version.", run: producerConnection,
		options: []option{
			{short: "g", long: "producerGroup", arg: true, required: true, text: "producer group name"},
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
		},
	}
}

func producerConnection(s *session, o parsedOptions) error {
	route, err := s.Route(o.text("t"))
	if err != nil {
		return err
	}
	found, err := adminclient.FirstAnswer(route, func(addr string) (*protocol.ProducerConnection, error) {
		found, err := adminclient.Decode[protocol.ProducerConnection](s.CallBroker(addr, adminclient.Request(protocol.GetProducerConnectionList, protocol.ProducerConnectionHeader{ProducerGroup: o.text("g")})))
		if err == nil && len(found.ConnectionSet) == 0 {
			err = adminclient.ClientFailure("Not found the producer group connection")
		}
		return found, err
	})
	if err != nil {
		return err
	}
	clients := connectedClients(found.ConnectionSet)
	for i, c := range clients {
		s.printf("%04d  %-32s %-22s %-8s %s\n", i+1, c.ClientID, c.ClientAddr, c.Language, c.VersionDesc)
	}
	return s.report(clients)
}

func producerCommand() *command {
	return &command{
		name: "producer", class: "ProducerSubCommand", text: "Query producer's instances, connection, status, etc.", run: producer,
		options: []option{{short: "b", long: "broker", arg: true, required: true, text: "broker address"}},
	}
}

func producer(s *session, o parsedOptions) error {
	table, err := s.ProducersAt(o.text("b"))
	if err != nil {
		return err
	}
	for _, group := range slices.Sorted(maps.Keys(table.Data)) {
		for _, p := range table.Data[group] {
			s.printf("producer group (%s) instance : clientId=%s,remoteIP=%s, language=%s, version=%d, lastUpdateTimestamp=%d\n",
				group, p.ClientID, p.RemoteIP, p.Language, p.Version, p.LastUpdateTimeMs)
		}
		if len(table.Data[group]) == 0 {
			s.printf("producer group (%s) instances are empty\n", group)
		}
	}
	return s.report(table.Data)
}
