// SPDX-License-Identifier: Apache-2.0

// permission.go: write permissions: wipeWritePerm and addWritePerm for a Broker, updateTopicPerm for a topic. Java:
// WipeWritePermSubCommand, AddWritePermSubCommand, UpdateTopicPermSubCommand. Codes: 17, 105, 106, 205, 327, 351.
// Deviation: updateTopicPerm changes only the permission. Java also sets the queue counts to those on the first Broker
// of the topic route, and clears the order flag.

package mqadmin

import (
	"fmt"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func wipeWritePermCommand() *command {
	return &command{
		name: "wipeWritePerm", class: "WipeWritePermSubCommand", run: wipeWritePerm,
		text:    "Wipe write perm of broker in all name server you defined in the -n param.",
		options: []option{{short: "b", long: "brokerName", arg: true, required: true, text: "broker name"}},
	}
}

func wipeWritePerm(s *session, o parsedOptions) error {
	req := adminclient.Request(protocol.WipeWritePermOfBroker, protocol.WipeWritePermHeader{BrokerName: o.text("b")})
	return s.changeWritePerm("wipe", o.text("b"), req, "wipeTopicCount")
}

func addWritePermCommand() *command {
	return &command{
		name: "addWritePerm", class: "AddWritePermSubCommand", failureText: "command failed", run: addWritePerm,
		text:    "Add write perm of broker in all name server you defined in the -n param.",
		options: []option{{short: "b", long: "brokerName", arg: true, required: true, text: "broker name"}},
	}
}

func addWritePerm(s *session, o parsedOptions) error {
	req := adminclient.Request(protocol.AddWritePermOfBroker, protocol.AddWritePermHeader{BrokerName: o.text("b")})
	return s.changeWritePerm("add", o.text("b"), req, "addTopicCount")
}

// writePerm is one NameServer's result of wipeWritePerm or addWritePerm.
type writePerm struct {
	NameServer string `json:"nameServer"`
	BrokerName string `json:"brokerName"`
	OK         bool   `json:"ok"`
	TopicCount int32  `json:"topicCount"` // how many of the Broker's topics changed
}

func (s *session) changeWritePerm(verb, broker string, req *protocol.Command, field string) error {
	if len(s.Names) == 0 {
		return adminclient.ErrNoNames()
	}
	s.warnIfBrokerMovesKeys(broker)
	var all []writePerm
	for _, addr := range s.Names {
		result := writePerm{NameServer: addr, BrokerName: broker}
		resp, err := s.CallServer(addr, req)
		if err == nil {
			text, _ := resp.Field(field)
			result.TopicCount, err = parseInt32(text)
		}
		if err != nil {
			s.printf("%s write perm of broker[%s] in name server[%s] Failed\n", verb, broker, addr)
			s.fail(err)
		} else {
			result.OK = true
			s.printf("%s write perm of broker[%s] in name server[%s] OK, %d\n", verb, broker, addr, result.TopicCount)
			if result.TopicCount == 0 {
				s.fail(fmt.Errorf("name server %s knows no topic of %s, so nothing has changed there", addr, broker))
			}
		}
		all = append(all, result)
	}
	return s.report(all)
}

func updateTopicPermCommand() *command {
	return &command{
		name: "updateTopicPerm", class: "UpdateTopicPermSubCommand", text: "Update topic perm.", run: updateTopicPerm,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "create topic to which broker"},
			{short: "c", long: "clusterName", arg: true, text: "create topic to which cluster"},
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "p", long: "perm", arg: true, required: true, text: "set topic's permission(2|4|6), intro[2:W; 4:R; 6:RW]"},
		},
	}
}

// topicPerm is one Broker's result of updateTopicPerm.
type topicPerm struct {
	Topic      string `json:"topic"`
	BrokerAddr string `json:"brokerAddr"`
	OldPerm    int32  `json:"oldPerm"`
	Perm       int32  `json:"perm"`
}

func updateTopicPerm(s *session, o parsedOptions) error {
	topic := o.text("t")
	route, err := s.Route(topic)
	if err != nil {
		return err
	}
	if len(route.QueueDatas) == 0 {
		return adminclient.ClientFailure("The topic %s has no queues", topic)
	}
	perm, err := parseInt32(o.text("p"))
	if err != nil {
		return err
	}
	if o.has("b") {
		return s.updateTopicPermAt(o.text("b"), route, topic, perm)
	}
	if !o.has("c") {
		return s.abortWithHelp(updateTopicPermCommand())
	}
	masters, err := s.mastersForChange(o.text("c"))
	if err != nil {
		return err
	}
	s.warnIfPermMovesKeys(topic, route, perm, masters...)
	all := make([]topicPerm, 0, len(masters))
	if err := s.eachBroker(masters, func(addr string) error {
		cfg := s.routedTopic(addr, route, topic)
		old := cfg.Perm
		cfg.Perm = perm
		if err := s.createTopic(addr, cfg); err != nil {
			return err
		}
		s.printf("update topic perm from %d to %d in %s success.\n", old, perm, addr)
		all = append(all, topicPerm{topic, addr, old, perm})
		return nil
	}); err != nil {
		return err
	}
	return s.report(all)
}

// routedTopic returns a topic's current configuration on a master. If the master does not return it, it is taken from
// the master's entry in the topic route, or else from the first entry.
func (s *session) routedTopic(addr string, route *protocol.TopicRoute, topic string) *protocol.TopicConfig {
	if cfg := s.topicAt(addr, topic); cfg != nil {
		cfg.TopicName, cfg.Attributes = topic, map[string]string{} // omitted attributes stay unchanged
		return cfg
	}
	queues := route.QueueDatas[0]
	for _, q := range route.QueueDatas {
		if q.BrokerName == masterOf(route, addr) {
			queues = q
		}
	}
	cfg := protocol.NewTopicConfig(topic, queues.ReadQueueNums, queues.WriteQueueNums, queues.Perm)
	cfg.TopicSysFlag = queues.TopicSysFlag
	return cfg
}

// masterOf returns the Broker name whose master in the topic route has addr, or "".
func masterOf(route *protocol.TopicRoute, addr string) string {
	for _, b := range route.BrokerDatas {
		if b.BrokerAddrs[adminclient.MasterID] == addr {
			return b.BrokerName
		}
	}
	return ""
}

func (s *session) updateTopicPermAt(addr string, route *protocol.TopicRoute, topic string, perm int32) error {
	if masterOf(route, addr) == "" {
		return s.abort("updateTopicPerm error broker not exit or broker is not master!.\n")
	}
	cfg := s.routedTopic(addr, route, topic)
	old := cfg.Perm
	if old == perm {
		s.printf("new perm equals to the old one!\n")
		return s.report([]topicPerm{})
	}
	s.warnIfPermMovesKeys(topic, route, perm, addr)
	cfg.Perm = perm
	if err := s.createTopic(addr, cfg); err != nil {
		return err
	}
	s.printf("update topic perm from %d to %d in %s success.\n%s.\n", old, perm, addr, cfg)
	return s.report([]topicPerm{{topic, addr, old, perm}})
}
