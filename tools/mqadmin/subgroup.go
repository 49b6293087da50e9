// SPDX-License-Identifier: Apache-2.0

// subgroup.go: consumer groups: updateSubGroup, deleteSubGroup, getConsumerConfig. Java: UpdateSubGroupSubCommand,
// DeleteSubscriptionGroupCommand, GetConsumerConfigSubCommand. Codes: 102, 106, 200, 201, 207, 215, 216.

package mqadmin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func updateSubGroupCommand() *command {
	return &command{
		name: "updateSubGroup", class: "UpdateSubGroupSubCommand", text: "Update or create subscription group.", run: updateSubGroup,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "create subscription group to which broker"},
			{short: "c", long: "clusterName", arg: true, text: "create subscription group to which cluster"},
			{short: "g", long: "groupName", arg: true, required: true, text: "consumer group name"},
			{short: "s", long: "consumeEnable", arg: true, text: "consume enable"},
			{short: "m", long: "consumeFromMinEnable", arg: true, text: "from min offset"},
			{short: "d", long: "consumeBroadcastEnable", arg: true, text: "broadcast"},
			{short: "o", long: "consumeMessageOrderly", arg: true, text: "consume message orderly"},
			{short: "q", long: "retryQueueNums", arg: true, text: "retry queue nums"},
			{short: "r", long: "retryMaxTimes", arg: true, text: "retry max times"},
			{short: "p", long: "groupRetryPolicy", arg: true, text: "the json string of retry policy ( exp: " +
				`{"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":5000,"max":7200000,"multiplier":2}} ` +
				`{"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000,5000,10000]}} )`},
			{short: "i", long: "brokerId", arg: true, text: "consumer from which broker id"},
			{short: "w", long: "whichBrokerWhenConsumeSlowly", arg: true, text: "which broker id when consume slowly"},
			{short: "a", long: "notifyConsumerIdsChanged", arg: true, text: "notify consumerId changed"},
			{long: "attributes", arg: true, text: "attribute(+a=b,+c=d,-e)"},
			keepOption,
		},
	}
}

// changedGroup is the result of updateSubGroup.
type changedGroup struct {
	Brokers []string              `json:"brokers"` // addresses of the Brokers on which the update succeeded
	Config  *protocol.GroupConfig `json:"config"`
}

func updateSubGroup(s *session, o parsedOptions) error {
	cfg, err := groupOf(o, nil, false) // rejects invalid options before any request
	addrs := []string{o.text("b")}
	switch {
	case err != nil || o.has("b"):
	case o.has("c"):
		addrs, err = s.mastersForChange(o.text("c"))
	default:
		return s.abortWithHelp(updateSubGroupCommand())
	}
	if err != nil {
		return err
	}
	configs, err := configure(o, addrs, func(addr string) (*protocol.GroupConfig, error) { return s.groupAt(addr, cfg.GroupName) },
		func(base *protocol.GroupConfig, exists bool) (*protocol.GroupConfig, error) {
			return groupOf(o, base, exists)
		})
	if err != nil {
		return err
	}
	result := changedGroup{Config: cfg}
	for _, addr := range addrs {
		switch err := s.replaceGroup(o, addr, configs[addr]); {
		case err == nil:
			s.printf("create subscription group to %s success.\n", addr)
			result.Brokers, result.Config = append(result.Brokers, addr), configs[addr]
		case o.has("b"):
			return err
		default:
			s.fail(err)
		}
	}
	s.printf("%s", groupText(result.Config))
	return s.report(result)
}

// replaceGroup creates or updates a group, and warns about settings that the update reset to their defaults.
func (s *session) replaceGroup(o parsedOptions, addr string, cfg *protocol.GroupConfig) (err error) {
	req := adminclient.Request(protocol.UpdateAndCreateSubscriptionGroup, protocol.Empty{})
	if req.Body, err = fastjson.Marshal(cfg); err != nil {
		return err
	}
	old, _ := s.groupAt(addr, cfg.GroupName) // needed only for the warning
	if _, err = s.CallServer(addr, req); err == nil {
		s.warnResetGroupSettings(o, addr, old, cfg)
	}
	return err
}

