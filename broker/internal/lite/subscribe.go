// SPDX-License-Identifier: Apache-2.0

// LITE_SUBSCRIPTION_CTL(200071) changes the lite topics of clients; NOTIFY_UNSUBSCRIBE_LITE(200073) notifies a client that
// has lost an exclusive one. Java: LiteSubscriptionCtlProcessor, LiteSubscriptionRegistryImpl.
// Outcomes: Success; IllegalOperation for an empty body, a group that may not consume, or PARTIAL_ADD in a wildcard group;
// LiteSubscriptionQuotaExceeded; TopicNotExist; InvalidParameter; NoPermission for another user's client id.
// A rejected entry changes nothing; the entries before it have taken effect.
// Deviations: LEDGER lite-subscriptions, lite-exclusive, lite-permissions.

package lite

import (
	"context"
	"math"
	"slices"
	"strings"

	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
)

const (
	maxIDBytes = 1024 // of a client id or an attempt id
	maxClients = 100_000
	// queuesPerLock is how many lite topics a scan handles before it lets sends and pops take the lock.
	queuesPerLock = 256
)

// Subscribe serves LITE_SUBSCRIPTION_CTL.
func (s *Service) Subscribe(ctx context.Context, c *remoting.Call, _ *protocol.RPC) (*protocol.Empty, error) {
	if len(c.Request().Body) == 0 {
		return nil, protocol.Errorf(protocol.IllegalOperation, "Request body is null.")
	}
	var body protocol.LiteSubscriptionBody
	if err := rpc.DecodeBody(c.Request(), &body); err != nil {
		return nil, err
	}
	if len(body.Subscriptions) == 0 {
		return nil, protocol.Errorf(protocol.IllegalOperation, "LiteSubscriptionCtlRequestBody is empty.")
	}
	for i := range body.Subscriptions {
		var err error
		switch sub := &body.Subscriptions[i]; {
		case strings.TrimSpace(sub.ClientID) == "" || len(sub.ClientID) > maxIDBytes:
			err = protocol.Errorf(protocol.InvalidParameter, "clientId must have 1 to %d bytes", maxIDBytes)
		case sub.Action == protocol.LitePartialAdd || sub.Action == protocol.LiteCompleteAdd:
			err = s.add(ctx, c, sub)
		case sub.Action == protocol.LitePartialRemove || sub.Action == protocol.LiteCompleteRemove:
			err = s.remove(c, sub)
		default:
			err = protocol.Errorf(protocol.InvalidParameter, "unknown lite subscription action %.64q", sub.Action)
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (s *Service) checkParent(name string) (*protocol.TopicConfig, error) {
	cfg, ok := s.Topics.Get(name)
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "Topic [%.255s] not exist.", name)
	}
	if !isParent(cfg) {
		return nil, failure.MessageType.Errorf(protocol.InvalidParameter, "the topic %s has no lite topics: it needs the attribute message.type=LITE", name)
	}
	return cfg, nil
}

// checkBinding checks that a group consumes the lite topics of parent, and returns its mode.
func (s *Service) checkBinding(group, parent string) (m mode, err error) {
	if _, err := s.checkParent(parent); err != nil {
		return m, err
	}
	if m, _ = s.groupMode(group); m.parent != parent {
		return m, protocol.Errorf(protocol.InvalidParameter, "the consumer group %.255s needs the attribute lite.bind.topic=%s", group, parent)
	}
	return m, nil
}

// findClient returns a client of a group, or nil. g may be nil.
func findClient(c *remoting.Call, g *group, id string) (*client, error) {
	if g == nil {
		return nil, nil
	}
	cl := g.clients[id]
	if cl != nil && cl.user != "" && c.User() != "" && cl.user != c.User() {
		return nil, protocol.Errorf(protocol.NoPermission, "the lite client id %s belongs to another user", id)
	}
	return cl, nil
}

// queuesOf returns the light queues of the lite topics in a request, without duplicates.
func queuesOf(sub *protocol.LiteSubscription) ([]string, error) {
	queues := make([]string, len(sub.LiteTopics))
	for i, name := range sub.LiteTopics {
		queues[i] = queueName(sub.Topic, name)
		if name == "" {
			return nil, protocol.Errorf(protocol.InvalidParameter, "the name of a lite topic is empty")
		}
		if err := store.CheckLightQueueName(queues[i]); err != nil {
			return nil, protocol.Errorf(protocol.InvalidParameter, "invalid lite topic %.64q: %v", name, err)
		}
	}
	slices.Sort(queues)
	return slices.Compact(queues), nil
}

// addition is a validated PARTIAL_ADD or COMPLETE_ADD.
type addition struct {
	*protocol.LiteSubscription
	mode
	queues          []string // sorted
	resetOnTakeover bool
	seeks           []seek // for each queue, if the request has an offset option
	// route has the parent topic's queues on all Brokers. It is set only for an exclusive group with several Brokers.
	route []protocol.QueueData
}

func (s *Service) add(ctx context.Context, c *remoting.Call, sub *protocol.LiteSubscription) (err error) {
	if err := s.checkEnabled(); err != nil {
		return err
	}
	if err := s.CheckServing(); err != nil {
		return err
	}
	cfg, ok := s.Groups.Get(sub.Group)
	if !ok || !cfg.ConsumeEnable {
		return protocol.Errorf(protocol.IllegalOperation, "the consumer group %.255s does not exist or is not allowed to consume", sub.Group)
	}
	a := &addition{LiteSubscription: sub, resetOnTakeover: cfg.Attributes["lite.sub.reset.offset.exclusive"] == "true"}
	if a.mode, err = s.checkBinding(sub.Group, sub.Topic); err != nil {
		return err
	}
	partial := sub.Action == protocol.LitePartialAdd
	if a.wildcard && partial {
		return protocol.Errorf(protocol.IllegalOperation, "the consumer group %s has lite.sub.wildcard, so it cannot subscribe to single lite topics", sub.Group)
	}
	if !a.wildcard {
		if a.queues, err = queuesOf(sub); err != nil {
			return err
		}
	}
	if partial && sub.OffsetOption != nil {
		if a.seeks, err = s.seeksFor(*sub.OffsetOption, a.queues); err != nil {
			return err
		}
	}
	if a.exclusive && len(a.queues) > 0 {
		a.route = s.sharedRoute(ctx, sub.Topic)
	}
	unscanned, err := s.apply(c, a)
	if unscanned != nil {
		s.scan(unscanned)
	}
	return err
}

// sharedRoute returns the queues of a parent topic on all Brokers, or nil if no other Broker is known to have any.
func (s *Service) sharedRoute(ctx context.Context, parent string) []protocol.QueueData {
	remote, _ := s.RemoteQueues(ctx, parent)
	own, ok := s.Topics.Get(parent)
	if !ok || len(remote) == 0 {
		return nil
	}
	all := append(slices.Clip(remote), protocol.QueueData{BrokerName: s.BrokerName, Perm: own.Perm, WriteQueueNums: own.WriteQueueNums})
	return sendQueues(all, s.OrderConf(ctx, parent))
}

// decidesOwner reports whether this Broker has messages of an exclusive lite topic, or will get them. Other Brokers must
// not notify a loss: they may have seen two subscriptions in the opposite order, and both clients would give it up.
func (s *Service) decidesOwner(a *addition, queue string) bool {
	if _, exists := s.store.LightQueue(queue); exists || a.route == nil {
		return true
	}
	_, name, _ := Split(queue)
	return s.hashesHere(a.route, name)
}

// apply adds subscriptions. It returns the group if that is a wildcard group that has just got its first client.
func (s *Service) apply(c *remoting.Call, a *addition) (unscanned *group, err error) {
	s.mu.Lock()
	defer s.unlock()
	g := s.findGroup(a.Group, a.mode)
	cl, err := findClient(c, g, a.ClientID)
	if err == nil {
		err = s.checkQuota(a, cl)
	}
	if err != nil {
		return nil, err
	}
	if g == nil {
		g = s.addGroup(strings.Clone(a.Group), a.mode)
	}
	if cl == nil {
		if cl = s.addClient(g, strings.Clone(a.ClientID), c.User()); g.wildcard && len(g.clients) == 1 {
			unscanned = g
		}
	}
	cl.peer, cl.seenMs = c.Peer(), s.nowMs()
	if a.Action == protocol.LiteCompleteAdd {
		s.replace(g, cl, a)
		return unscanned, nil
	}
	for i, queue := range a.queues {
		t := g.topic(queue)
		s.subscribe(cl, t)
		s.forgetLoss(cl, queue)
		if g.exclusive && s.evictOthers(a, t, cl) && a.resetOnTakeover {
			s.move(g.name, queue, seekFirst)
		}
		if a.seeks != nil && cl.subscribed[queue].recordOption(*a.OffsetOption, c.PeerID(), cl.seenMs) {
			s.move(g.name, queue, a.seeks[i])
		}
		s.refresh(t)
	}
	return nil, nil
}

// checkQuota rejects an addition that would exceed a limit. One that adds nothing passes even if the limit was lowered.
func (s *Service) checkQuota(a *addition, cl *client) error {
	more := int64(len(a.queues))
	switch {
	case cl == nil && s.clients >= maxClients:
		return protocol.Errorf(protocol.LiteSubscriptionQuotaExceeded, "the Broker %s already has %d lite clients", s.BrokerName, maxClients)
	case cl == nil && a.wildcard:
		more = 1
	case cl == nil:
	case a.Action == protocol.LiteCompleteAdd:
		more -= int64(len(cl.subscribed) + len(cl.lost))
		for queue := range cl.lost {
			if _, named := slices.BinarySearch(a.queues, queue); !named {
				more++
			}
		}
	default:
		for _, queue := range a.queues {
			if cl.subscribed[queue] != nil {
				more--
			}
		}
	}
	if limit := s.Config().MaxSubscriptions; more > 0 && s.subscriptions+more > limit {
		return protocol.Errorf(protocol.LiteSubscriptionQuotaExceeded, "lite subscription quota exceeded: the Broker %s has maxLiteSubscriptionCount=%d", s.BrokerName, limit)
	}
	return nil
}

// replace makes the queues of a request a client's set, except for exclusive lite topics that it has lost or that another
// client owns. The caller holds s.mu.
func (s *Service) replace(g *group, cl *client, a *addition) {
	queues := a.queues
	for queue, l := range cl.subscribed {
		if _, named := slices.BinarySearch(queues, queue); !named {
			s.unsubscribe(l)
		}
	}
	for queue := range cl.lost {
		if _, named := slices.BinarySearch(queues, queue); !named {
			s.forgetLoss(cl, queue)
		}
	}
	for _, queue := range queues {
		t := g.topic(queue)
		if cl.lost[queue] || g.exclusive && len(t.links) > 0 && cl.subscribed[queue] == nil {
			s.notifyLoss(a, cl, t)
		} else {
			s.subscribe(cl, t)
		}
		s.refresh(t)
	}
}

// scan refreshes all lite topics of a group's parent topic.
func (s *Service) scan(g *group) {
	for queues := range slices.Chunk(s.queuesOfParent(g.parent), queuesPerLock) {
		s.mu.Lock()
		for _, queue := range queues {
			s.refreshQueue(g, queue)
		}
		s.unlock()
	}
}

func (s *Service) remove(c *remoting.Call, sub *protocol.LiteSubscription) error {
	cfg, ok := s.Groups.Get(sub.Group)
	reset := ok && cfg.Attributes["lite.sub.reset.offset.unsubscribe"] == "true"
	s.mu.Lock()
	defer s.unlock()
	g := s.groups[sub.Group]
	cl, err := findClient(c, g, sub.ClientID)
	if cl == nil {
		return err
	}
	if sub.Action == protocol.LiteCompleteRemove {
		s.removeClient(g, cl)
		return nil
	}
	for _, name := range sub.LiteTopics {
		queue := queueName(sub.Topic, name)
		s.forgetLoss(cl, queue)
		if l := cl.subscribed[queue]; l != nil {
			if s.unsubscribe(l); reset {
				s.move(g.name, queue, seekFirst)
			}
		}
	}
	return nil
}

// removeSilentClients removes the clients whose last request was before sinceMs, and groups without any state.
func (s *Service) removeSilentClients(sinceMs int64) {
	s.mu.Lock()
	defer s.unlock()
	for _, g := range s.groups {
		for _, cl := range g.clients {
			if cl.seenMs < sinceMs {
				s.Log.Info().Str("group", g.name).Str("client", cl.id).Msg("removed the lite subscriptions of a client that has sent no request within liteSubscriptionCheckTimeoutMills")
				s.removeClient(g, cl)
			}
		}
		if len(g.clients) == 0 && len(g.topics) == 0 {
			s.dropGroup(g)
		}
	}
}

// The caller of the following functions holds s.mu.

func (s *Service) addClient(g *group, id, user string) *client {
	cl := &client{id: id, user: strings.Clone(user), inbox: g.shared, subscribed: map[string]*link{}, lost: map[string]bool{}, attempts: map[string][]*topic{}}
	if g.wildcard {
		s.subscriptions++
	} else {
		cl.inbox = newInbox(g.name, id)
	}
	g.clients[id] = cl
	s.clients++
	// Pops that came before the subscription are not yet waiting for the inbox.
	s.afterUnlock = append(s.afterUnlock, func() { s.Parked.Recheck(inboxKey(g.name, id), math.MaxInt64) })
	return cl
}

// removeClient leaves the client's deliveries blocked, because it may still be processing them.
func (s *Service) removeClient(g *group, cl *client) {
	for _, l := range cl.subscribed {
		s.unsubscribe(l)
	}
	s.lost -= int64(len(cl.lost))
	delete(g.clients, cl.id)
	s.clients--
	if g.wildcard {
		if s.subscriptions--; len(g.clients) == 0 {
			for _, t := range g.topics {
				s.refresh(t)
			}
		}
	}
}

func (s *Service) subscribe(cl *client, t *topic) {
	if cl.subscribed[t.queue] == nil {
		cl.subscribed[t.queue] = t.link(cl.inbox, cl)
		s.lags.add(t.group.name, t.queue)
		s.subscriptions++
	}
}

func (s *Service) unsubscribe(l *link) {
	l.unlink()
	delete(l.client.subscribed, l.topic.queue)
	s.subscriptions--
	s.refresh(l.topic)
}

// evictOthers leaves owner as the only subscriber of a lite topic, and reports whether there were others.
func (s *Service) evictOthers(a *addition, t *topic, owner *client) bool {
	others := slices.DeleteFunc(slices.Clone(t.links), func(l *link) bool { return l.client == owner })
	for _, l := range others {
		s.unsubscribe(l)
		s.notifyLoss(a, l.client, t)
	}
	return len(others) > 0
}

// notifyLoss notifies a client that it has lost an exclusive lite topic. The loss is remembered until the client stops
// naming the lite topic, because the notification may not arrive.
func (s *Service) notifyLoss(a *addition, cl *client, t *topic) {
	if !cl.lost[t.queue] && !s.decidesOwner(a, t.queue) {
		return
	}
	if !cl.lost[t.queue] && s.lost < s.Config().MaxSubscriptions {
		cl.lost[t.queue] = true
		s.lost++
	}
	peer := cl.peer
	if peer == nil {
		return
	}
	_, name, _ := Split(t.queue)
	h := &protocol.NotifyUnsubscribeLiteHeader{LiteTopic: name, ConsumerGroup: t.group.name, ClientID: cl.id}
	s.afterUnlock = append(s.afterUnlock, func() {
		if err := peer.Oneway(protocol.NewRequest(protocol.NotifyUnsubscribeLite, h)); err != nil {
			s.Log.Debug().Err(err).Str("client", h.ClientID).Msg("failed to notify a client that it has lost an exclusive lite topic")
		}
	})
}

func (s *Service) forgetLoss(cl *client, queue string) {
	if cl.lost[queue] {
		delete(cl.lost, queue)
		s.lost--
	}
}
