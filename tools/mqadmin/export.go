// SPDX-License-Identifier: Apache-2.0

// export.go: writes a cluster's topics, consumer groups and configuration to files: exportMetadata, exportConfigs.
// Java: ExportMetadataCommand, ExportConfigsCommand. Codes: 21, 26, 106, 201, 305.

package mqadmin

import (
	"maps"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const exportFolder = "/tmp/rocketmq/export"

func exportMetadataCommand() *command {
	return &command{
		name: "exportMetadata", class: "ExportMetadataCommand", text: "Export metadata.", run: exportMetadata,
		options: []option{
			{short: "c", long: "clusterName", arg: true, text: "choose a cluster to export"},
			{short: "b", long: "brokerAddr", arg: true, text: "choose a broker to export"},
			{short: "f", long: "filePath", arg: true, text: "export metadata.json path | default /tmp/rocketmq/export"},
			{short: "t", long: "topic", text: "only export topic metadata"},
			{short: "g", long: "subscriptionGroup", text: "only export subscriptionGroup metadata"},
			{short: "s", long: "specialTopic", text: "need retryTopic and dlqTopic"},
		},
	}
}

// metadata is a cluster's topics and consumer groups. Queue counts are summed over all masters.
type metadata struct {
	ExportTimeMs           int64                            `json:"exportTime"`
	SubscriptionGroupTable map[string]*protocol.GroupConfig `json:"subscriptionGroupTable,omitzero"`
	TopicConfigTable       map[string]*protocol.TopicConfig `json:"topicConfigTable,omitzero"`
}

func exportMetadata(s *session, o parsedOptions) error {
	s.Timeout = 2 * adminclient.CallTimeout // the topic and group tables can be large
	if o.has("b") {
		return s.exportTable(o)
	}
	if !o.has("c") {
		return s.abortWithHelp(exportMetadataCommand())
	}
	masters, err := s.masters(o.text("c"))
	if err != nil {
		return err
	}
	all := metadata{ExportTimeMs: s.Clock.Now().UnixMilli()}
	name := "metadata.json"
	switch {
	case o.has("t"):
		name, all.TopicConfigTable = "topic.json", map[string]*protocol.TopicConfig{}
	case o.has("g"):
		name, all.SubscriptionGroupTable = "subscriptionGroup.json", map[string]*protocol.GroupConfig{}
	default:
		all.TopicConfigTable, all.SubscriptionGroupTable = map[string]*protocol.TopicConfig{}, map[string]*protocol.GroupConfig{}
	}
	for _, addr := range masters {
		if err := s.addMetadata(&all, addr, o.has("s")); err != nil {
			return err
		}
	}
	return s.export(o, name, all, "\n")
}

func (s *session) addMetadata(all *metadata, addr string, special bool) error {
	if all.TopicConfigTable != nil {
		table, err := s.userTopics(addr, special)
		if err != nil {
			return err
		}
		for name, cfg := range table.TopicConfigTable {
			if other := all.TopicConfigTable[name]; other != nil {
				cfg.ReadQueueNums += other.ReadQueueNums
				cfg.WriteQueueNums += other.WriteQueueNums
			}
			all.TopicConfigTable[name] = cfg
		}
	}
	if all.SubscriptionGroupTable != nil {
		table, err := s.userGroups(addr)
		if err != nil {
			return err
		}
		for name, cfg := range table.SubscriptionGroupTable {
			if other := all.SubscriptionGroupTable[name]; other != nil {
				cfg.RetryQueueNums += other.RetryQueueNums
			}
			all.SubscriptionGroupTable[name] = cfg
		}
	}
	return nil
}

// topicTable is a TopicConfigTable without the fields for static topics.
type topicTable struct {
	DataVersion      protocol.DataVersion             `json:"dataVersion"`
	TopicConfigTable map[string]*protocol.TopicConfig `json:"topicConfigTable"`
}

// exportTable writes one Broker's topic table (-t) or consumer group table (-g).
func (s *session) exportTable(o parsedOptions) error {
	switch {
	case o.has("t"):
		table, err := s.userTopics(o.text("b"), o.has("s"))
		if err != nil {
			return err
		}
		return s.export(o, "topic.json", topicTable{table.DataVersion, table.TopicConfigTable}, "")
	case o.has("g"):
		table, err := s.userGroups(o.text("b"))
		if err != nil {
			return err
		}
		return s.export(o, "subscriptionGroup.json", table, "")
	}
	s.failed, s.abortReason = true, "With -b, give -t for the topics or -g for the groups."
	return nil
}

// userTopics returns a Broker's topics without system topics. special includes retry and dead-letter topics.
func (s *session) userTopics(addr string, special bool) (*protocol.TopicConfigTable, error) {
	table, err := s.TopicsAt(addr)
	if err != nil {
		return nil, err
	}
	system, err := adminclient.Decode[protocol.TopicList](s.CallServer(addr, adminclient.Request(protocol.GetSystemTopicListFromBroker, protocol.Empty{})))
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(table.TopicConfigTable, func(name string, cfg *protocol.TopicConfig) bool {
		return slices.Contains(system.TopicList, name) || message.IsSystemTopic(name) ||
			!special && (message.IsRetryTopic(name) || message.IsDLQTopic(name)) || cfg.Perm < 0 || cfg.Perm >= protocol.PermPriority
	})
	return table, nil
}

func (s *session) userGroups(addr string) (*protocol.GroupConfigTable, error) {
	table, err := s.GroupsAt(addr)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(table.SubscriptionGroupTable, func(name string, _ *protocol.GroupConfig) bool { return message.IsSystemGroup(name) })
	return table, nil
}

// export writes content as JSON to a file in the directory -f.
func (s *session) export(o parsedOptions, name string, content any, end string) error {
	folder := exportFolder
	if o.has("f") {
		folder = o.text("f")
	}
	text, err := fastjson.MarshalPretty(content)
	if err != nil {
		return err
	}
	if err := writeInto(folder, name, text); err != nil {
		return err
	}
	s.printf("export %s success%s", folder+"/"+name, multiline(end))
	return s.report(content)
}

func exportConfigsCommand() *command {
	return &command{
		name: "exportConfigs", class: "ExportConfigsCommand", text: "Export configs.", run: exportConfigs,
		options: []option{
			{short: "c", long: "clusterName", arg: true, required: true, text: "choose a cluster to export"},
			{short: "f", long: "filePath", arg: true, text: "export configs.json path | default /tmp/rocketmq/export"},
		},
	}
}

// clusterConfigs is what exportConfigs writes.
type clusterConfigs struct {
	BrokerConfigs map[string]map[string]string `json:"brokerConfigs"`
	ClusterScale  struct {
		MasterBrokerSize int `json:"masterBrokerSize"`
		NamesrvSize      int `json:"namesrvSize"`
		SlaveBrokerSize  int `json:"slaveBrokerSize"`
	} `json:"clusterScale"`
}

// exportedSettings are the configuration keys that exportConfigs includes, as in Java.
var exportedSettings = []string{
	"brokerClusterName", "brokerId", "brokerName", "brokerRole", "fileReservedTime", "filterServerNums", "flushDiskType", "maxMessageSize", "messageDelayLevel",
	"msgTraceTopicName", "slaveReadEnable", "traceOn", "traceTopicEnable", "useTLS", "autoCreateTopicEnable", "autoCreateSubscriptionGroup",
}

func exportConfigs(s *session, o parsedOptions) error {
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	masters, err := s.masters(o.text("c"))
	if err != nil {
		return err
	}
	all := clusterConfigs{BrokerConfigs: map[string]map[string]string{}}
	all.ClusterScale.NamesrvSize, all.ClusterScale.MasterBrokerSize = len(s.Names), len(masters)
	for _, name := range info.ClusterAddrTable[o.text("c")] {
		for id := range info.BrokerAddrTable[name].BrokerAddrs {
			if id != adminclient.MasterID {
				all.ClusterScale.SlaveBrokerSize++
			}
		}
	}
	for _, addr := range masters {
		found, err := s.ConfigAt(addr, protocol.GetBrokerConfig)
		if err != nil {
			return err
		}
		maps.DeleteFunc(found, func(key, _ string) bool { return !slices.Contains(exportedSettings, key) })
		all.BrokerConfigs[found["brokerName"]] = found
	}
	return s.export(o, "configs.json", all, "")
}
