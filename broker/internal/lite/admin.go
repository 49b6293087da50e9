// SPDX-License-Identifier: Apache-2.0

// admin.go: GET_BROKER_LITE_INFO(200074), GET_PARENT_TOPIC_INFO(200075), GET_LITE_TOPIC_INFO(200076),
// GET_LITE_CLIENT_INFO(200077), GET_LITE_GROUP_INFO(200078), TRIGGER_LITE_DISPATCH(200079). Java: LiteManagerProcessor.
// Outcomes: Success; TopicNotExist; SubscriptionGroupNotExist; InvalidParameter for a topic or group without lite topics.
// Deviation: LEDGER lite-lag.

package lite

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/publish"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	defaultListed = 1000 // lite topics in one response
	maxListed     = 10_000
	routeTimeout  = time.Second
)

// BrokerInfo serves GET_BROKER_LITE_INFO.
func (s *Service) BrokerInfo(_ context.Context, c *remoting.Call, _ *protocol.RPC) (*protocol.Empty, error) {
	info := protocol.BrokerLiteInfo{
		StoreType: "default", MaxLightQueues: s.Config().MaxLightQueues, LightQueues: s.store.LightQueueCount(),
		Offsets: s.Offsets.Len(), Groups: s.BoundGroups(), ExpiryMinutes: map[string]int32{},
	}
	info.ConsumeQueues = len(s.store.Topics()) + info.LightQueues
	topics, _ := s.Topics.All()
	for name, cfg := range topics {
		if isParent(cfg) {
			info.ExpiryMinutes[name] = expiryMinutes(cfg)
		}
	}
	s.mu.Lock()
	info.Clients, info.Subscriptions, info.InFlight = s.clients, int(s.subscriptions), s.deliveries
	s.unlock()
	return nil, c.SetJSONBody(info)
}

// ParentInfo serves GET_PARENT_TOPIC_INFO.
func (s *Service) ParentInfo(_ context.Context, c *remoting.Call, h *protocol.ParentTopicInfoHeader) (*protocol.Empty, error) {
	cfg, err := s.checkParent(h.Topic)
	if err != nil {
		return nil, err
	}
	return nil, c.SetJSONBody(protocol.ParentTopicInfo{
		Topic: h.Topic, ExpiryMinutes: expiryMinutes(cfg), Groups: s.BoundGroups()[h.Topic],
		LightQueues: s.store.LightQueueCount(), LiteTopics: len(s.queuesOfParent(h.Topic)),
	})
}

// TopicInfo serves GET_LITE_TOPIC_INFO.
func (s *Service) TopicInfo(ctx context.Context, c *remoting.Call, h *protocol.LiteTopicInfoHeader) (*protocol.Empty, error) {
	if _, err := s.checkParent(h.ParentTopic); err != nil {
		return nil, err
	}
	queue := queueName(h.ParentTopic, h.LiteTopic)
	info := protocol.LiteTopicInfo{
		ParentTopic: h.ParentTopic, LiteTopic: h.LiteTopic, Subscribers: s.subscribers(h.ParentTopic, queue),
		ShardingToBroker: s.isHome(ctx, h.ParentTopic, h.LiteTopic),
	}
	if first, end, ok := s.store.QueueRange(queue, 0); ok {
		info.Offsets = protocol.TopicOffset{MinOffset: first, MaxOffset: end, LastUpdateTimestampMs: s.storeTime(queue, end-1, 0)}
	}
	return nil, c.SetJSONBody(info)
}

func (s *Service) subscribers(parent, queue string) []protocol.LiteSubscriber {
	found := []protocol.LiteSubscriber{}
	s.mu.Lock()
	defer s.unlock()
	for _, g := range s.parents[parent] {
		if g.wildcard && len(g.clients) > 0 {
			found = append(found, protocol.LiteSubscriber{ClientID: "*", Group: g.name})
		} else if t := g.topics[queue]; t != nil && !g.wildcard {
			for _, l := range t.links {
				found = append(found, protocol.LiteSubscriber{ClientID: l.client.id, Group: g.name})
			}
		}
	}
	slices.SortFunc(found, func(a, b protocol.LiteSubscriber) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ClientID, b.ClientID))
	})
	return found
}

// isHome reports whether Proxies send the messages of a lite topic to this Broker. As in Java, it is true without a route.
func (s *Service) isHome(ctx context.Context, parent, name string) bool {
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, routeTimeout)
	defer cancel()
	route, err := s.Route(ctx, parent)
	return err != nil || s.hashesHere(sendQueues(route.QueueDatas, route.OrderTopicConf), name)
}

// sendQueues returns the queues among which Proxies place lite topics: those of a valid orderConf, or else the registered ones.
func sendQueues(registered []protocol.QueueData, orderConf *string) []protocol.QueueData {
	if ordered, _ := publish.OrderedQueues(orderConf); ordered != nil {
		return ordered
	}
	return registered
}

// hashesHere reports whether a lite topic's hash selects this Broker among the queues of its parent topic.
func (s *Service) hashesHere(queues []protocol.QueueData, name string) bool {
	var total, before, own int32
	for _, q := range queues {
		if q.Perm&protocol.PermWrite == 0 {
			continue
		}
		if total += q.WriteQueueNums; q.BrokerName < s.BrokerName {
			before += q.WriteQueueNums
		} else if q.BrokerName == s.BrokerName {
			own = q.WriteQueueNums
		}
	}
	index := publish.QueueOfGroup(name, total)
	return total <= 0 || index >= before && index < before+own
}

