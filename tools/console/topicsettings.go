// SPDX-License-Identifier: Apache-2.0

// topicsettings.go: creating and editing topics (mqadmin updateTopic).

package console

import (
	"cmp"
	"strconv"
	"strings"

	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	newTopicQueues = 8    // default number of queues, as in mqadmin updateTopic
	maxTopicQueues = 4096 // the most queues per Broker that the form accepts and a search reads
)

func messageTypeOf(cfg *protocol.TopicConfig) string {
	return cmp.Or(cfg.Attributes[attribute.MessageType], "NORMAL")
}

var topicEditor = &editor[protocol.TopicConfig]{
	change:   "topic",
	settings: topicSettings(),
	defaults: func(name string) *protocol.TopicConfig {
		cfg := protocol.NewTopicConfig(name, newTopicQueues, newTopicQueues, protocol.PermRead|protocol.PermWrite)
		cfg.Attributes = map[string]string{attribute.MessageType: "NORMAL"}
		return cfg
	},
	attributes: func(cfg *protocol.TopicConfig) *map[string]string { return &cfg.Attributes },
	schema:     attribute.Topic,
	read:       (*request).topicConfigAt,
	write: func(rq *request, addr string, cfg *protocol.TopicConfig) (string, error) {
		return sendTo(addr, adminclient.Request(protocol.UpdateAndCreateTopic, protocol.CreateTopicHeader{
			Topic: cfg.TopicName, DefaultTopic: message.DefaultTopic, ReadQueueNums: cfg.ReadQueueNums, WriteQueueNums: cfg.WriteQueueNums,
			Perm: cfg.Perm, TopicFilterType: cmp.Or(cfg.TopicFilterType, protocol.SingleTag), TopicSysFlag: &cfg.TopicSysFlag, Order: cfg.Order,
			Attributes: formatAttributes(cfg.Attributes),
		}))(rq)
	},
	command:   updateTopicCommand,
	risks:     topicRisks,
	supports:  (*request).supportsTopic,
	harm:      (*request).previewTopicHarm,
	retention: func(b *doctor.Broker, cfg *protocol.TopicConfig) retention { return retentionOn(b, cfg.Attributes) },
}

func topicSettings() []setting[protocol.TopicConfig] {
	perm := intSetting(i18n.T("Permission"), "perm", 0, 0, func(cfg *protocol.TopicConfig) *int32 { return &cfg.Perm })
	perm.options = []option{{"6", i18n.T("read and write")}, {"4", i18n.T("read only")}, {"2", i18n.T("write only")}}
	return []setting[protocol.TopicConfig]{
		{
			label: i18n.T("Message type"), name: "type", hint: i18n.T("gRPC producers can send only messages of this type."),
			options: plainOptions("NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", attribute.Lite, attribute.Mixed),
			get:     messageTypeOf,
			set:     func(cfg *protocol.TopicConfig, value string) { cfg.Attributes[attribute.MessageType] = value },
		},
		intSetting(i18n.T("Write queues"), "writeQueues", 0, maxTopicQueues, func(cfg *protocol.TopicConfig) *int32 { return &cfg.WriteQueueNums }).
			withHint(i18n.T("Per Broker. 0 stops sends, for example to drain the topic.")),
		intSetting(i18n.T("Read queues"), "readQueues", 1, maxTopicQueues, func(cfg *protocol.TopicConfig) *int32 { return &cfg.ReadQueueNums }).
			withHint(i18n.T("Normally the same as the write queues.")),
		perm,
		durationSetting(i18n.T("Minimum retention"), "keep", attribute.ReserveTime, secondsPerHour).
			withHint(i18n.T("Such as 30d or 36h. Extends the Broker's retention by archiving. Empty: the Broker's retention.")),
		durationSetting(i18n.T("Maximum retention"), "expire", attribute.ExpireAfter, 1).
			withHint(i18n.T("Such as 7d or 10min. Older messages are not delivered, even if unconsumed. Empty: no early expiry.")),
	}
}

// topicConfigAt returns a topic's configuration on a Broker, or nil if the Broker does not have the topic.
func (rq *request) topicConfigAt(addr, name string) (*protocol.TopicConfig, error) {
	cfg, err := adminclient.Decode[protocol.TopicConfig](rq.CallBroker(addr,
		adminclient.Request(protocol.GetTopicConfig, protocol.GetTopicConfigHeader{Topic: name})))
	switch code := adminclient.CodeOf(err); {
	case code == protocol.TopicNotExist:
		return nil, nil
	case code < 0:
		return cfg, err
	}
	// Fall back to listing all topics: 4.x lacks GET_TOPIC_CONFIG, and the user may lack Get on this topic.
	table, err := rq.TopicsAt(addr)
	if err != nil {
		return nil, err
	}
	return table.TopicConfigTable[name], nil
}

func updateTopicCommand(cfg *protocol.TopicConfig) []string {
	args := []string{"updateTopic", "-t", cfg.TopicName, "-r", decimal(cfg.ReadQueueNums), "-w", decimal(cfg.WriteQueueNums), "-p", decimal(cfg.Perm)}
	if len(cfg.Attributes) > 0 {
		args = append(args, "-a", formatAttributes(cfg.Attributes))
	}
	if cfg.Order || cfg.TopicSysFlag != 0 {
		args = append(args, "-o", strconv.FormatBool(cfg.Order), "-u", strconv.FormatBool(cfg.TopicSysFlag&protocol.TopicFlagUnit != 0),
			"-s", strconv.FormatBool(cfg.TopicSysFlag&protocol.TopicFlagUnitSub != 0))
	}
	return args
}

