// SPDX-License-Identifier: Apache-2.0

// table.go: where names cross the wire, besides the header fields that are tagged "names".

package clientnames

import (
	"rocketd/compat/fastjson"
	"rocketd/internal/model/attribute"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// fieldRules has the header fields whose names need no permission, and so have no tag.
var fieldRules = map[string]rule{
	"producerGroup": (*names).group, "a": (*names).group, "srcGroup": (*names).group,
	"defaultTopic": (*names).topic, "c": (*names).topic, "originTopic": (*names).topic,
	"properties": (*names).properties, "i": (*names).properties,
	"recallHandle": (*names).recallHandle,
}

// callbackFieldRules has the header fields of the Broker's requests to clients.
var callbackFieldRules = map[string]rule{
	"topic": (*names).topic, "defaultTopic": (*names).topic, "properties": (*names).properties,
	"group": (*names).group, "consumerGroup": (*names).group, "producerGroup": (*names).group,
}

var propertyRules = map[string]rule{
	message.PropRetryTopic: (*names).topic, message.PropRealTopic: (*names).topic, message.PropDLQOriginTopic: (*names).topic,
	message.PropProducerGroup: (*names).group, message.PropOriginGroup: (*names).group,
	message.PropInnerMultiDispatch: (*names).lightQueues,
}

var topicList, groupList = each((*names).topic), each((*names).group)

// fieldRule returns nil for a field without names.
func fieldRule(f protocol.HeaderField) rule {
	switch {
	case f.Names == protocol.ResourceTopic && f.Several:
		return topicList
	case f.Names == protocol.ResourceTopic:
		return (*names).topic
	case f.Names == protocol.ResourceGroup && f.Several:
		return groupList
	case f.Names == protocol.ResourceGroup:
		return (*names).group
	}
	return fieldRules[f.Key]
}

// request says where a request and its response have names.
type request struct {
	body     func(n *names, req *protocol.Command) ([]byte, error)
	response func(n *names, resp *protocol.Command) error
	popped   bool // the topic may be a POP retry topic of the group
}

// requests omits those about a whole Broker, such as the list of its topics: they show the stored names of all namespaces.
var requests = map[int32]request{
	protocol.SendMessage:      {body: batchBody, response: withRecallHandle},
	protocol.SendMessageV2:    {body: batchBody, response: withRecallHandle},
	protocol.SendBatchMessage: {body: batchBody, response: withRecallHandle},

	protocol.ViewMessageByID:            {response: withRecords},
	protocol.PullMessage:                {response: withRecords},
	protocol.LitePullMessage:            {response: withRecords},
	protocol.PopMessage:                 {response: withRecords},
	protocol.PopLiteMessage:             {response: withRecords},
	protocol.PopBroadcast:               {response: withRecords},
	protocol.PeekMessage:                {response: withRecords},
	protocol.QueryMessage:               {response: withRecords},
	protocol.AckMessage:                 {popped: true},
	protocol.ChangeMessageInvisibleTime: {popped: true},
	protocol.BatchAckMessage:            {body: inJSON(batchAck)},

	protocol.HeartBeat:             {body: inJSON(heartbeat)},
	protocol.CheckClientConfig:     {body: inJSON(clientConfig)},
	protocol.LockBatchMQ:           {body: inJSON(lockBatch), response: withJSON},
	protocol.UnlockBatchMQ:         {body: inJSON(lockBatch)},
	protocol.QueryAssignment:       {body: inJSON(assignment), response: withJSON},
	protocol.SetMessageRequestMode: {body: inJSON(requestMode)},
	protocol.LiteSubscriptionCtl:   {body: inJSON(liteSubscriptions)},

	protocol.UpdateAndCreateTopicList:             {body: inJSON(topicConfigs)},
	protocol.UpdateAndCreateSubscriptionGroup:     {body: inJSON(groupConfig)},
	protocol.UpdateAndCreateSubscriptionGroupList: {body: inJSON(groupConfigs)},
	protocol.DeleteTopicInBrokerList:              {body: inJSON(deletions)},
	protocol.DeleteSubscriptionGroupList:          {body: inJSON(deletions)},

	protocol.GetTopicConfig:                  {response: withJSON},
	protocol.GetTopicStatsInfo:               {response: withJSON},
	protocol.GetSubscriptionGroupConfig:      {response: withJSON},
	protocol.UpdateAndGetGroupForbidden:      {response: withJSON},
	protocol.GetConsumeStats:                 {response: withJSON},
	protocol.QueryConsumeTimeSpan:            {response: withJSON},
	protocol.QueryConsumeQueue:               {response: withJSON},
	protocol.QueryTopicConsumeByWho:          {response: withJSON},
	protocol.QueryTopicsByConsumer:           {response: withJSON},
	protocol.QuerySubscriptionByConsumer:     {response: withJSON},
	protocol.GetConsumerConnectionList:       {response: withJSON},
	protocol.GetConsumerRunningInfo:          {response: withJSON},
	protocol.InvokeBrokerToGetConsumerStatus: {response: withJSON},
	protocol.InvokeBrokerToResetOffset:       {response: withJSON},
	protocol.GetParentTopicInfo:              {response: withJSON},
	protocol.GetLiteTopicInfo:                {response: withJSON},
	protocol.GetLiteClientInfo:               {response: withJSON},
	protocol.GetLiteGroupInfo:                {response: withJSON},
}

// callback says where a request of the Broker to a client has names, besides callbackFieldRules.
type callback struct {
	body          func(n *names, req *protocol.Command) error
	reportsTopics bool // the body of the response names topics
}

var callbacks = map[int32]callback{
	protocol.CheckTransactionState:       {body: withRecords},
	protocol.ConsumeMessageDirectly:      {body: withRecords},
	protocol.ResetConsumerClientOffset:   {body: withJSON},
	protocol.GetConsumerRunningInfo:      {reportsTopics: true},
	protocol.GetConsumerStatusFromClient: {reportsTopics: true},
}

func withRecords(n *names, cmd *protocol.Command) (err error) {
	if len(cmd.Body) > 0 {
		cmd.Body, err = n.stripRecords(cmd.Body)
	}
	return err
}

func withJSON(n *names, cmd *protocol.Command) error {
	cmd.Body = n.stripJSON(cmd.Body)
	return nil
}

func withRecallHandle(n *names, resp *protocol.Command) error {
	if handle, ok := resp.Field("recallHandle"); ok {
		resp.SetField("recallHandle", n.recallHandle(handle))
	}
	return nil
}

// inJSON decodes a body as its handler does, so that no spelling of a key can hide a name.
func inJSON[B any](rename func(n *names, body *B)) func(*names, *protocol.Command) ([]byte, error) {
	return func(n *names, req *protocol.Command) ([]byte, error) {
		if len(req.Body) == 0 {
			return nil, nil
		}
		body := new(B)
		if err := rpc.DecodeBody(req, body); err != nil {
			return nil, err
		}
		if rename(n, body); n.err != nil {
			return nil, n.err
		}
		return fastjson.Marshal(body)
	}
}

// heartbeat keeps the fingerprint of a V2 heartbeat, which the Broker only compares with the group's previous one.
func heartbeat(n *names, body *protocol.Heartbeat) {
	for i := range body.ProducerDataSet {
		body.ProducerDataSet[i].GroupName = n.group(body.ProducerDataSet[i].GroupName)
	}
	for i := range body.ConsumerDataSet {
		data := &body.ConsumerDataSet[i]
		data.GroupName = n.group(data.GroupName)
		for j := range data.SubscriptionDataSet {
			data.SubscriptionDataSet[j].Topic = n.topic(data.SubscriptionDataSet[j].Topic)
		}
	}
	n.err = nil // one long name must not stop the client's other consumers, and its own requests get the error
}

func clientConfig(n *names, body *protocol.CheckClientConfigBody) {
	body.Group = n.group(body.Group)
	if body.SubscriptionData != nil {
		body.SubscriptionData.Topic = n.topic(body.SubscriptionData.Topic)
	}
}

func batchAck(n *names, body *protocol.BatchAckBody) {
	for i := range body.Acks {
		ack := &body.Acks[i]
		n.popGroup = ack.ConsumerGroup
		ack.ConsumerGroup, ack.Topic = n.group(ack.ConsumerGroup), n.topic(ack.Topic)
	}
}

func lockBatch(n *names, body *protocol.LockBatch) {
	body.ConsumerGroup = n.group(body.ConsumerGroup)
	for i := range body.MQSet {
		body.MQSet[i].Topic = n.topic(body.MQSet[i].Topic)
	}
}

func assignment(n *names, body *protocol.AssignmentRequest) {
	body.ConsumerGroup, body.Topic = n.group(body.ConsumerGroup), n.topic(body.Topic)
}

func requestMode(n *names, body *protocol.RequestMode) {
	body.ConsumerGroup, body.Topic = n.group(body.ConsumerGroup), n.topic(body.Topic)
}

func liteSubscriptions(n *names, body *protocol.LiteSubscriptionBody) {
	for i := range body.Subscriptions {
		sub := &body.Subscriptions[i]
		sub.Group, sub.Topic = n.group(sub.Group), n.topic(sub.Topic)
	}
}

func topicConfigs(n *names, body *protocol.CreateTopicList) {
	for _, cfg := range body.TopicConfigList {
		if cfg != nil {
			cfg.TopicName = n.topic(cfg.TopicName)
		}
	}
}

func groupConfig(n *names, cfg *protocol.GroupConfig) {
	cfg.GroupName = n.group(cfg.GroupName)
	for _, key := range [...]string{"+" + attribute.ConsumeTopics, "+lite.bind.topic"} {
		if topics, ok := cfg.Attributes[key]; ok {
			cfg.Attributes[key] = topicList(n, topics)
		}
	}
}

func groupConfigs(n *names, body *protocol.GroupConfigList) {
	for _, cfg := range body.GroupConfigList {
		if cfg != nil {
			groupConfig(n, cfg)
		}
	}
}

// deletionLists is the body of both requests that delete a list.
type deletionLists struct {
	Topics      []string `json:"topicList"`
	Groups      []string `json:"groupNameList"`
	CleanOffset bool     `json:"cleanOffset"`
}

func deletions(n *names, body *deletionLists) {
	for i, topic := range body.Topics {
		body.Topics[i] = n.topic(topic)
	}
	for i, group := range body.Groups {
		body.Groups[i] = n.group(group)
	}
}
