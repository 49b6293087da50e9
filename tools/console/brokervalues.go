// SPDX-License-Identifier: Apache-2.0

// brokervalues.go: validates the new value of a Broker setting for its preview, and shows what it puts at risk.

package console

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rocketd/broker"
	"rocketd/internal/base/settings"
	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// clampedKeys are the keys of which Brokers accept any value, but use only those in a range.
var clampedKeys = map[string]struct{ min, max int64 }{
	"diskMaxUsedSpaceRatio": {10, 95}, "diskSpaceCleanForciblyRatio": {30, 85}, "diskSpaceWarningLevelRatio": {35, 90},
}

func intValue(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // 0 for a key that is missing or not a number
	return n
}

// checkValue validates a value for a Broker with the given configuration, and returns it as the Broker will report it.
// For Apache RocketMQ it checks only the type.
func checkValue(config map[string]string, key, value string) (string, error) {
	cfg := new(broker.DefaultConfig())
	if !settings.Has(cfg, key) || (!isRocketd(config) && settings.Type(cfg, key) == "string") {
		return checkUnknownValue(config[key], value)
	}
	for _, k := range settings.Keys(cfg) {
		// Other keys can name files, which Validate would look for on this machine.
		if current, ok := config[k.Name]; ok && (k.Hot || k.Type == "int" || k.Type == "long") {
			_ = settings.Set(cfg, k.Name, current) // another release's value leaves the default in place
		}
	}
	cfg.StorePathRootDir = "store" // it has no default
	before := cfg.Validate()
	err := settings.Set(cfg, key, value)
	if warning, ok := errors.AsType[*settings.Warning](err); ok {
		return "", invalid("value", i18n.T("Invalid value: {1}", warning.Problem()))
	}
	if after := cfg.Validate(); err == nil && isRocketd(config) && fmt.Sprint(after) != fmt.Sprint(before) {
		err = after
	}
	if err != nil {
		return "", invalid("value", i18n.T("Invalid value: {1}", err))
	}
	value, _ = settings.Get(cfg, key)
	if r, ok := clampedKeys[key]; ok && (intValue(value) < r.min || intValue(value) > r.max) {
		return "", invalid("value", i18n.T("{1} must be a number from {2} to {3}.", key, r.min, r.max))
	}
	return value, nil
}

// checkUnknownValue validates the value of a key that rocketd lacks. Only a boolean can be told from its old value.
func checkUnknownValue(old, value string) (string, error) {
	if old != "true" && old != "false" {
		return value, nil
	}
	if value = strings.ToLower(value); value != "true" && value != "false" {
		return "", invalid("value", i18n.T("The value must be true or false."))
	}
	return value, nil
}

// previewValue warns of what a new value does to a Broker's messages and clients.
func (rq *request) previewValue(p *plan, b *doctor.Broker, config map[string]string, key, value string) {
	old, n := intValue(config[key]), intValue(value)
	switch key {
	case "fileReservedTime":
		rq.previewReservedTime(p, b, config, value)
	case "diskSpaceCleanForciblyRatio":
		if n < old && int64(b.Disk().Percent) >= n {
			p.notice(doctor.Critical, i18n.T("The disk of {1} is above that ratio, so it will delete messages before they expire.", brokerLabel(b)))
		}
	case "diskSpaceWarningLevelRatio":
		if n < old && int64(b.Disk().Percent) >= n {
			p.notice(doctor.Critical, i18n.T("The disk of {1} is above that ratio, so it will reject sends.", brokerLabel(b)))
		}
	case "cleanFileForciblyEnable":
		if value == "true" {
			p.notice(doctor.Warning, i18n.T("A full disk will delete the oldest messages, even if they are not consumed."))
		}
	case "maxMessageSize":
		if n < old {
			p.notice(doctor.Warning, i18n.T("Messages larger than {1} will be rejected.", i18n.Bytes(n)))
		}
	case "brokerPermission":
		if int32(n)&protocol.PermWrite == 0 {
			p.notice(doctor.Critical, i18n.T("Producers cannot send to {1}.", brokerLabel(b)))
		}
		if int32(n)&protocol.PermRead == 0 {
			p.notice(doctor.Critical, i18n.T("Consumers cannot read from {1}.", brokerLabel(b)))
		}
	}
}

// previewReservedTime counts the messages of all topics that a new fileReservedTime expires.
func (rq *request) previewReservedTime(p *plan, b *doctor.Broker, config map[string]string, value string) {
	const key = "fileReservedTime"
	next := *b
	next.Config = maps.Clone(config)
	next.Config[key] = value
	// A Broker does not report whether the default of archiveUnconsumedTime was set in its file, which would keep it.
	if config["archiveUnconsumedTime"] == "-1" && config[key] == keyDocs(config)[key].byDefault {
		next.Config["archiveUnconsumedTime"] = "0"
		p.notice(doctor.Warning, i18n.T("fileReservedTime will apply to unconsumed messages too, unless the configuration file sets archiveUnconsumedTime."))
	}
	was, now := retentionOn(b, nil), retentionOn(&next, nil)
	if !now.shorterThan(was) {
		return
	}
	var h harm
	topics, err := rq.TopicsAt(b.Addr)
	if h.partial = rq.failed(b.Name, err); !h.partial {
		for _, name := range slices.Sorted(maps.Keys(topics.TopicConfigTable)) {
			cfg := topics.TopicConfigTable[name]
			if cfg == nil || rq.isBrokerTopic(name) || !retentionOn(&next, cfg.Attributes).shorterThan(retentionOn(b, cfg.Attributes)) {
				continue
			}
			rq.countExpiring(&h, b, name, retentionOn(&next, cfg.Attributes))
		}
	}
	rq.showExpiring(p, b, was, now, h)
}
