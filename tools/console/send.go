// SPDX-License-Identifier: Apache-2.0

// send.go: sending a test message, with properties, a delay or a message group.

package console

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"rocketd/internal/model/publish"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// producerGroup is the producer group of messages that the console sends.
const producerGroup = message.ConsoleProducer

func (rq *request) sendPage() (*page, error) {
	t, err := rq.findTopic(rq.form.Get("topic"))
	if err != nil {
		return nil, err
	}
	if !rq.mayChange() {
		return nil, errReadOnly()
	}
	messageType := messageTypeOf(cmp.Or(rq.anyTopicConfig(t), &protocol.TopicConfig{}))
	f := planForm("send", values("topic", t.Name),
		field{Label: i18n.T("Body"), Name: "body", Type: "textarea", Required: true},
		field{Label: i18n.T("Keys"), Name: "keys", Hint: i18n.T("Separated by spaces.")}, field{Label: i18n.T("Tag"), Name: "tag"},
		field{Label: i18n.T("Message group"), Name: "messageGroup", Required: messageType == "FIFO", Hint: i18n.T("Required in a FIFO topic.")},
		field{Label: i18n.T("Delay in seconds"), Name: "delay", Type: "number", Required: messageType == "DELAY", Hint: i18n.T("Required in a DELAY topic.")},
		field{Label: i18n.T("Properties"), Name: "properties", Type: "textarea", Hint: i18n.T("One name=value per line.")})
	f.Grid, f.Cancel = true, topicLink(t.Name).Link
	return &page{Nav: "topics", Title: i18n.T("Send a test message to {1}", t.Name), Lead: i18n.T("{1}: {2}", i18n.T("Message type"), messageType), Sections: []section{{Form: f}}}, nil
}

// formProperties returns the user properties of the send form.
func (rq *request) formProperties() (map[string]string, error) {
	properties := map[string]string{}
	for line := range strings.Lines(rq.form.Get("properties")) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, _ := strings.Cut(line, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		switch {
		case name == "" || value == "" || properties[name] != "" || strings.ContainsFunc(line, unicode.IsControl):
			return nil, invalid("properties", i18n.T("A property needs the form name=value, with a unique name and no control characters: {1}", line))
		case publish.IsReservedProperty(name) || name == message.PropShardingKey || strings.HasPrefix(name, "INNER_"):
			return nil, invalid("properties", i18n.T("{1} is a system property and cannot be set here.", name))
		}
		properties[name] = value
	}
	return properties, nil
}

// destination is the queue to which a test message goes.
type destination struct {
	broker      *doctor.Broker
	queue       int32
	messageType string
}

// chooseQueue returns the first writable queue or, for a message group, the queue that the gRPC port would choose.
func (rq *request) chooseQueue(t *doctor.Topic, messageGroup string) (to destination, err error) {
	if _, err := rq.writableBroker(t.Name, ""); err != nil {
		return to, err
	}
	if messageGroup != "" {
		if to, err = rq.placedQueue(t, messageGroup); err != nil || to.broker != nil {
			return to, err
		}
	}
	var queues []destination
	for _, p := range t.Parts {
		if !isWritable(p) || messageGroup == "" && queues != nil {
			continue
		}
		cfg, err := rq.topicConfigAt(p.Broker.Addr, t.Name)
		if err != nil {
			return to, err
		}
		for id := range cmp.Or(cfg, &protocol.TopicConfig{}).WriteQueueNums {
			queues = append(queues, destination{p.Broker, id, messageTypeOf(cfg)})
		}
	}
	switch {
	case queues == nil:
		return to, reject(http.StatusConflict, i18n.T("No Broker currently accepts messages for {1}.", t.Name))
	case messageGroup == "":
		return queues[0], nil
	}
	return queues[publish.QueueOfGroup(messageGroup, int32(len(queues)))], nil
}

// orderedQueue returns the queue of a message group under the topic's orderConf, or no Broker if it has none.
func (rq *request) orderedQueue(t *doctor.Topic, messageGroup string) (to destination, err error) {
	route, err := rq.Route(t.Name)
	if err != nil {
		return to, err
	}
	queues, err := publish.OrderedQueues(route.OrderTopicConf)
	if queues == nil {
		return to, err
	}
	var total int32
	for _, q := range queues {
		total += q.WriteQueueNums
	}
	id := publish.QueueOfGroup(messageGroup, total)
	for ; id >= queues[0].WriteQueueNums; queues = queues[1:] {
		id -= queues[0].WriteQueueNums
	}
	i := slices.IndexFunc(t.Parts, func(p doctor.Part) bool { return p.Broker.Name == queues[0].BrokerName })
	if i < 0 {
		return to, reject(http.StatusConflict, i18n.T("No Broker currently accepts messages for {1}.", t.Name))
	}
	cfg, err := rq.topicConfigAt(t.Parts[i].Broker.Addr, t.Name)
	return destination{t.Parts[i].Broker, id, messageTypeOf(cmp.Or(cfg, &protocol.TopicConfig{}))}, err
}

// delayProperty returns the property that delays a message on a Broker. Without the timer, as on 4.x, the delay must
// equal one of the delay levels.
func (rq *request) delayProperty(b *doctor.Broker, seconds int64) (name, value string, err error) {
	config, err := rq.ConfigAt(b.Addr, protocol.GetBrokerConfig)
	if err != nil || config["timerWheelEnable"] == "true" {
		return message.PropTimerDelaySec, decimal(seconds), err
	}
	levels := config["messageDelayLevel"]
	level := slices.IndexFunc(strings.Fields(levels), func(level string) bool { return delayOfLevel(level) == time.Duration(seconds)*time.Second })
	if level < 0 {
		return "", "", invalid("delay", i18n.T("{1} supports only these delays: {2}", b.Name, levels))
	}
	return message.PropDelay, decimal(level + 1), nil
}

