// SPDX-License-Identifier: Apache-2.0

// metadata.go: queries NameServers and Brokers for master addresses, topics and consumer groups.

package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth"
	"rocketd/internal/model/attribute"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// Part is the configuration of a topic on one Broker.
type Part struct {
	Broker string
	*protocol.TopicConfig
	OrderConf *string // the orderTopicConf of the topic's route, if the part comes from a route
}

func (p Part) isWritable() bool { return p.Perm&protocol.PermWrite != 0 && p.WriteQueueNums > 0 }

// Call sends a request with the Proxy's own credentials, and returns the body of a successful response.
func (cl *Cluster) Call(ctx context.Context, addr string, req *protocol.Command) ([]byte, error) {
	ctx, cancel := clockwork.WithTimeout(ctx, wall, Timeout)
	defer cancel()
	resp, err := rpc.Check(cl.shared.Call(ctx, addr, cl.sign(auth.AsItself(ctx), req, "")))
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// ConnID returns the id of the connection that Call uses for addr. A new id means that the server may have restarted.
func (cl *Cluster) ConnID(ctx context.Context, addr string) (uint64, error) {
	ctx, cancel := clockwork.WithTimeout(ctx, wall, Timeout)
	defer cancel()
	conn, err := cl.shared.Peer(ctx, addr)
	if err != nil {
		return 0, err
	}
	return conn.ID(), nil
}

func query[T any](ctx context.Context, cl *Cluster, addr string, req *protocol.Command) (*T, error) {
	body, err := cl.Call(ctx, addr, req)
	if err != nil {
		return nil, err
	}
	v := new(T)
	return v, fastjson.Unmarshal(body, v)
}

func queryMaster[T any](ctx context.Context, cl *Cluster, broker string, data protocol.BrokerData, req *protocol.Command) (*T, error) {
	addr, err := masterAddr(broker, data)
	if err != nil {
		return nil, err
	}
	return query[T](ctx, cl, addr, req)
}

// nameServerConn is a NameServer's index in the address list and the id of the connection to it.
type nameServerConn struct {
	index  int
	connID uint64
}

// queryNameServers tries the NameServers in turn until one responds, and also returns the id of the connection to it. An
// error response is final, except for SYSTEM_ERROR, with which a restarted NameServer says that it is not ready.
//
// If the connection to the preferred NameServer was lost, that one is tried last, as in the Java client: it may have
// restarted, and then lacks Brokers.
func queryNameServers[T any](ctx context.Context, cl *Cluster, req *protocol.Command) (_ *T, connID uint64, _ error) {
	err := errors.New("no NameServer address is configured")
	addrs, last := cl.cfg.NameServers(), cmp.Or(cl.preferred.Load(), &nameServerConn{})
	for i, tries := 0, len(addrs); i < tries; i++ {
		index := (last.index + i) % len(addrs)
		conn, dialErr := cl.shared.Peer(ctx, addrs[index])
		if err = dialErr; err != nil {
			continue
		}
		if i == 0 && last.connID != 0 && conn.ID() != last.connID {
			tries++
			continue
		}
		var result *T
		if result, err = query[T](ctx, cl, addrs[index], req); err == nil || rpc.Rejected(err) && !rpc.Rejected(err, protocol.SystemError) {
			cl.preferred.Store(&nameServerConn{index, conn.ID()})
			return result, conn.ID(), err
		}
	}
	return nil, 0, err
}

// Brokers returns the Brokers by name. The caller must not modify the map.
func (cl *Cluster) Brokers(ctx context.Context) (map[string]protocol.BrokerData, error) {
	if cl.known.takeSuspicion() {
		cl.brokers.invalidate("")
	}
	_, err := cl.brokers.get(ctx, "", func(ctx context.Context) (struct{}, error) { return struct{}{}, cl.fetchBrokers(ctx) })
	if known := cl.known.all(); known != nil {
		return known, nil
	}
	return nil, err
}

// fetchBrokers updates the known Brokers from a NameServer.
func (cl *Cluster) fetchBrokers(ctx context.Context) error {
	number := cl.known.beginQuery()
	info, connID, err := queryNameServers[protocol.ClusterInfo](ctx, cl, protocol.NewRequest[protocol.Empty](protocol.GetBrokerClusterInfo, nil))
	if err == nil {
		cl.known.update(number, connID, info.BrokerAddrTable)
	}
	return err
}

// addrOf returns the address of the master or acting master of a Broker name.
func (cl *Cluster) addrOf(ctx context.Context, broker string) (string, error) {
	known, err := cl.Brokers(ctx)
	if err != nil {
		return "", err
	}
	return masterAddr(broker, known[broker])
}

func masterAddr(broker string, data protocol.BrokerData) (string, error) {
	if addr := data.BrokerAddrs[0]; addr != "" {
		return addr, nil
	}
	return "", fmt.Errorf("no master of broker %.254s is registered with the NameServers", broker)
}

// hostsOf returns the hosts of the replicas of a Broker name, master first.
func (cl *Cluster) hostsOf(ctx context.Context, broker string) (hosts []string) {
	known, _ := cl.Brokers(ctx)
	addrs := known[broker].BrokerAddrs
	for _, id := range slices.Sorted(maps.Keys(addrs)) {
		if host, _, _ := net.SplitHostPort(addrs[id]); !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// Parts returns the topic's configuration on each Broker, sorted by name. The caller must not modify the result.
func (cl *Cluster) Parts(ctx context.Context, topic string) ([]Part, error) {
	parts, err := cl.topics.get(ctx, topic, func(ctx context.Context) ([]Part, error) {
		route, err := cl.fetchRoute(ctx, topic)
		if rpc.Rejected(err, protocol.TopicNotExist) {
			return nil, errNotFound
		}
		if err != nil {
			return nil, err
		}
		attributes, err := cl.attributes(ctx, topic, route)
		if err != nil {
			return nil, err
		}
		cl.checkBrokers(ctx, route)
		parts := make([]Part, len(route.QueueDatas))
		for i, q := range route.QueueDatas {
			parts[i] = Part{Broker: q.BrokerName, OrderConf: route.OrderTopicConf, TopicConfig: &protocol.TopicConfig{
				TopicName: topic, Attributes: attributes, Perm: q.Perm, ReadQueueNums: q.ReadQueueNums, WriteQueueNums: q.WriteQueueNums,
			}}
		}
		slices.SortFunc(parts, func(a, b Part) int { return cmp.Compare(a.Broker, b.Broker) })
		return parts, nil
	})
	if errors.Is(err, errNotFound) {
		err = nil
	}
	return parts, err
}

// attributes fetches a topic's attributes from one of its masters, because topic routes do not include them.
func (cl *Cluster) attributes(ctx context.Context, topic string, route *protocol.TopicRoute) (_ map[string]string, failed error) {
	if slices.ContainsFunc(route.BrokerDatas, cl.isLocalMaster) { // with ACL 1.0, the Proxy may have no credentials for a request
		if config, ok := cl.local.Topic(topic); ok {
			return config.Attributes, nil
		}
	}
	for _, b := range route.BrokerDatas {
		req := protocol.NewRequest(protocol.GetTopicConfig, &protocol.GetTopicConfigHeader{Topic: topic})
		config, err := queryMaster[protocol.TopicConfig](ctx, cl, b.BrokerName, b, req)
		if err == nil {
			return config.Attributes, nil
		}
		// for these permanent errors, continue without attributes
		if !rpc.Rejected(err, protocol.RequestCodeNotSupported, protocol.NoPermission) {
			failed = err
		}
	}
	return nil, failed
}

func (cl *Cluster) isLocalMaster(b protocol.BrokerData) bool {
	return cl.local != nil && cl.local.Name() == b.BrokerName && cl.local.IsMaster()
}

// Homes returns the names of the Brokers that have any of the topics.
func (cl *Cluster) Homes(ctx context.Context, topics []string) []string {
	brokers := map[string]bool{}
	for _, topic := range topics {
		parts, err := cl.Parts(ctx, topic)
		if err != nil {
			cl.cfg.Log.Warn().Err(err).Str("topic", topic).Msg("the Proxy failed to fetch the topic route, so it cannot forward a client's heartbeat to the Brokers of this topic")
		}
		for _, p := range parts {
			brokers[p.Broker] = true
		}
	}
	return slices.Sorted(maps.Keys(brokers))
}

// Group returns a consumer group's configuration from the first of brokers (default: all) that has it. It returns the
// default configuration only if all of them respond that the group does not exist.
func (cl *Cluster) Group(ctx context.Context, name string, brokers ...string) (*protocol.GroupConfig, error) {
	key := name + " " + strings.Join(brokers, " ")
	topics, named := groupTopics(ctx)
	if named && len(topics) == 0 {
		key = " " + key // the result may be that of a group which is not yet created
	}
	return cl.groups.get(ctx, key, func(ctx context.Context) (*protocol.GroupConfig, error) {
		known, failed := cl.Brokers(ctx)
		if failed != nil {
			return nil, failed
		}
		if len(brokers) == 0 {
			brokers = slices.Sorted(maps.Keys(known))
		}
		for _, broker := range brokers {
			req := protocol.NewRequest(protocol.GetSubscriptionGroupConfig, &protocol.GetGroupConfigHeader{Group: name})
			if named {
				req.SetField(attribute.GroupTopicsField, strings.Join(topics, ","))
			}
			group, err := queryMaster[protocol.GroupConfig](ctx, cl, broker, known[broker], req)
			if err == nil {
				return group, nil
			}
			if !rpc.Rejected(err, protocol.SubscriptionGroupNotExist) {
				failed = err
			}
		}
		if failed != nil {
			return nil, failed
		}
		return protocol.NewGroupConfig(name), nil
	})
}
