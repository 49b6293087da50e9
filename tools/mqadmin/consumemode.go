// SPDX-License-Identifier: Apache-2.0

// consumemode.go: setConsumeMode switches a consumer group between pull and POP. Java: SetConsumeModeSubCommand. Codes:
// 106, 401.

package mqadmin

import (
	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func setConsumeModeCommand() *command {
	return &command{
		name: "setConsumeMode", class: "SetConsumeModeSubCommand", text: "Set consume message mode. pull/pop etc.", run: setConsumeMode,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "create subscription group to which broker"},
			{short: "c", long: "clusterName", arg: true, text: "create subscription group to which cluster"},
			{short: "t", long: "topicName", arg: true, required: true, text: "topic name"},
			{short: "g", long: "groupName", arg: true, required: true, text: "consumer group name"},
			{short: "m", long: "mode", arg: true, required: true, text: "consume mode. PULL/POP"},
			{short: "q", long: "popShareQueueNum", arg: true, text: "num of queue which share in pop mode"},
		},
	}
}

func setConsumeMode(s *session, o parsedOptions) error {
	mode := protocol.RequestMode{ConsumerGroup: o.text("g"), Mode: o.text("m"), Topic: o.text("t")}
	if mode.Mode != protocol.PullMode && mode.Mode != protocol.PopMode {
		return adminclient.JavaError("IllegalArgumentException", "No enum constant org.apache.rocketmq.common.message.MessageRequestMode.%s", mode.Mode)
	}
	var err error
	if o.has("q") {
		if mode.PopShareQueueNum, err = parseInt32(o.text("q")); err != nil {
			return err
		}
	}
	if !o.has("b") && !o.has("c") {
		return s.abortWithHelp(setConsumeModeCommand())
	}
	body, err := fastjson.Marshal(mode)
	if err != nil {
		return err
	}
	brokers := []string{o.text("b")}
	if !o.has("b") {
		if brokers, err = s.mastersForChange(o.text("c")); err != nil {
			return err
		}
	}
	var done changedBrokers
	for _, addr := range brokers {
		req := adminclient.Request(protocol.SetMessageRequestMode, protocol.Empty{})
		req.Body = body
		if _, err := s.CallServer(addr, req); err != nil {
			if o.has("b") {
				return err
			}
			s.fail(err)
			continue
		}
		s.printf("set consume mode to %s success.\n", addr)
		done.Brokers = append(done.Brokers, addr)
	}
	s.printf("topic[%s] group[%s] consume mode[%s] popShareQueueNum[%d]", mode.Topic, mode.ConsumerGroup, mode.Mode, mode.PopShareQueueNum)
	return s.report(done)
}
