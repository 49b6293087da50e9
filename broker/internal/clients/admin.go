// SPDX-License-Identifier: Apache-2.0

// admin.go: the admin requests about connected clients.
// GET_CONSUMER_CONNECTION_LIST(203), GET_PRODUCER_CONNECTION_LIST(204), QUERY_TOPIC_CONSUME_BY_WHO(300),
// GET_ALL_PRODUCER_INFO(328), QUERY_TOPICS_BY_CONSUMER(343), QUERY_SUBSCRIPTION_BY_CONSUMER(345). Java: AdminBrokerProcessor.
// Outcomes: Success; 203: ConsumerNotOnline; 204: SystemError for a group without producers.

package clients

import (
	"context"
	"slices"
	"strings"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

// Admin has no state of its own. All fields are required.
type Admin struct {
	BrokerName      string
	Addr            func() string // the advertised address
	BroadcastSuffix string        // ends the names under which broadcasting groups have their offsets

	Producers *Producers
	Consumers *Consumers
	Topics    *metadata.Topics
	Groups    *metadata.Groups
	Offsets   *metadata.Offsets
	Clock     clockwork.Clock
	Log       zerolog.Logger

	Record    func(phyOffset int64) ([]byte, error) // see store.Store.VerifiedRecord
	ReadError func(err error) error                 // converts a failed read into the client's error
}

// ProducerConnection lists the members of a producer group.
func (s *Admin) ProducerConnection(_ context.Context, c *remoting.Call, h *protocol.ProducerConnectionHeader) (*protocol.Empty, error) {
	clients := s.Producers.Channels(h.ProducerGroup)
	if len(clients) == 0 {
		return nil, failure.NotFound.Errorf(protocol.SystemError, "the producer group[%s] not exist", h.ProducerGroup)
	}
	return nil, c.SetJSONBody(protocol.ProducerConnection{ConnectionSet: connectionsOf(clients)})
}

// AllProducers lists the members of all producer groups.
func (s *Admin) AllProducers(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	body := protocol.ProducerTable{Data: map[string][]protocol.ProducerInfo{}}
	for group, clients := range s.Producers.All() {
		for _, client := range clients {
			body.Data[group] = append(body.Data[group], protocol.ProducerInfo{
				ClientID: client.ClientID, Language: client.Language, LastUpdateTimeMs: client.LastSeenMs,
				RemoteIP: "/" + client.Peer.RemoteAddr(), Version: client.Version,
			})
		}
	}
	return nil, c.SetJSONBody(body)
}

// TopicConsumers lists the consumer groups that subscribe to a topic or have offsets for it. It omits the pseudo-groups
// (GROUP@broadcast) that hold the offsets of broadcast consumers.
func (s *Admin) TopicConsumers(_ context.Context, c *remoting.Call, h *protocol.TopicConsumersHeader) (*protocol.Empty, error) {
	groups := slices.Concat(s.Consumers.SubscribersOf(h.Topic), s.Offsets.GroupsOf(h.Topic))
	groups = slices.DeleteFunc(groups, func(name string) bool { return strings.HasSuffix(name, s.BroadcastSuffix) })
	slices.Sort(groups)
	groups = orEmpty(slices.Compact(groups))
	if _, scaleOut := c.Request().Field(diagnostics.ScaleOutField); !scaleOut {
		return nil, c.SetJSONBody(protocol.GroupList{GroupList: groups})
	}
	result := TopicGroups{GroupList: groups, Ordered: map[string]bool{}}
	for _, name := range groups {
		if cfg, ok := s.Groups.Get(name); ok {
			result.Ordered[name] = cfg.ConsumeMessageOrderly
		}
	}
	return nil, c.SetJSONBody(result)
}

// ConsumedTopics lists the topics in which a group has offsets.
func (s *Admin) ConsumedTopics(_ context.Context, c *remoting.Call, h *protocol.ConsumedTopicsHeader) (*protocol.Empty, error) {
	return nil, c.SetJSONBody(protocol.TopicList{BrokerAddr: s.Addr(), TopicList: orEmpty(s.Offsets.TopicsOf(h.Group))})
}

// GroupSubscription returns a group's subscription to a topic.
func (s *Admin) GroupSubscription(_ context.Context, c *remoting.Call, h *protocol.GroupSubscriptionHeader) (*protocol.Empty, error) {
	body := protocol.GroupSubscription{Group: h.Group, Topic: h.Topic}
	if sub, ok := s.Consumers.Subscription(h.Group, h.Topic); ok {
		printable := PrintableSubscription(sub)
		body.SubscriptionData = &printable
	}
	return nil, c.SetJSONBody(body)
}

// orEmpty replaces nil with an empty list, which JSON encodes as [] instead of null.
func orEmpty(names []string) []string {
	if names == nil {
		return []string{}
	}
	return names
}

// ConsumerConnection lists the members and subscriptions of a consumer group.
func (s *Admin) ConsumerConnection(_ context.Context, c *remoting.Call, req *protocol.ConsumerConnectionHeader) (*protocol.Empty, error) {
	group, ok := s.Consumers.Group(req.ConsumerGroup)
	if !ok {
		return nil, protocol.Errorf(protocol.ConsumerNotOnline, "the consumer group[%s] not online", req.ConsumerGroup)
	}
	body := protocol.ConsumerConnection{
		ConnectionSet:     connectionsOf(group.Channels()),
		ConsumeFromWhere:  group.ConsumeFromWhere(),
		ConsumeType:       group.ConsumeType(),
		MessageModel:      group.MessageModel(),
		SubscriptionTable: map[string]protocol.SubscriptionData{},
	}
	for topic, sub := range group.Subscriptions() {
		body.SubscriptionTable[topic] = PrintableSubscription(sub)
	}
	return nil, c.SetJSONBody(body)
}

// connectionsOf lists a relayed connection only if its client has no other, which tools would take for a duplicate client ID.
func connectionsOf(clients []Client) []protocol.Connection {
	clients = withoutFormerPaths(clients)
	connections, listed := make([]protocol.Connection, 0, len(clients)), map[string]bool{}
	for _, client := range clients {
		listed[client.ClientID] = listed[client.ClientID] || !client.Relayed
	}
	for _, client := range clients {
		if client.Relayed && listed[client.ClientID] {
			continue
		}
		listed[client.ClientID] = true
		connections = append(connections, protocol.Connection{
			ClientAddr: client.Peer.RemoteAddr(), ClientID: client.ClientID, Language: client.Language, Version: client.Version,
		})
	}
	return connections
}

// withoutFormerPaths drops the connections that a consumer has left when it moved from or to a Proxy.
func withoutFormerPaths(clients []Client) []Client {
	newest := map[string]Client{}
	for _, c := range clients {
		if !c.Relayed && c.LastSeenMs > newest[c.ClientID].LastSeenMs {
			newest[c.ClientID] = c
		}
	}
	return slices.DeleteFunc(slices.Clone(clients), func(c Client) bool { return c.MovedTo(newest[c.ClientID]) })
}

// PrintableSubscription fills the fields that the client omitted with the defaults that the Java Broker returns.
func PrintableSubscription(sub *protocol.SubscriptionData) protocol.SubscriptionData {
	printed := *sub
	if printed.CodeSet == nil {
		printed.CodeSet = []int32{}
	}
	if printed.TagsSet == nil {
		printed.TagsSet = []string{}
	}
	if printed.ExpressionType == "" {
		printed.ExpressionType = protocol.ExpressionTag
	}
	return printed
}
