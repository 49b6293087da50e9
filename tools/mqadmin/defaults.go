// SPDX-License-Identifier: Apache-2.0

// defaults.go: as in Java, updateTopic and updateSubGroup replace all settings, so a setting whose option is omitted is
// reset to its default. Unlike Java, they warn about each setting that this changes, and --keep keeps those settings.
// Codes: 21, 201, 351.

package mqadmin

import (
	"cmp"
	"fmt"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

var keepOption = option{long: "keep", extension: true, text: "Keep the current value of each omitted option"}

// configure returns the configuration for each Broker. With --keep, apply gets the Broker's current configuration, or
// another Broker's if it has none; otherwise it gets nil. An error changes no Broker.
func configure[C any](o parsedOptions, addrs []string, read func(addr string) (*C, error), apply func(base *C, exists bool) (*C, error)) (map[string]*C, error) {
	configs := map[string]*C{}
	var other *C
	var err error
	for _, addr := range addrs {
		if o.has("keep") {
			if configs[addr], err = read(addr); err != nil {
				return nil, fmt.Errorf("--keep: nothing was changed, because the current settings at %s cannot be read: %w", addr, err)
			}
			other = cmp.Or(other, configs[addr])
		}
	}
	if o.has("keep") && other == nil && len(addrs) > 0 {
		return nil, fmt.Errorf("--keep: nothing was changed, because the topic or group does not exist at %s: check its name, or omit --keep to create it", strings.Join(addrs, ", "))
	}
	for _, addr := range addrs {
		if configs[addr], err = apply(cmp.Or(configs[addr], other), configs[addr] != nil); err != nil {
			return nil, err
		}
	}
	return configs, nil
}

// attributeChanges returns the attributes for a request: the changes in text, and all current ones if the Broker lacks
// the topic or group. A Broker keeps the attributes that a request omits.
func attributeChanges(text string, current map[string]string, exists bool) (map[string]string, error) {
	changes, err := parseAttributes(text)
	if err != nil || exists {
		return changes, err
	}
	for key, value := range current {
		if _, deleted := changes["-"+key]; deleted {
			delete(changes, "-"+key)
		} else if _, set := changes["+"+key]; !set {
			changes["+"+key] = value
		}
	}
	return changes, nil
}

// optionValue is the value of an option before and after an update.
type optionValue struct {
	option   string
	old, now any
}

// warnResetSettings warns about the settings of a topic or group that were reset because their options were omitted.
func (s *session) warnResetSettings(o parsedOptions, what, addr string, settings []optionValue) {
	var lost []string
	for _, set := range settings {
		if !o.has(set.option) && set.old != set.now {
			lost = append(lost, fmt.Sprintf("-%s %v (now %v)", set.option, set.old, set.now))
		}
	}
	if len(lost) > 0 && !o.has("keep") {
		s.warn(fmt.Errorf("%s at %s: omitted options were reset to their defaults; it had %s. --keep keeps them", what, addr, strings.Join(lost, ", ")))
	}
}

// topicAt returns a topic's configuration on one Broker, or nil if the topic is missing or the Broker is older than
// 5.0.
func (s *session) topicAt(addr, topic string) *protocol.TopicConfig {
	resp, err := s.Send(addr, adminclient.Request(protocol.GetTopicConfig, protocol.GetTopicConfigHeader{Topic: topic}))
	cfg := new(protocol.TopicConfig)
	if err != nil || resp.Code != protocol.Success || len(resp.Body) == 0 || fastjson.Unmarshal(resp.Body, cfg) != nil {
		return nil
	}
	return cfg
}

// topicConfigs returns the configuration that updateTopic sends to each Broker.
func (s *session) topicConfigs(o parsedOptions, addrs []string) (map[string]*protocol.TopicConfig, error) {
	return configure(o, addrs, func(addr string) (*protocol.TopicConfig, error) {
		if cfg := s.topicAt(addr, o.text("t")); cfg != nil {
			return cfg, nil
		}
		all, err := s.TopicsAt(addr) // tells a missing topic from a failed request
		if err != nil {
			return nil, err
		}
		return all.TopicConfigTable[o.text("t")], nil
	}, func(base *protocol.TopicConfig, exists bool) (*protocol.TopicConfig, error) {
		return topicOf(o, base, exists)
	})
}

// replaceTopic creates or updates a topic, and warns about settings that the update reset to their defaults.
func (s *session) replaceTopic(o parsedOptions, addr string, cfg *protocol.TopicConfig) error {
	old := s.topicAt(addr, cfg.TopicName)
	if err := s.createTopic(addr, cfg); err != nil || old == nil {
		return err
	}
	s.warnResetSettings(o, "topic "+cfg.TopicName, addr, []optionValue{
		{"r", old.ReadQueueNums, cfg.ReadQueueNums}, {"w", old.WriteQueueNums, cfg.WriteQueueNums}, {"p", old.Perm, cfg.Perm}, {"o", old.Order, cfg.Order},
		{"u", old.TopicSysFlag&protocol.TopicFlagUnit != 0, cfg.TopicSysFlag&protocol.TopicFlagUnit != 0},
		{"s", old.TopicSysFlag&protocol.TopicFlagUnitSub != 0, cfg.TopicSysFlag&protocol.TopicFlagUnitSub != 0},
	})
	return nil
}

// groupAt returns a consumer group's configuration on one Broker, or nil if the group is missing.
func (s *session) groupAt(addr, group string) (*protocol.GroupConfig, error) {
	table, err := adminclient.Decode[protocol.GroupConfigTable](s.CallBroker(addr, adminclient.Request(protocol.GetAllSubscriptionGroupConfig, protocol.Empty{})))
	if err != nil {
		return nil, err
	}
	return table.SubscriptionGroupTable[group], nil
}

// retryOption formats a retry policy as the value of -p.
func retryOption(p *protocol.RetryPolicy) string {
	if p == nil || *p == (protocol.RetryPolicy{Type: protocol.RetryCustomized}) {
		return "none"
	}
	text, _ := fastjson.Marshal(p) // cannot fail: p was decoded from JSON
	return string(text)
}

// warnResetGroupSettings warns about group settings that were reset because their options were omitted.
func (s *session) warnResetGroupSettings(o parsedOptions, addr string, old, now *protocol.GroupConfig) {
	if old == nil {
		return
	}
	s.warnResetSettings(o, "group "+now.GroupName, addr, []optionValue{
		{"s", old.ConsumeEnable, now.ConsumeEnable}, {"m", old.ConsumeFromMinEnable, now.ConsumeFromMinEnable},
		{"d", old.ConsumeBroadcastEnable, now.ConsumeBroadcastEnable}, {"o", old.ConsumeMessageOrderly, now.ConsumeMessageOrderly},
		{"q", old.RetryQueueNums, now.RetryQueueNums}, {"r", old.RetryMaxTimes, now.RetryMaxTimes},
		{"p", retryOption(old.GroupRetryPolicy), retryOption(now.GroupRetryPolicy)}, {"i", old.BrokerID, now.BrokerID},
		{"w", old.WhichBrokerWhenConsumeSlowly, now.WhichBrokerWhenConsumeSlowly}, {"a", old.NotifyConsumerIDsChangedEnable, now.NotifyConsumerIDsChangedEnable},
	})
}