// groupOf applies the options to a copy of base, or to the defaults if base is nil. exists means that the Broker has base.
func groupOf(o parsedOptions, base *protocol.GroupConfig, exists bool) (*protocol.GroupConfig, error) {
	cfg := protocol.NewGroupConfig(o.text("g"))
	cfg.ConsumeBroadcastEnable, cfg.ConsumeFromMinEnable = false, false
	if base != nil {
		*cfg = *base
	}
	for key, field := range map[string]*bool{
		"s": &cfg.ConsumeEnable, "m": &cfg.ConsumeFromMinEnable, "d": &cfg.ConsumeBroadcastEnable,
		"o": &cfg.ConsumeMessageOrderly, "a": &cfg.NotifyConsumerIDsChangedEnable,
	} {
		if o.has(key) {
			*field = compat.ParseBool(o.text(key))
		}
	}
	var err error
	for key, field := range map[string]*int32{"q": &cfg.RetryQueueNums, "r": &cfg.RetryMaxTimes} {
		if o.has(key) {
			if *field, err = parseInt32(o.text(key)); err != nil {
				return nil, err
			}
		}
	}
	for key, field := range map[string]*int64{"i": &cfg.BrokerID, "w": &cfg.WhichBrokerWhenConsumeSlowly} {
		if o.has(key) {
			if *field, err = adminclient.LongNumber(o.text(key)); err != nil {
				return nil, err
			}
		}
	}
	if o.has("p") {
		cfg.GroupRetryPolicy = new(protocol.RetryPolicy)
		if err := fastjson.Unmarshal([]byte(o.text("p")), cfg.GroupRetryPolicy); err != nil {
			return nil, adminclient.JavaError("IllegalArgumentException", "the retry policy cannot be read: %v", err)
		}
	}
	cfg.Attributes, err = attributeChanges(o.text("attributes"), cfg.Attributes, exists)
	return cfg, err
}

// groupSettings returns a group's settings as name-value pairs in Java's order. An unset value is "null".
func groupSettings(c *protocol.GroupConfig) [][2]string {
	subscriptions := "null"
	if c.SubscriptionDataSet != nil {
		var all []string
		for _, d := range c.SubscriptionDataSet {
			all = append(all, fmt.Sprintf("SimpleSubscriptionData{topic=%s, expressionType=%s, expression=%s, version=%d}", d.Topic, d.ExpressionType, d.Expression, d.Version))
		}
		subscriptions = "[" + strings.Join(all, ", ") + "]"
	}
	return [][2]string{
		{"groupName", c.GroupName},
		{"consumeEnable", strconv.FormatBool(c.ConsumeEnable)},
		{"consumeFromMinEnable", strconv.FormatBool(c.ConsumeFromMinEnable)},
		{"consumeBroadcastEnable", strconv.FormatBool(c.ConsumeBroadcastEnable)},
		{"consumeMessageOrderly", strconv.FormatBool(c.ConsumeMessageOrderly)},
		{"retryQueueNums", strconv.Itoa(int(c.RetryQueueNums))},
		{"retryMaxTimes", strconv.Itoa(int(c.RetryMaxTimes))},
		{"groupRetryPolicy", retryPolicyText(c.GroupRetryPolicy)},
		{"brokerId", strconv.FormatInt(c.BrokerID, 10)},
		{"whichBrokerWhenConsumeSlowly", strconv.FormatInt(c.WhichBrokerWhenConsumeSlowly, 10)},
		{"notifyConsumerIdsChangedEnable", strconv.FormatBool(c.NotifyConsumerIDsChangedEnable)},
		{"groupSysFlag", strconv.Itoa(int(c.GroupSysFlag))},
		{"consumeTimeoutMinute", strconv.Itoa(int(c.ConsumeTimeoutMinute))},
		{"subscriptionDataSet", subscriptions},
		{"attributes", javaMap(c.Attributes)},
	}
}

func retryPolicyText(p *protocol.RetryPolicy) string {
	if p == nil {
		return "null"
	}
	kind, exponential, customized := "null", "null", "null"
	if p.Type != "" {
		kind = p.Type
	}
	if e := p.ExponentialRetryPolicy; e != nil {
		exponential = fmt.Sprintf("ExponentialRetryPolicy{initial=%d, max=%d, multiplier=%d}", e.InitialMs, e.MaxMs, e.Multiplier)
	}
	if c := p.CustomizedRetryPolicy; c != nil {
		var next []string
		for _, ms := range c.NextMs {
			next = append(next, strconv.FormatInt(ms, 10))
		}
		customized = "CustomizedRetryPolicy{next=[" + strings.Join(next, ", ") + "]}"
	}
	return fmt.Sprintf("GroupRetryPolicy{type=%s, exponentialRetryPolicy=%s, customizedRetryPolicy=%s}", kind, exponential, customized)
}

func groupText(c *protocol.GroupConfig) string {
	var parts []string
	for _, setting := range groupSettings(c) {
		parts = append(parts, setting[0]+"="+setting[1])
	}
	return "SubscriptionGroupConfig{" + strings.Join(parts, ", ") + "}"
}

func deleteSubGroupCommand() *command {
	return &command{
		name: "deleteSubGroup", class: "DeleteSubscriptionGroupCommand", text: "Delete subscription group from broker.", run: deleteSubGroup,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "delete subscription group from which broker"},
			{short: "c", long: "clusterName", arg: true, text: "delete subscription group from which cluster"},
			{short: "g", long: "groupName", arg: true, required: true, text: "subscription group name"},
			{short: "r", long: "removeOffset", arg: true, text: "remove offset"},
		},
	}
}

