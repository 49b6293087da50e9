// SPDX-License-Identifier: Apache-2.0

// kv.go: the NameServers' key-value configuration: updateKvConfig, deleteKvConfig, updateOrderConf. Java:
// UpdateKvConfigCommand, DeleteKvConfigCommand, UpdateOrderConfCommand. Codes: 100, 101, 102.

package mqadmin

import (
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func updateKvConfigCommand() *command {
	return &command{
		name: "updateKvConfig", class: "UpdateKvConfigCommand", text: "Create or update KV config.", run: updateKvConfig,
		options: []option{
			{short: "s", long: "namespace", arg: true, required: true, text: "set the namespace"},
			{short: "k", long: "key", arg: true, required: true, text: "set the key name"},
			{short: "v", long: "value", arg: true, required: true, text: "set the key value"},
		},
	}
}

func updateKvConfig(s *session, o parsedOptions) error {
	err := s.CallAllNameServers(adminclient.Request(protocol.PutKVConfig,
		protocol.PutKVConfigHeader{Namespace: o.text("s"), Key: o.text("k"), Value: o.text("v")}))
	if err != nil {
		return err
	}
	s.printf("create or update kv config to namespace success.\n")
	return s.report(changedNameServers{s.Names})
}

func deleteKvConfigCommand() *command {
	return &command{
		name: "deleteKvConfig", class: "DeleteKvConfigCommand", text: "Delete KV config.", run: deleteKvConfig,
		options: []option{
			{short: "s", long: "namespace", arg: true, required: true, text: "set the namespace"},
			{short: "k", long: "key", arg: true, required: true, text: "set the key name"},
		},
	}
}

func deleteKvConfig(s *session, o parsedOptions) error {
	if err := s.CallAllNameServers(adminclient.Request(protocol.DeleteKVConfig,
		protocol.DeleteKVConfigHeader{Namespace: o.text("s"), Key: o.text("k")})); err != nil {
		return err
	}
	s.printf("delete kv config from namespace success.\n")
	return s.report(changedNameServers{s.Names})
}

func updateOrderConfCommand() *command {
	return &command{
		name: "updateOrderConf", class: "UpdateOrderConfCommand", text: "Create or update or delete order conf.", run: updateOrderConf,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "v", long: "orderConf", arg: true, text: "set order conf [eg. brokerName1:num;brokerName2:num]"},
			{short: "m", long: "method", arg: true, required: true, text: "option type [eg. put|get|delete"},
		},
	}
}

// orderConf is an ordered topic's number of queues on each Broker, as "brokerName:num;…".
type orderConf struct {
	Topic     string `json:"topic"`
	OrderConf string `json:"orderConf"`
}

func updateOrderConf(s *session, o parsedOptions) error {
	result := orderConf{Topic: o.text("t"), OrderConf: o.text("v")}
	switch o.text("m") {
	case "get":
		resp, err := s.CallNameServer(adminclient.Request(protocol.GetKVConfig,
			protocol.GetKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: result.Topic}))
		if err != nil {
			return err
		}
		result.OrderConf, _ = resp.Field("value")
		s.printf("get orderConf success. topic=[%s], orderConf=[%s] ", result.Topic, result.OrderConf)
	case "put":
		if result.OrderConf == "" {
			return adminclient.JavaError("Exception", "please set orderConf with option -v.")
		}
		if err := s.putOrder(result.Topic, result.OrderConf); err != nil {
			return err
		}
		s.printf("update orderConf success. topic=[%s], orderConf=[%s]", result.Topic, result.OrderConf)
	case "delete":
		if err := s.CallAllNameServers(adminclient.Request(protocol.DeleteKVConfig, protocol.DeleteKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: result.Topic})); err != nil {
			return err
		}
		s.printf("delete orderConf success. topic=[%s]", result.Topic)
		result.OrderConf = ""
	default:
		s.printf("%s", updateOrderConfCommand().help())
		s.failed, s.abortReason = true, "The method must be put, get or delete."
	}
	return s.report(result)
}
