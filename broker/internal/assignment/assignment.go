// SPDX-License-Identifier: Apache-2.0

// Package assignment implements server-side rebalancing.
//
// 5.x consumers send QUERY_ASSIGNMENT(400) to get their queues from the Broker.
// Admin tools send SET_MESSAGE_REQUEST_MODE(401) to choose PULL or POP for a group and topic. Java:
// QueryAssignmentProcessor, AllocateMessageQueueAveragely, AllocateMessageQueueAveragelyByCircle.
// Outcomes: 400: Success with the member's queues. An unknown member gets an empty list. If the topic, group or
// strategy is unknown, the list is omitted and the client keeps its current queues. 401: Success; NoPermission for
// retry topics, which are always pulled; TopicNotExist; SubscriptionGroupNotExist.
package assignment

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"rocketd/broker/internal/clients"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

// Settings can change at run time. broker.AssignmentSettings documents them.
type Settings struct {
	Balances                bool // serverLoadBalancerEnable
	DefaultMode             string
	DefaultPopShareQueueNum int32
	BrokerPermission        int32
}

// Service assigns queues to the members of consumer groups. All fields are required.
type Service struct {
	Settings   func() Settings
	BrokerName string
	MaxQueues  int32 // limits a topic's queues on one Broker, which a route may set to anything

	Topics    *metadata.Topics
	Modes     *metadata.RequestModes
	Consumers *clients.Consumers

	FindGroup func(name, topic string) (*protocol.GroupConfig, bool) // may create the group
	// RemoteQueues returns the queues that a topic has on other Brokers, from a cache.
	RemoteQueues func(ctx context.Context, topic string) (queues []protocol.QueueData, known bool)
}

// SetRequestMode serves SET_MESSAGE_REQUEST_MODE.
func (s *Service) SetRequestMode(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	mode := &protocol.RequestMode{Mode: protocol.PullMode}
	if err := rpc.DecodeBody(c.Request(), mode); err != nil {
		return nil, err
	}
	if err := requireMembers("topic", mode.Topic, "consumerGroup", mode.ConsumerGroup); err != nil {
		return nil, err
	}
	if strings.HasPrefix(mode.Topic, message.RetryPrefix) {
		return nil, protocol.Errorf(protocol.NoPermission, "retry topic is not allowed to set mode")
	}
	if _, ok := s.Topics.Get(mode.Topic); !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist", mode.Topic)
	}
	if _, ok := s.FindGroup(mode.ConsumerGroup, mode.Topic); !ok {
		return nil, protocol.Errorf(protocol.SubscriptionGroupNotExist, "subscription group does not exist")
	}
	return nil, s.Modes.Put(mode)
}

// requestMode returns the request mode set for a group and topic, or else the default.
func (s *Service) requestMode(topic, group string) *protocol.RequestMode {
	if mode, ok := s.Modes.Get(topic, group); ok {
		return mode
	}
	cfg := s.Settings()
	if strings.HasPrefix(topic, message.RetryPrefix) {
		return &protocol.RequestMode{Mode: protocol.PullMode}
	}
	return &protocol.RequestMode{Mode: cfg.DefaultMode, PopShareQueueNum: cfg.DefaultPopShareQueueNum}
}

// Query serves QUERY_ASSIGNMENT.
func (s *Service) Query(ctx context.Context, c *remoting.Call, _ *protocol.RPC) (*protocol.Empty, error) {
	body := new(protocol.AssignmentRequest)
	if err := rpc.DecodeBody(c.Request(), body); err != nil {
		return nil, err
	}
	if err := requireMembers("topic", body.Topic, "consumerGroup", body.ConsumerGroup, "messageModel", body.MessageModel); err != nil {
		return nil, err
	}
	mode := s.requestMode(body.Topic, body.ConsumerGroup)
	assigned := s.assign(ctx, body, mode)
	var resp protocol.Assignments
	if assigned != nil {
		resp.MessageQueueAssignments = []protocol.Assignment{}
	}
	for _, mq := range assigned {
		resp.MessageQueueAssignments = append(resp.MessageQueueAssignments, protocol.Assignment{MessageQueue: mq, Mode: mode.Mode})
	}
	return nil, c.SetJSONBody(resp)
}

