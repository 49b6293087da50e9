// SPDX-License-Identifier: Apache-2.0

// heartbeat.go: HEART_BEAT(34), and the auto-creation of consumer groups and retry topics. Java: ClientManageProcessor.
// Deviation: an ordered retry topic stays ordered; in Java the last heartbeat decides.

package clients

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/clientrelay"
	"rocketd/internal/filter"
	"rocketd/internal/model/attribute"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// A heartbeat that exceeds these limits is rejected.
const (
	maxHeartbeatGroups        = 10_000
	maxHeartbeatSubscriptions = 100_000
	// maxIDBytes limits a client ID, which can list all NameServers, and the name of a producer group.
	maxIDBytes = 4096
)

// Heartbeat registers a connection's producers and consumers.
func (m *Manager) Heartbeat(_ context.Context, c *remoting.Call, _ *protocol.RPC) (*protocol.Empty, error) {
	heartbeat, err := m.ReadHeartbeat(c)
	if err != nil {
		return nil, err
	}
	consumers := m.admittedConsumers(heartbeat.ConsumerDataSet)
	if c.Inline() && (!m.groupsAndRetryTopicsExist(consumers) || !m.isSubscribed(c.Peer(), consumers)) {
		return nil, remoting.OffReader // creating groups and reading consume queues can block on the disk
	}
	if err := m.createForConsumers(consumers); err != nil {
		return nil, err
	}
	m.recordUnknownGroups(c, consumers)
	resend := m.joinConsumers(m.clientOf(c, heartbeat.ClientID), heartbeat, consumers)
	if !c.Inline() {
		m.OnSubscribe(c.PeerID(), consumers)
	}
	for _, data := range heartbeat.ProducerDataSet {
		m.Producers.Register(data.GroupName, m.clientOf(c, heartbeat.ClientID))
	}
	c.SetField(protocol.ExtHeartbeatV2, "true")
	c.SetField(protocol.ExtSubscriptionChange, strconv.FormatBool(resend))
	return nil, m.recordFilters(c, consumers)
}

// recordFilters waits until the next master will know the filters of these consumers.
func (m *Manager) recordFilters(c *remoting.Call, consumers []protocol.ConsumerData) error {
	peer := c.PeerID()
	var groups []string
	for i := range consumers {
		if name := consumers[i].GroupName; m.Subscriptions.Unrecorded(peer, name) {
			groups = append(groups, name)
		}
	}
	if groups == nil {
		return nil
	}
	if c.Inline() {
		return remoting.Detach(func() (any, error) { return nil, m.Subscriptions.Record(peer, groups...) })
	}
	return m.Subscriptions.Record(peer, groups...)
}

// recordUnknownGroups records the consumers that cannot join their group. They are assigned no queue, so they send no
// pull that could be rejected. Clients also send heartbeats to Brokers that have none of a group's topics.
func (m *Manager) recordUnknownGroups(c *remoting.Call, consumers []protocol.ConsumerData) {
	if m.Settings().AutoCreateGroups {
		return
	}
	for _, data := range consumers {
		if _, known := m.Groups.Get(data.GroupName); known {
			continue
		}
		for i := range data.SubscriptionDataSet {
			topic := data.SubscriptionDataSet[i].Topic
			if _, exists := m.Topics.Get(topic); exists {
				m.Recorder.Record(diagnostics.Event{
					Kind: diagnostics.RejectedRead, Request: diagnostics.HeartbeatRequest, Cause: diagnostics.CauseNoGroup, Topic: topic, Group: data.GroupName,
					Client: c.Origin(), User: c.User(), Admitted: true, Reason: "a consumer is running, but its group does not exist, and autoCreateSubscriptionGroup=false",
				})
			}
		}
	}
}

