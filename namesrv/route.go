// SPDX-License-Identifier: Apache-2.0

// route.go: GET_ROUTEINFO_BY_TOPIC(105), GET_BROKER_CLUSTER_INFO(106). Sent by every client, Broker and admin tool.
// Java: ClientRequestProcessor, RouteInfoManager.pickupTopicRouteData. Outcomes of 105: Success, TopicNotExist, and
// SystemError after a restart (warmup.go). Clients older than V4_9_4 can parse numeric map keys only without quotes;
// newer ones get standard JSON.
// Deviations: 106 always quotes its keys, which every client can parse; queues and Brokers are sorted by name.

package namesrv

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	routeActions = protocol.Pub | protocol.Sub | protocol.Get // any of them permits a route query

	versionStandardJSON = 401 // client version 4.9.4, the first that parses standard JSON
	suggestTopic        = "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."
)

func (s *Server) route(ctx context.Context, c *remoting.Call, h *protocol.RouteHeader) (*protocol.Empty, error) {
	cfg := s.config()
	if cfg.NeedWaitForService && s.clock.Since(s.started) < time.Duration(cfg.WaitSecondsForService)*time.Second {
		return nil, protocol.Errorf(protocol.SystemError, "name server not ready")
	}
	if c.Inline() && s.checkWarm() != nil && s.clock.Since(s.started) < maxHold {
		c.Note = holdQuery{}
		return nil, remoting.OffReader
	}
	if _, hold := c.Note.(holdQuery); hold {
		s.awaitWarm(ctx)
	}
	if err := s.checkWarm(); err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "name server not ready: %v", err)
	}
	h.Topic = s.registry.storedTopic(c.Request(), h.Topic)
	route, ok := s.registry.route(h.Topic, requesterOf(c), cfg.SupportActingMaster)
	if names, scaleOut := c.Request().Field(diagnostics.ScaleOutField); scaleOut {
		s.registry.addScaleOutGroups(route, h.Topic, names, requesterOf(c))
		ok = len(route.BrokerDatas) > 0
	}
	if !ok && !rpc.FromTool(c.Request()) {
		// Record the unknown topic for mqadmin doctor. Skip system, retry and dead-letter topics, which clients
		// routinely poll for, and invalid names, which any client could otherwise inject into alerts.
		if !message.IsSystemTopic(h.Topic) && !message.IsRetryTopic(h.Topic) && !message.IsDLQTopic(h.Topic) && message.ValidTopic(h.Topic) == nil {
			s.noRoute.Add(s.clock.Now(), h.Topic, "", diagnostics.CauseNoTopic, "")
		} else if message.IsRetryTopic(h.Topic) && message.ValidTopic(h.Topic) == nil {
			s.noRetryRoute.Add(s.clock.Now(), h.Topic, "", diagnostics.CauseNoTopic, "")
		}
	}
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "No topic route info in name server for the topic: %s%s", h.Topic, suggestTopic)
	}
	if cfg.OrderMessageEnable {
		if order, ok := s.kv.get(protocol.NamespaceOrderTopic, h.Topic); ok {
			route.OrderTopicConf = &order
		}
	}
	if zone := zoneOf(c.Request()); zone != "" {
		stayInZone(route, zone)
	}
	standard := c.Request().Version >= versionStandardJSON || (h.AcceptStandardJSONOnly != nil && *h.AcceptStandardJSONOnly)
	body, err := route.Encode(standard)
	if err != nil {
		return nil, err
	}
	c.SetBody(body)
	return nil, nil
}

// route returns a topic's route for a client. The caller may modify its lists and maps.
func (r *registry) route(topic string, client requester, actingMaster bool) (*protocol.TopicRoute, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	byBroker := r.topics[topic]
	route := &protocol.TopicRoute{FilterServerTable: map[string][]string{}, Mappings: maps.Clone(r.mappings[topic])}
	for _, name := range slices.Sorted(maps.Keys(byBroker)) {
		queues := r.visibleQueues(byBroker[name])
		route.QueueDatas = append(route.QueueDatas, queues)
		g := r.brokers[name]
		if g == nil {
			continue
		}
		data := r.brokerData(name, client)
		for id, m := range g.members {
			if servers := r.filters[endpoint{data.Cluster, m.addr}]; len(servers) > 0 {
				route.FilterServerTable[data.BrokerAddrs[id]] = servers
			}
		}
		// routes of the member sync topics must show the real broker ids
		if actingMaster && !strings.HasPrefix(topic, message.SyncMemberTopicPrefix) {
			actAsMaster(&data, queues)
		}
		route.BrokerDatas = append(route.BrokerDatas, data)
	}
	return route, len(route.BrokerDatas) > 0
}

// actAsMaster lists the lowest slave of a replica group without a master under the master's id, so that consumers can
// continue. It applies only to read-only topics: producers must not mistake the slave for a master.
func actAsMaster(data *protocol.BrokerData, q protocol.QueueData) {
	if !data.EnableActingMaster || len(data.BrokerAddrs) == 0 || q.Perm&protocol.PermWrite != 0 {
		return
	}
	if _, ok := data.BrokerAddrs[masterID]; ok {
		return
	}
	lowest := slices.Min(slices.Collect(maps.Keys(data.BrokerAddrs)))
	data.BrokerAddrs[masterID] = data.BrokerAddrs[lowest]
	delete(data.BrokerAddrs, lowest)
}

func (s *Server) clusterInfo(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	info := s.registry.clusterInfo(requesterOf(c))
	if _, wanted := c.Request().Field(diagnostics.Field); !wanted {
		return nil, c.SetJSONBody(info)
	}
	now := s.clock.Now()
	return nil, c.SetJSONBody(diagnostics.ClusterInfo{ClusterInfo: *info, Report: &diagnostics.NameServerReport{
		UptimeMs: now.Sub(s.started).Milliseconds(), Members: s.registry.known.list(now.UnixMilli()), NoRoute: s.noRoute.Report(now), NoRetryRoute: s.noRetryRoute.Report(now),
		Rejections: s.rejections.ReportTo(c.User()),
	}})
}