// assign returns a member's queues, or nil if the topic, the group or the strategy is unknown.
func (s *Service) assign(ctx context.Context, body *protocol.AssignmentRequest, mode *protocol.RequestMode) []protocol.MessageQueue {
	queues := s.assignable(ctx, body)
	if queues == nil || body.MessageModel == protocol.Broadcasting || !s.Settings().Balances {
		return queues
	}
	group, ok := s.Consumers.Group(body.ConsumerGroup)
	share := strategies[body.StrategyName]
	if !ok || share == nil {
		return nil
	}
	members := group.ClientIDs()
	if mode.Mode != protocol.PopMode {
		return allocate(queues, members, body.ClientID, share, 0)
	}
	sharedWith := int(mode.PopShareQueueNum)
	if sharedWith <= 0 || sharedWith >= len(members)-1 {
		return anyQueues(queues)
	}
	return allocate(queues, members, body.ClientID, share, sharedWith)
}

// assignable returns a topic's readable queues on all Brokers, sorted, or nil if the topic or its route is unknown.
func (s *Service) assignable(ctx context.Context, body *protocol.AssignmentRequest) []protocol.MessageQueue {
	switch {
	case body.MessageModel != protocol.Clustering && body.MessageModel != protocol.Broadcasting:
		return nil
	case body.MessageModel == protocol.Clustering && strings.HasPrefix(body.Topic, message.LMQPrefix):
		return []protocol.MessageQueue{{BrokerName: s.BrokerName, Topic: body.Topic}}
	case !message.SafeName(body.Topic):
		return nil
	}
	queues := []protocol.MessageQueue{}
	add := func(broker string, perm, count int32) {
		for id := int32(0); perm&protocol.PermRead != 0 && id < min(count, s.MaxQueues); id++ {
			queues = append(queues, protocol.MessageQueue{BrokerName: broker, QueueID: id, Topic: body.Topic})
		}
	}
	topic, local := s.Topics.Get(body.Topic)
	remote, known := s.RemoteQueues(ctx, body.Topic)
	for _, q := range remote {
		add(q.BrokerName, q.Perm, q.ReadQueueNums)
	}
	if exists := local || len(queues) > 0; !known || !exists {
		return nil
	}
	if local {
		add(s.BrokerName, topic.Perm&s.Settings().BrokerPermission, topic.ReadQueueNums)
	}
	slices.SortFunc(queues, func(x, y protocol.MessageQueue) int {
		return cmp.Or(cmp.Compare(x.BrokerName, y.BrokerName), cmp.Compare(x.QueueID, y.QueueID))
	})
	return queues
}

// allocate returns the queues of a group member. In POP mode it adds the queues of the next sharedWith members.
func allocate(queues []protocol.MessageQueue, members []string, member string, share strategy, sharedWith int) []protocol.MessageQueue {
	if len(queues) == 0 || len(members) == 0 || member == "" {
		return nil
	}
	assigned := []protocol.MessageQueue{}
	index := slices.Index(members, member)
	switch {
	case index < 0:
	case sharedWith > 0 && len(members) > len(queues): // every member gets at least one queue
		assigned = append(assigned, queues[index%len(queues)])
	default:
		for i := range sharedWith + 1 {
			assigned = append(assigned, share(queues, (index+i)%len(members), len(members))...)
		}
	}
	return assigned
}

// anyQueue is the queue id with which a POP request reads from all queues of a Broker.
const anyQueue = -1

// anyQueues reduces a sorted list of queues to one entry per Broker, with the id anyQueue.
func anyQueues(queues []protocol.MessageQueue) []protocol.MessageQueue {
	brokers := slices.Clone(queues)
	for i := range brokers {
		brokers[i].QueueID = anyQueue
	}
	return slices.Compact(brokers)
}

// strategy is a queue allocation strategy. It returns the queues of the member at index in the sorted member list.
type strategy func(queues []protocol.MessageQueue, index, members int) []protocol.MessageQueue

var strategies = map[string]strategy{
	"AVG":           averagely,
	"AVG_BY_CIRCLE": byCircle,
}

// averagely gives each member consecutive queues. If they do not divide evenly, the first members get one more each.
func averagely(queues []protocol.MessageQueue, index, members int) []protocol.MessageQueue {
	share, more := len(queues)/members, len(queues)%members
	start := index*share + min(index, more)
	if index < more {
		share++
	}
	return queues[start : start+share]
}

func byCircle(queues []protocol.MessageQueue, index, members int) []protocol.MessageQueue {
	assigned := []protocol.MessageQueue{}
	for i := index; i < len(queues); i += members {
		assigned = append(assigned, queues[i])
	}
	return assigned
}

// requireMembers takes pairs of JSON member name and value, and rejects the request if a value is empty.
func requireMembers(members ...string) error {
	for i := 0; i < len(members); i += 2 {
		if members[i+1] == "" {
			return protocol.Errorf(protocol.SystemError, "the request's body has no %s", members[i])
		}
	}
	return nil
}