// checkSendLimits rejects a message that the Broker would reject.
func (rq *request) checkSendLimits(b *doctor.Broker, body string, properties map[string]string, delaySeconds int64) error {
	const maxPropertyBytes = 32_000 // leaves room below the format's 32,767 for those that the Broker adds
	config, err := rq.ConfigAt(b.Addr, protocol.GetBrokerConfig)
	switch maxBytes, maxDelay := intValue(config["maxMessageSize"]), intValue(config["timerMaxDelaySec"]); {
	case maxBytes > 0 && int64(len(body)) > maxBytes:
		return invalid("body", i18n.T("{1} accepts bodies of up to {2}.", b.Name, i18n.Bytes(maxBytes)))
	case len(message.EncodeProperties(properties)) > maxPropertyBytes:
		return invalid("properties", i18n.T("Keys, tag and properties must not exceed {1} bytes.", maxPropertyBytes))
	case properties[message.PropTimerDelaySec] != "" && maxDelay > 0 && delaySeconds > maxDelay:
		return invalid("delay", i18n.T("{1} must be a number from {2} to {3}.", i18n.T("Delay in seconds"), 0, maxDelay))
	}
	return err
}

func checkMessageType(topicType, messageGroup string, delaySeconds int64) error {
	switch {
	case messageGroup != "" && delaySeconds > 0:
		return invalid("delay", i18n.T("A message cannot have both a message group and a delay."))
	case topicType == "FIFO" && messageGroup == "":
		return invalid("messageGroup", i18n.T("A message for a FIFO topic needs a message group."))
	case topicType == "DELAY" && delaySeconds == 0:
		return invalid("delay", i18n.T("A message for a DELAY topic needs a delay."))
	}
	return nil
}

func (rq *request) planSend() (*plan, error) {
	t, err := rq.findTopic(rq.form.Get("topic"))
	properties, propertiesErr := rq.formProperties()
	if err = cmp.Or(err, propertiesErr); err != nil {
		return nil, err
	}
	body := strings.ReplaceAll(rq.form.Get("body"), "\r\n", "\n")
	keys, tag := strings.TrimSpace(rq.form.Get("keys")), strings.TrimSpace(rq.form.Get("tag"))
	messageGroup := strings.TrimSpace(rq.form.Get("messageGroup"))
	if t.System || body == "" || strings.ContainsFunc(keys+tag+messageGroup, unicode.IsControl) { // control characters separate properties
		return nil, reject(http.StatusBadRequest, i18n.T("A test message needs a user topic, a body, and keys and a tag without control characters."))
	}
	delay, err := strconv.ParseInt(cmp.Or(rq.form.Get("delay"), "0"), 10, 32)
	if err != nil || delay < 0 {
		return nil, invalid("delay", i18n.T("The delay must be a whole number of seconds."))
	}
	to, err := rq.chooseQueue(t, messageGroup)
	if err = cmp.Or(err, checkMessageType(to.messageType, messageGroup, delay)); err != nil {
		return nil, err
	}
	p := &plan{title: i18n.T("Send a test message to {1}", t.Name), back: topicLink(t.Name).Link}
	if len(properties) == 0 && messageGroup == "" && delay == 0 { // mqadmin sendMessage supports none of these
		p.commands = []string{rq.command("sendMessage", "-t", t.Name, "-p", body, "-k", keys, "-c", tag)}
	}
	properties[message.PropKeys], properties[message.PropTags], properties[message.PropShardingKey] = keys, tag, messageGroup
	maps.DeleteFunc(properties, func(_, value string) bool { return value == "" })
	if delay > 0 {
		name, value, err := rq.delayProperty(to.broker, delay)
		if err != nil {
			return nil, err
		}
		properties[name] = value
	}
	if err := rq.checkSendLimits(to.broker, body, properties, delay); err != nil {
		return nil, err
	}
	p.dependsOn(readerNames(t), to.messageType)
	p.notice(doctor.Warning, i18n.T("Consumers process it like any other message."))
	p.add(section{Facts: []tile{
		{i18n.T("Consumer groups (lag)"), live(consumerGroupsCell(t))}, {i18n.T("Queue"), text(to.broker.Name + "/" + decimal(to.queue))},
		{i18n.T("Body"), text(i18n.Bytes(len(body)))},
	}})
	if len(properties) > 0 {
		p.add(propertiesSection(properties))
	}
	broker, queue, topic := to.broker.Holder, to.queue, t.Name
	p.execute = func(rq *request, o *outcome) error {
		var id [16]byte
		_, _ = rand.Read(id[:])
		properties[message.PropUniqKey] = fmt.Sprintf("%X", id)
		stored, err := rq.Store(broker.Addr, protocol.SendHeader{
			ProducerGroup: producerGroup, Topic: topic, QueueID: queue,
			DefaultTopic:    topic, // with the usual template, the Broker would create a topic that has just been deleted
			BornTimestampMs: rq.Clock.Now().UnixMilli(), Properties: message.EncodeProperties(properties),
		}, []byte(body))
		if err == nil {
			o.result, o.unconfirmed, o.details = stored.Status, !stored.Safe(), stored.MsgID
			o.Actions = []cell{
				{Text: i18n.T("Show the message"), Link: pageURL("message", "topic", topic, "broker", broker.Name, "id", stored.MsgID)},
				{Text: i18n.T("Live tail"), Link: pageURL("tail", "topic", topic)},
			}
		}
		return err
	}
	return p, nil
}