// ReadHeartbeat parses the heartbeat in a request. The result is cached for identical heartbeats and must not be
// modified.
func (m *Manager) ReadHeartbeat(c *remoting.Call) (*protocol.Heartbeat, error) {
	if c.Peer() == nil {
		return nil, protocol.Errorf(protocol.SystemError, "a heartbeat must be sent over a client connection")
	}
	body := c.Request().Body
	if heartbeat, ok := m.heartbeats.Again(c.Peer(), body); ok {
		return heartbeat, nil
	}
	heartbeat := new(protocol.Heartbeat)
	if err := m.ParseBody(c, heartbeat); err != nil {
		return nil, err
	}
	if err := checkHeartbeat(heartbeat); err != nil {
		return nil, err
	}
	dropUnnamed(heartbeat)
	m.heartbeats.Keep(c.Peer(), body, heartbeat)
	return heartbeat, nil
}

func checkHeartbeat(heartbeat *protocol.Heartbeat) error {
	subscriptions, longestGroup, longestID := 0, 0, len(heartbeat.ClientID)
	for _, data := range heartbeat.ConsumerDataSet {
		subscriptions += len(data.SubscriptionDataSet)
		longestGroup = max(longestGroup, len(data.GroupName))
	}
	for _, data := range heartbeat.ProducerDataSet {
		longestID = max(longestID, len(data.GroupName))
	}
	const tooLong = "the heartbeat has a name of %d bytes, at most %d are allowed"
	switch groups := len(heartbeat.ConsumerDataSet) + len(heartbeat.ProducerDataSet); {
	case groups > maxHeartbeatGroups || subscriptions > maxHeartbeatSubscriptions:
		return protocol.Errorf(protocol.InvalidParameter, "a heartbeat with %d groups and %d subscriptions is too large", groups, subscriptions)
	case heartbeat.ClientID == "":
		return protocol.Errorf(protocol.SystemError, "the heartbeat has no clientID")
	case longestID > maxIDBytes:
		return protocol.Errorf(protocol.InvalidParameter, tooLong, longestID, maxIDBytes)
	case longestGroup > MaxNameBytes:
		return protocol.Errorf(protocol.InvalidParameter, tooLong, longestGroup, MaxNameBytes)
	}
	return nil
}

// dropUnnamed removes the groups without a name, and the subscriptions to topics that cannot exist. A rejection would
// stop all other consumers of the client, which share its heartbeat.
func dropUnnamed(heartbeat *protocol.Heartbeat) {
	heartbeat.ProducerDataSet = slices.DeleteFunc(heartbeat.ProducerDataSet, func(data protocol.ProducerData) bool { return data.GroupName == "" })
	heartbeat.ConsumerDataSet = slices.DeleteFunc(heartbeat.ConsumerDataSet, func(data protocol.ConsumerData) bool { return data.GroupName == "" })
	for i := range heartbeat.ConsumerDataSet {
		data := &heartbeat.ConsumerDataSet[i]
		data.SubscriptionDataSet = slices.DeleteFunc(data.SubscriptionDataSet, func(sub protocol.SubscriptionData) bool {
			return sub.Topic == "" || len(sub.Topic) > MaxNameBytes
		})
	}
}

func (m *Manager) clientOf(c *remoting.Call, clientID string) Client {
	relayed, proxied := clientrelay.PathOf(c.Request())
	ns, _ := c.Request().Field("ns")
	return Client{
		Peer: c.Peer(), ClientID: clientID, LastSeenMs: m.nowMs(), User: c.User(), Origin: c.Origin(), Exempt: c.Exempt(),
		Language: c.Request().Language, Version: c.Request().Version, Relayed: relayed, Proxied: proxied, Namespace: strings.Clone(ns),
	}
}

// admittedConsumers returns the consumers of a heartbeat, without pull consumers if rejectPullConsumerEnable is set.
func (m *Manager) admittedConsumers(consumers []protocol.ConsumerData) []protocol.ConsumerData {
	if !m.Settings().RejectPullConsumers {
		return consumers
	}
	return slices.DeleteFunc(slices.Clone(consumers), func(data protocol.ConsumerData) bool { return data.ConsumeType == protocol.ConsumeActively })
}