func topicRisks(old, next *protocol.TopicConfig) (risks []i18n.Phrase) {
	if next.ReadQueueNums < max(old.ReadQueueNums, next.WriteQueueNums) {
		risks = append(risks, i18n.T("Consumers will read only queues 0 to {1}. Messages in higher queues will not be delivered.", next.ReadQueueNums-1))
	}
	if next.WriteQueueNums != old.WriteQueueNums && (next.Order || messageTypeOf(next) == "FIFO") {
		risks = append(risks, i18n.T("Changing the write queues moves message groups to other queues, which can break their order."))
	}
	if next.WriteQueueNums != old.WriteQueueNums && next.Order {
		risks = append(risks, i18n.T("The topic has order=true. Update its orderConf on the NameServers with mqadmin updateOrderConf."))
	}
	if messageTypeOf(next) != messageTypeOf(old) {
		risks = append(risks, i18n.T("gRPC producers that still send {1} messages may be rejected.", messageTypeOf(old)))
	}
	if next.Perm&protocol.PermWrite == 0 || next.WriteQueueNums == 0 {
		risks = append(risks, i18n.T("Producers cannot send to the topic on these Brokers."))
	}
	if next.Perm&protocol.PermRead == 0 {
		risks = append(risks, i18n.T("Consumers cannot read the topic on these Brokers."))
	}
	return risks
}

// supportsTopic rejects attribute changes that a Broker does not support, and warns of those that need a restart.
func (rq *request) supportsTopic(p *plan, b *doctor.Broker, changes map[string]string) error {
	config, err := rq.ConfigAt(b.Addr, protocol.GetBrokerConfig)
	switch kind := changes["+"+attribute.MessageType]; {
	case rq.failed(b.Name, err):
	case kind == attribute.Mixed && config["enableMixedMessageType"] == "false":
		return invalid("type", i18n.T("{1} rejects MIXED topics. Set enableMixedMessageType=true in its settings first.", b.Name))
	case changes["+"+attribute.QueueType] == attribute.BatchQueue && isRocketd(config):
		return invalid("attributes", i18n.T("{1} runs rocketd, which has no queue.type=BatchCQ. Ordinary topics accept batches.", b.Name))
	case kind == attribute.Lite && (config["enableLmq"] != "true" || config["enableMultiDispatch"] != "true"):
		p.notice(doctor.Warning, i18n.T("{1} cannot serve lite topics until it is restarted with enableLmq=true and enableMultiDispatch=true.", b.Name))
	}
	if changes["+"+attribute.ReserveTime] != "" && rocketdVersion(b) == "" {
		p.notice(doctor.Warning, i18n.T("{1} runs Apache RocketMQ, where reserve.time applies only to tiered storage.", b.Name))
	}
	return nil
}

// isBrokerTopic reports whether a topic is a system topic. Retry and dead-letter topics do not count.
func (rq *request) isBrokerTopic(name string) bool {
	t := rq.cluster.Topic(name)
	return message.IsSystemTopic(name) || t != nil && t.System && !message.IsRetryTopic(name) && !message.IsDLQTopic(name)
}

func errReserved(name string) error {
	return invalid("name", i18n.T("{1} is reserved for the system and cannot be changed in the console.", name))
}

func (rq *request) topicSettings() (*page, error) {
	name := rq.form.Get("name")
	if name == "" {
		if !rq.mayChange() {
			return nil, errReadOnly()
		}
		return &page{Nav: "topics", Title: i18n.T("Create topic"), Sections: topicEditor.createForm(rq, i18n.T("Topic"))}, nil
	}
	p := &page{Nav: "topics", Title: i18n.T("Settings of {1}", name), Lead: i18n.T("Topic"), Actions: []cell{{Text: i18n.T("Back"), Link: topicLink(name).Link}}}
	if p.Sections = topicEditor.editSections(rq, name, !rq.isBrokerTopic(name)); p.Sections == nil {
		return nil, errNotOnBrokers(name)
	}
	if !rq.isBrokerTopic(name) {
		p.Actions = append(rq.deleteButtons("deleteTopic", name, topicBrokers(rq.cluster.Parts(name))), p.Actions...)
	}
	return p, nil
}

func (rq *request) planTopic() (*plan, error) {
	name := strings.TrimSpace(rq.form.Get("name"))
	if err := message.ValidTopic(name); err != nil {
		return nil, invalid("name", i18n.T("Invalid name: {1}", err))
	}
	if rq.isBrokerTopic(name) {
		return nil, errReserved(name)
	}
	if err := rq.authorize(rq.viewer, remoting.OnTopic(name, protocol.Create)); err != nil {
		return nil, err
	}
	p := &plan{title: i18n.T("Update topic {1}", name), back: pageURL("topic-settings", "name", name)}
	if rq.form.Has("create") {
		p.title, p.back = i18n.T("Create topic {1}", name), "topics"
	}
	return p, topicEditor.plan(rq, p, name, cell{Text: i18n.T("Show the topic"), Link: topicLink(name).Link})
}