func deleteSubGroup(s *session, o parsedOptions) error {
	group, cluster, removeOffsets := o.text("g"), o.text("c"), compat.ParseBool(o.text("r"))
	remove := func(addr string) error {
		_, err := s.CallServer(addr, adminclient.Request(protocol.DeleteSubscriptionGroup, protocol.DeleteGroupHeader{GroupName: group, CleanOffset: removeOffsets}))
		if err == nil && !removeOffsets {
			s.warnOffsetsKept(addr, group)
		}
		return err
	}
	if o.has("b") {
		addr := o.text("b")
		if err := remove(addr); err != nil {
			return err
		}
		s.printf("delete subscription group [%s] from broker [%s] success.\n", group, addr)
		return s.report(changedBrokers{[]string{addr}})
	}
	if !o.has("c") {
		return s.abortWithHelp(deleteSubGroupCommand())
	}
	masters, err := s.mastersForDeletion(cluster)
	if err != nil {
		return err
	}
	if err := s.eachBroker(masters, func(addr string) error {
		if err := remove(addr); err != nil {
			return err
		}
		s.printf("delete subscription group [%s] from broker [%s] in cluster [%s] success.\n", group, addr, cluster)
		return nil
	}); err != nil {
		return err
	}
	for _, topic := range []string{message.RetryTopic(group), message.DLQTopic(group)} {
		if err := s.deleteEverywhere(topic, cluster); err != nil {
			s.fail(err)
			break
		}
	}
	return s.report(changedBrokers{masters})
}

// warnOffsetsKept warns if a Broker still has offsets of a deleted consumer group.
func (s *session) warnOffsetsKept(addr, group string) {
	stats, err := s.ConsumeStatsAt(addr, group, "")
	if err == nil && len(stats.OffsetTable) > 0 {
		s.warn(fmt.Errorf("the offsets of %s at %s are kept, so consumerProgress and the metrics may still show its lag; use -r true to delete them", group, addr))
	}
}

// deleteEverywhere deletes a topic from all Brokers of a cluster and from the NameServers. A retry topic that a Broker keeps for
// another group also keeps its route.
func (s *session) deleteEverywhere(topic, cluster string) error {
	brokers, err := s.members(cluster)
	if err != nil {
		return err
	}
	removeRoute := adminclient.Request(protocol.DeleteTopicInNamesrv, protocol.DeleteTopicInNamesrvHeader{Topic: topic})
	var kept error
	err = s.deleteOnBrokers(brokers, removeRoute, func(addr string) error {
		_, err := s.CallServer(addr, adminclient.Request(protocol.DeleteTopicInBroker, protocol.DeleteTopicHeader{Topic: topic}))
		if adminclient.CodeOf(err) == protocol.IllegalOperation {
			kept = errors.New(adminclient.ReasonOf(err))
			return nil
		}
		return err
	})
	if kept != nil {
		s.warn(kept)
	}
	if err != nil || kept != nil {
		return err
	}
	if err := s.CallAllNameServers(removeRoute); err != nil {
		return err
	}
	return s.CallAllNameServers(adminclient.Request(protocol.DeleteKVConfig, protocol.DeleteKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: topic}))
}

func getConsumerConfigCommand() *command {
	return &command{
		name: "getConsumerConfig", class: "GetConsumerConfigSubCommand", text: "Get consumer config by subscription group name.", run: getConsumerConfig,
		options: []option{{short: "g", long: "groupName", arg: true, required: true, text: "subscription group name"}},
	}
}

// consumerConfig is a consumer group's configuration on one Broker.
type consumerConfig struct {
	ClusterName string                `json:"clusterName"`
	BrokerName  string                `json:"brokerName"`
	Config      *protocol.GroupConfig `json:"config"`
}

func getConsumerConfig(s *session, o parsedOptions) error {
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	found := []consumerConfig{}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		addr, ok := adminclient.AnyAddr(info.BrokerAddrTable[name])
		if !ok {
			continue
		}
		table, err := adminclient.Decode[protocol.GroupConfigTable](s.CallBroker(addr, adminclient.Request(protocol.GetAllSubscriptionGroupConfig, protocol.Empty{})))
		if err != nil {
			return err
		}
		if cfg := table.SubscriptionGroupTable[o.text("g")]; cfg != nil {
			found = append(found, consumerConfig{clusterOf(info, name), name, cfg})
		}
	}
	if len(found) == 0 {
		s.fail(fmt.Errorf("no broker has the consumer group %s", o.text("g")))
	}
	for _, at := range found {
		s.printf("=============================%s:%s=============================\n", at.ClusterName, at.BrokerName)
		for _, setting := range groupSettings(at.Config) {
			if setting[1] == "null" {
				setting[1] = ""
			}
			s.printf("%-40s=  %s\n", setting[0], setting[1])
		}
	}
	return s.report(found)
}
