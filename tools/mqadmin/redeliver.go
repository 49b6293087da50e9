// SPDX-License-Identifier: Apache-2.0

// redeliver.go: the options of queryMsgById and queryMsgByUniqueKey that deliver a message to one consumer (-g and -d)
// or resend it (-s true). Java: QueryMsgByIdSubCommand. Codes: 307, 309, 310.

package mqadmin

import (
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// consumeDirectly makes the consumer -d consume a message again.
func (s *session) consumeDirectly(o parsedOptions, id string) (*adminclient.DirectResult, error) {
	group, client := o.text("g"), o.text("d")
	info, err := s.Running(group, client, false)
	if err != nil {
		return nil, err
	}
	if !info.Pushes() {
		return nil, adminclient.ClientFailure("this %s client is not push consumer ,not support direct push", client)
	}
	m, err := s.FindByID(o.text("c"), o.text("t"), id)
	if err != nil {
		return nil, err
	}
	return s.ConsumeDirectly(m, o.text("t"), group, client)
}

// resend sends a copy of a message to its topic.
func (s *session) resend(o parsedOptions, id string) (sentMessage, error) {
	m, err := s.FindByID(o.text("c"), o.text("t"), id)
	if err != nil {
		return sentMessage{}, err
	}
	s.printf("prepare resend msg. originalMsgId=%s", id)
	targets, err := s.targets(m.Topic)
	if err != nil {
		return sentMessage{}, err
	}
	properties := m.Properties
	if m.UniqKey() == "" {
		properties = message.SetProperty(properties, message.PropUniqKey, s.messageID())
	}
	sent, err := s.sendTo(targets, outgoing{topic: m.Topic, id: m.ID(), group: message.ResendGroup, properties: []byte(properties), flag: m.Flag, body: m.Body})
	if err == nil {
		s.printf("%s", sent.text(m.Topic))
	}
	return sent, err
}
