// SPDX-License-Identifier: Apache-2.0

// ordering.go: the command releaseBroker, and the warning before a change that may reorder messages. Only rocketd has them.
// Codes: 106, 9472, 9473.

package mqadmin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func releaseBrokerCommand() *command {
	return &command{
		name: "releaseBroker", class: "ReleaseBrokerSubCommand", run: releaseBroker, strict: true,
		text:    "Stop ordered messages from waiting for a replica group that is gone for good.",
		options: []option{{short: "b", long: "brokerName", arg: true, required: true, text: "The name of the replica group"}},
	}
}

// releasedBroker is the result of releaseBroker.
type releasedBroker struct {
	BrokerName string   `json:"brokerName"`
	Topics     []string `json:"topics"`
}

func releaseBroker(s *session, o parsedOptions) error {
	name := o.text("b")
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	if addr := info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]; addr != "" {
		if _, err := s.Send(addr, adminclient.Request(protocol.GetBrokerConfig, protocol.Empty{})); err == nil {
			return fmt.Errorf("%s is running at %s, so nothing was released; empty it with drainBroker instead", name, addr)
		}
	}
	topics, failures := s.releaseOnOthers(info, name)
	if len(topics) == 0 && failures == nil {
		return fmt.Errorf("no topic waits for a replica group named %q; nothing was released", name)
	}
	if failures != nil {
		return fmt.Errorf("%s is not released everywhere; repeat the command: %w", name, failures)
	}
	s.printf("Ordered groups and message groups no longer wait for %s in %s.\n", name, strings.Join(topics, ", "))
	return s.report(releasedBroker{name, topics})
}

// releaseOnOthers sends RELEASE_BROKER to all other masters, and returns the topics that named the Broker.
func (s *session) releaseOnOthers(info *protocol.ClusterInfo, name string) (topics []string, failures error) {
	for _, other := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		addr := info.BrokerAddrTable[other].BrokerAddrs[adminclient.MasterID]
		if other == name {
			continue
		}
		if addr == "" {
			failures = errors.Join(failures, fmt.Errorf("%s has no master", other))
			continue
		}
		req := adminclient.Request(protocol.ReleaseBroker, protocol.ReleaseBrokerHeader{Broker: name})
		got, err := adminclient.Decode[protocol.ReleasedTopics](s.CallBroker(addr, req))
		if err == nil {
			topics = append(topics, got.Topics...)
		} else if adminclient.CodeOf(err) != protocol.RequestCodeNotSupported { // nothing waits on such a Broker
			failures = errors.Join(failures, fmt.Errorf("%s: %s", other, adminclient.ReasonOf(err)))
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics), failures
}

// orderRisks returns, by topic, the ordered groups whose messages a change may reorder. topic is empty for all topics of the masters.
// A Broker that cannot tell, such as Apache RocketMQ, adds none.
func (s *session) orderRisks(topic string, brokers []protocol.BrokerData) map[string][]string {
	groups := map[string][]string{}
	for _, b := range brokers {
		master := b.BrokerAddrs[adminclient.MasterID]
		if master == "" {
			continue
		}
		req := adminclient.Request(protocol.GetOrderRisks, protocol.OrderRisksHeader{Topic: topic})
		got, err := adminclient.Decode[protocol.OrderRisks](s.CallBroker(master, req))
		if err != nil {
			continue
		}
		for _, risk := range got.Risks {
			groups[risk.Topic] = append(groups[risk.Topic], risk.Groups...)
		}
	}
	return groups
}

func (s *session) warnOfReordering(groups map[string][]string) {
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		slices.Sort(groups[name])
		s.warn(fmt.Errorf("warning: this change moves keys of %s to other queues, and its producers choose their queues themselves, so %s may consume "+
			"messages out of order. To keep the order, stop the producers, wait until consumerProgress shows no lag, make the change, and start the producers again",
			name, strings.Join(slices.Compact(groups[name]), ", ")))
	}
}

// routeOrEmpty returns an empty route for a new topic, and if there is no NameServer.
func (s *session) routeOrEmpty(topic string) *protocol.TopicRoute {
	query := rpc.AsTool(adminclient.Request(protocol.GetRouteInfoByTopic, protocol.RouteHeader{Topic: topic}))
	route, err := adminclient.Decode[protocol.TopicRoute](s.CallNameServer(query))
	if err != nil {
		return &protocol.TopicRoute{}
	}
	return route
}

// warnIfQueuesMove precedes an update of a topic, given as its new configuration by Broker address.
func (s *session) warnIfQueuesMove(topic string, configs map[string]*protocol.TopicConfig) {
	writable := func(perm, queues int32) int32 {
		if !isWritable(perm, queues) {
			return 0
		}
		return queues
	}
	route, before := s.routeOrEmpty(topic), map[string]int32{}
	for _, q := range route.QueueDatas {
		before[q.BrokerName] = writable(q.Perm, q.WriteQueueNums)
	}
	for addr, cfg := range configs {
		if before[masterOf(route, addr)] != writable(cfg.Perm, cfg.WriteQueueNums) {
			s.warnOfReordering(s.orderRisks(topic, route.BrokerDatas))
			return
		}
	}
}

// warnIfPermMovesKeys precedes a change of a topic's permission on some masters.
func (s *session) warnIfPermMovesKeys(topic string, route *protocol.TopicRoute, perm int32, masters ...string) {
	if len(route.QueueDatas) > 1 && slices.ContainsFunc(route.QueueDatas, func(q protocol.QueueData) bool {
		return isWritable(q.Perm, q.WriteQueueNums) != isWritable(perm, q.WriteQueueNums) &&
			slices.ContainsFunc(masters, func(addr string) bool { return masterOf(route, addr) == q.BrokerName })
	}) {
		s.warnOfReordering(s.orderRisks(topic, route.BrokerDatas))
	}
}

// warnIfBrokerMovesKeys precedes a change that removes or adds all write queues of a Broker. That also moves the keys of its topics
// between the other masters.
func (s *session) warnIfBrokerMovesKeys(broker string) {
	info, err := s.Clusters()
	if err != nil {
		return
	}
	risks := s.orderRisks("", slices.Collect(maps.Values(inCluster(info, clusterOf(info, broker)).BrokerAddrTable)))
	maps.DeleteFunc(risks, func(topic string, _ []string) bool {
		holders := s.routeOrEmpty(topic).BrokerDatas // with a single Broker, the keys have nowhere to move
		return len(holders) < 2 || !slices.ContainsFunc(holders, func(b protocol.BrokerData) bool { return b.BrokerName == broker })
	})
	s.warnOfReordering(risks)
}

// inCluster returns the replica groups of one cluster.
func inCluster(info *protocol.ClusterInfo, cluster string) *protocol.ClusterInfo {
	groups := maps.Clone(info.BrokerAddrTable)
	maps.DeleteFunc(groups, func(_ string, b protocol.BrokerData) bool { return b.Cluster != cluster })
	return &protocol.ClusterInfo{BrokerAddrTable: groups}
}