// isSubscribed reports whether a connection is already a member of these groups, with all their subscriptions.
func (m *Manager) isSubscribed(peer remoting.Peer, consumers []protocol.ConsumerData) bool {
	for _, data := range consumers {
		info, ok := m.Consumers.Group(data.GroupName)
		if !ok || info.ClientID(peer.ID()) == "" {
			return false
		}
		for i := range data.SubscriptionDataSet {
			if _, ok := info.Subscription(data.SubscriptionDataSet[i].Topic); !ok {
				return false
			}
		}
	}
	return true
}

// joinConsumers registers the consumers of a heartbeat. It reports whether the client must resend its subscriptions,
// which a V2 heartbeat may omit.
func (m *Manager) joinConsumers(client Client, heartbeat *protocol.Heartbeat, consumers []protocol.ConsumerData) (resend bool) {
	m.leaveRenamedGroups(client, consumers)
	resend = heartbeat.HeartbeatFingerprint == 0
	for _, data := range consumers {
		if _, known := m.Groups.Get(data.GroupName); !known {
			continue
		}
		withoutSub := heartbeat.WithoutSub && heartbeat.HeartbeatFingerprint != 0
		resend = m.Subscriptions.Heartbeat(client.Peer.ID(), client.ClientID, data, withoutSub) || resend
		var changed bool
		if withoutSub {
			changed = m.Consumers.RegisterWithoutSub(data.GroupName, client, data)
		} else {
			changed = m.Consumers.Register(data.GroupName, client, data)
			m.registerFilters(data.GroupName, data.SubscriptionDataSet)
		}
		if changed {
			m.notifyChanged(data.GroupName)
		}
		if m.Consumers.Fingerprint(data.GroupName, heartbeat.HeartbeatFingerprint, withoutSub) {
			resend = true
		}
	}
	return resend
}

// leaveRenamedGroups removes a client from the groups that it had before its namespace was declared or deleted. Their other
// members would leave queues to it until it expires.
func (m *Manager) leaveRenamedGroups(client Client, consumers []protocol.ConsumerData) {
	if client.Namespace == "" {
		return
	}
	current := map[string]bool{}
	for _, data := range consumers {
		current[data.GroupName] = true
	}
	for _, group := range m.Consumers.GroupsOf(client.Peer.ID()) {
		if !current[group] && (current[namespace.Qualify(client.Namespace, group)] || current[namespace.Strip(client.Namespace, group)]) {
			m.unregisterConsumer(group, client.Peer)
		}
	}
}

// registerFilters stores the SQL92 expressions of a consumer group's heartbeat. Most groups have none.
func (m *Manager) registerFilters(group string, subs []protocol.SubscriptionData) {
	byExpression := func(sub protocol.SubscriptionData) bool { return !filter.IsTag(sub.ExpressionType) }
	if slices.ContainsFunc(subs, byExpression) || m.Filters.Has(group) {
		m.Filters.Register(group, subs, filter.IsTag)
	}
}

// groupsAndRetryTopicsExist reports whether the consumers' groups and retry topics need no creation or update.
func (m *Manager) groupsAndRetryTopicsExist(consumers []protocol.ConsumerData) bool {
	for _, data := range consumers {
		group, ok := m.Groups.Get(data.GroupName)
		if !ok || (group.Start != nil && group.Start.Created != nil && group.Start.OpenUntilMs == 0) { // it awaits its first subscription
			return false
		}
		retry, ok := m.Topics.Get(message.RetryTopic(data.GroupName))
		if !ok && group.RetryQueueNums > 0 || ok && !retry.Order && m.hasOrderTopic(data.SubscriptionDataSet) {
			return false
		}
	}
	return true
}

func (m *Manager) hasOrderTopic(subs []protocol.SubscriptionData) bool {
	return slices.ContainsFunc(subs, func(sub protocol.SubscriptionData) bool {
		topic, ok := m.Topics.Get(sub.Topic)
		return ok && topic.Order
	})
}