// checkGroup returns the mode of a lite consumer group.
func (s *Service) checkGroup(name string) (mode, error) {
	cfg, ok := s.Groups.Get(name)
	if !ok {
		return mode{}, protocol.Errorf(protocol.SubscriptionGroupNotExist, "Group [%.255s] not exist.", name)
	}
	m := modeOf(cfg)
	if m.parent == "" {
		return m, protocol.Errorf(protocol.InvalidParameter, "Group [%s] is not a LITE group.", name)
	}
	return m, nil
}

// ClientInfo serves GET_LITE_CLIENT_INFO.
func (s *Service) ClientInfo(_ context.Context, c *remoting.Call, h *protocol.LiteClientInfoHeader) (*protocol.Empty, error) {
	if _, err := s.checkParent(h.ParentTopic); err != nil {
		return nil, err
	}
	if _, err := s.checkGroup(h.Group); err != nil {
		return nil, err
	}
	if _, err := s.checkBinding(h.Group, h.ParentTopic); err != nil {
		return nil, err
	}
	info := protocol.LiteClientInfo{ParentTopic: h.ParentTopic, Group: h.Group, ClientID: h.ClientID, Count: -1, LastAccessMs: -1}
	s.mu.Lock()
	if g := s.groups[h.Group]; g != nil && g.clients[h.ClientID] != nil {
		cl := g.clients[h.ClientID]
		info.Queues = slices.AppendSeq([]string{}, maps.Keys(cl.subscribed))
		if g.wildcard {
			info.Queues = []string{g.parent + "@" + g.name} // Java's notation
		}
		info.Count, info.LastAccessMs, info.LastConsumeMs = len(info.Queues), cl.seenMs, cl.deliveredMs
	}
	s.unlock()
	limit := int32(defaultListed)
	if h.MaxCount != nil {
		limit = *h.MaxCount
	}
	slices.Sort(info.Queues)
	info.Queues = firstOf(info.Queues, limit)
	return nil, c.SetJSONBody(info)
}

func firstOf[T any](list []T, n int32) []T { return list[:min(len(list), int(max(n, 0)), maxListed)] }

// GroupInfo serves GET_LITE_GROUP_INFO.
func (s *Service) GroupInfo(_ context.Context, c *remoting.Call, h *protocol.LiteGroupInfoHeader) (*protocol.Empty, error) {
	m, err := s.checkGroup(h.Group)
	if err != nil {
		return nil, err
	}
	c.SetStatus(protocol.Success, rpc.UnsetRemark)
	info := protocol.LiteGroupInfo{Group: h.Group, ParentTopic: m.parent, LiteTopic: h.LiteTopic, OldestMs: -1}
	if h.LiteTopic == "" {
		s.describeGroup(&info, m, h.TopK)
		return nil, c.SetJSONBody(info)
	}
	queue := queueName(m.parent, h.LiteTopic)
	s.mu.Lock()
	b, consumed := s.backlogOf(h.Group, m, queue)
	s.unlock()
	if _, exists := s.store.LightQueue(queue); !exists {
		info.Lag = -1
	} else if consumed {
		info.Lag, info.OldestMs = b.end-b.next, s.storeTime(queue, b.next, -1)
		info.Offsets = &protocol.ConsumeOffset{BrokerOffset: b.end, ConsumerOffset: b.next, LastTimestampMs: s.storeTime(queue, b.next-1, 0)}
	}
	return nil, c.SetJSONBody(info)
}

// describeGroup adds a group's total lag, and the topK lite topics with the most and with the oldest messages.
func (s *Service) describeGroup(info *protocol.LiteGroupInfo, m mode, topK int32) {
	type lagging struct {
		stored
		lag int64
	}
	var all []lagging
	found, _ := s.lagging(info.Group, m)
	for _, b := range found {
		info.Lag += b.end - b.next
		all = append(all, lagging{stored{b.queue, b.next, s.locate(b.queue, b.next).phyOffset}, b.end - b.next})
	}
	top := func() []protocol.LiteLag {
		list := []protocol.LiteLag{}
		for _, l := range firstOf(all, topK) {
			_, name, _ := Split(l.queue)
			list = append(list, protocol.LiteLag{LiteTopic: name, Lag: l.lag, OldestMs: s.storeTime(l.queue, l.offset, -1)})
		}
		return list
	}
	slices.SortFunc(all, func(a, b lagging) int { return cmp.Compare(a.phyOffset, b.phyOffset) })
	if info.TopByAge = top(); len(all) > 0 {
		info.OldestMs = s.storeTime(all[0].queue, all[0].offset, -1)
	}
	slices.SortStableFunc(all, func(a, b lagging) int { return cmp.Compare(b.lag, a.lag) })
	info.TopByCount = top()
}

// TriggerDispatch serves TRIGGER_LITE_DISPATCH: it checks the lite topics of a group for a backlog. Java needs this after
// it has lost a wake-up.
func (s *Service) TriggerDispatch(_ context.Context, c *remoting.Call, h *protocol.TriggerLiteDispatchHeader) (*protocol.Empty, error) {
	if _, err := s.checkGroup(h.Group); err != nil {
		return nil, err
	}
	s.mu.Lock()
	g := s.groups[h.Group]
	s.unlock()
	if g != nil {
		s.scan(g)
	}
	c.SetStatus(protocol.Success, rpc.UnsetRemark)
	return nil, nil
}
