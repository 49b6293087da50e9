// SPDX-License-Identifier: Apache-2.0

// route.go: GET_ROUTEINFO_BY_TOPIC(105), and the choice of a Broker for a request that names none, as those of
// rocketmq-client-go and of older Java clients do. Java: GetTopicRouteActivity, ProxyTopicRouteData.

package relay

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"rocketd/internal/model/queuemap"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	versionStandardJSON = 401 // V4_9_4

	// pinTTL is longer than a client takes to refresh its topic routes and to rebalance.
	pinTTL  = 2 * time.Minute
	maxPins = 10_000
)

// route returns a topic's route with the Proxy's address in place of every Broker's.
func route(ctx context.Context, r *request, h *protocol.RouteHeader) (*protocol.Command, error) {
	registered, err := r.server.cfg.Cluster.TopicRoute(ctx, r.stored(h.Topic), true)
	if err != nil {
		return nil, noNameServer(err)
	}
	if registered == nil {
		return nil, noRoute(h.Topic)
	}
	shown, addr := *registered, r.accessAddr()
	shown.FilterServerTable, shown.BrokerDatas = nil, slices.Clone(shown.BrokerDatas)
	for i, data := range registered.BrokerDatas {
		shown.BrokerDatas[i].BrokerAddrs = map[int64]string{}
		for id := range data.BrokerAddrs {
			shown.BrokerDatas[i].BrokerAddrs[id] = addr
		}
	}
	body, err := shown.Encode(r.cmd.Version >= versionStandardJSON || h.AcceptStandardJSONOnly != nil && *h.AcceptStandardJSONOnly)
	return &protocol.Command{Body: body}, err
}

func noRoute(topic string) error {
	return protocol.Errorf(protocol.TopicNotExist, "No topic route info in name server for the topic: %.255s", topic)
}

// accessAddr returns the address at which the client reaches the Proxy.
func (se *session) accessAddr() string {
	cfg := &se.server.cfg
	host := cfg.AccessHost
	switch {
	case host != "":
	case cfg.Local != nil:
		host = cfg.Local.HostFor(remoting.AddrPort(se.RemoteAddr()).Addr())
	default:
		host = remoting.AddrPort(se.LocalAddr()).Addr().String()
	}
	return net.JoinHostPort(host, cfg.AccessPort)
}

// brokersOf returns the sorted names of the Brokers that have a topic of the client.
func (r *request) brokersOf(ctx context.Context, topic string) (names []string, _ error) {
	route, err := r.server.cfg.Cluster.TopicRoute(ctx, r.stored(topic), false)
	if err != nil {
		return nil, noNameServer(err)
	}
	if route != nil {
		for _, data := range route.BrokerDatas {
			names = append(names, data.BrokerName)
		}
	}
	slices.Sort(names)
	return names, nil
}

// allBrokers returns the sorted names of all Brokers.
func (s *Server) allBrokers(ctx context.Context) ([]string, error) {
	known, err := s.cfg.Cluster.Brokers(ctx)
	names := slices.Collect(maps.Keys(known))
	if local := s.cfg.Local; local != nil {
		names = append(names, local.Name())
	} else if err != nil {
		return nil, noNameServer(err)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// brokerOfQueue returns the Broker of a queue as a client names it. For a static topic, clients send a placeholder in
// place of the Broker's name, and the mapping with the newest epoch decides. Java: ClientMetadata.
func (r *request) brokerOfQueue(ctx context.Context, mq protocol.MessageQueue) (string, error) {
	if !strings.HasPrefix(mq.BrokerName, queuemap.PlaceholderPrefix) {
		return r.soleBroker(ctx, mq.BrokerName, mq.Topic)
	}
	route, err := r.server.cfg.Cluster.TopicRoute(ctx, r.stored(mq.Topic), false)
	if err != nil {
		return "", noNameServer(err)
	}
	if route == nil {
		return "", noRoute(mq.Topic)
	}
	var newest *protocol.TopicQueueMapping
	for _, m := range route.Mappings {
		if m == nil || queuemap.Placeholder(m.Scope) != mq.BrokerName {
			continue
		}
		if _, hosts := m.CurrIDMap[mq.QueueID]; hosts && (newest == nil || m.Epoch > newest.Epoch) {
			newest = m
		}
	}
	if newest == nil {
		return "", protocol.Errorf(protocol.NotLeaderForQueue, "no registered Broker has logical queue %d of topic %s", mq.QueueID, mq.Topic)
	}
	return newest.BrokerName, nil
}

// soleBroker returns named or, if that is empty, the only Broker that has the topic. It never guesses: an offset that
// is applied to another Broker's queue skips messages. For the same reason the session stays pinned to a Broker for
// pinTTL after that Broker has left the topic's route.
func (r *request) soleBroker(ctx context.Context, named, topic string) (string, error) {
	if named != "" {
		return named, nil
	}
	names, err := r.brokersOf(ctx, topic)
	if err != nil {
		return "", err
	}
	if len(names) == 0 {
		return "", noRoute(topic)
	}
	pinned, isPinned := r.pins.Get(topic)
	switch {
	case !isPinned && len(names) == 1:
		pinned = names[0]
	case isPinned && !slices.Contains(names, pinned):
		return "", r.needsBrokerName("topic " + topic + " has just left broker " + pinned)
	}
	if pinned != "" {
		r.pins.Put(topic, pinned)
	}
	if len(names) > 1 {
		return "", r.needsBrokerName("topic " + topic + " is on several Brokers")
	}
	return pinned, nil
}

// needsBrokerName logs and returns the rejection of a request that names no Broker. The code and the start of the
// remark are Java's.
func (r *request) needsBrokerName(reason string) error {
	r.server.warnings.Warn().Str("peer", r.RemoteAddr()).Str("request", protocol.RequestName(r.cmd.Code)).Str("reason", reason).
		Msg("rejected a remoting request that names no Broker: upgrade the client, or connect it to the NameServers")
	return protocol.Errorf(protocol.VersionNotSupported, "Request doesn't have field bname, and %s: upgrade the client, or connect it to the NameServers", reason)
}