// createForConsumers auto-creates the groups of a heartbeat and their retry topics, with one write per metadata table.
// If a group subscribes to an ordered topic, its retry topic is ordered too. A group with an invalid name, or any new
// group while auto-creation is disabled, is skipped; as in Java, its clients get the error when they pull.
func (m *Manager) createForConsumers(consumers []protocol.ConsumerData) error {
	var groups, fifo []string
	for _, data := range consumers {
		if _, ok := m.Groups.Get(data.GroupName); !ok && m.mayCreateGroup(data.GroupName) {
			groups = append(groups, data.GroupName)
			if slices.ContainsFunc(data.SubscriptionDataSet, func(sub protocol.SubscriptionData) bool { return m.needsOrder(sub.Topic) }) {
				fifo = append(fifo, data.GroupName)
			}
		}
	}
	if err := m.CreateGroups(groups, func(name string) bool { return slices.Contains(fifo, name) }); err != nil {
		return err
	}
	var topics, ordered []*protocol.TopicConfig
	for _, data := range consumers {
		topic, order := message.RetryTopic(data.GroupName), m.hasOrderTopic(data.SubscriptionDataSet)
		group, ok := m.Groups.Get(data.GroupName)
		if old, exists := m.Topics.Get(topic); exists && ok && order && !old.Order {
			changed := *old
			changed.Order = true
			ordered = append(ordered, &changed)
			continue
		} else if !ok || exists || group.RetryQueueNums < 1 {
			continue
		}
		cfg := protocol.NewTopicConfig(topic, group.RetryQueueNums, group.RetryQueueNums, protocol.PermRead|protocol.PermWrite)
		if data.UnitMode {
			cfg.TopicSysFlag = protocol.TopicFlagUnitSub
		}
		cfg.Order = order
		topics = append(topics, cfg)
	}
	created, err := m.Topics.EnsureAll(topics)
	if err == nil && len(ordered) > 0 {
		err = m.Topics.PutAll(ordered)
	}
	if created > 0 || len(ordered) > 0 {
		m.OnTopicsChanged()
	}
	return err
}

// CreateDeclaredRetryTopics creates the retry topics of the groups that have consume.topics, as their first heartbeat would.
// Admin tools list groups by these topics, and find a group's Brokers in their routes.
func (m *Manager) CreateDeclaredRetryTopics(groups []*protocol.GroupConfig) error {
	var declared []protocol.ConsumerData
	for _, group := range groups {
		if group.Attributes[attribute.ConsumeTopics] != "" {
			declared = append(declared, protocol.ConsumerData{GroupName: group.GroupName})
		}
	}
	if len(declared) == 0 {
		return nil
	}
	return m.createForConsumers(declared)
}

func (m *Manager) mayCreateGroup(name string) bool {
	s := m.Settings()
	enabled := s.AutoCreateGroups || (s.AutoCreateSystemGroups && strings.HasPrefix(name, message.SystemGroupPrefix))
	return enabled && message.ValidGroup(name) == nil
}

// FindGroup returns a consumer group, and auto-creates it if that is enabled and the name is valid.
func (m *Manager) FindGroup(name string) (*protocol.GroupConfig, bool) {
	return m.FindGroupFor(name, "")
}

func (m *Manager) needsOrder(topics ...string) bool {
	return attribute.NeedsOrder(topics, m.Topics.Get)
}

// FindGroupFor is FindGroup for a consumer of some topics, which are separated by commas. A new group of a FIFO topic is ordered.
func (m *Manager) FindGroupFor(name, topics string) (*protocol.GroupConfig, bool) {
	if cfg, ok := m.Groups.Get(name); ok || !m.mayCreateGroup(name) {
		return cfg, ok
	}
	ordered := m.needsOrder(strings.Split(topics, ",")...)
	if err := m.CreateGroups([]string{name}, func(string) bool { return ordered }); err != nil {
		m.Log.Error().Err(err).Str("group", name).Msg("failed to auto-create the consumer group")
		return nil, false
	}
	return m.Groups.Get(name)
}
