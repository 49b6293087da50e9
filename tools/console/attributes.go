// SPDX-License-Identifier: Apache-2.0

// attributes.go: the attributes of a topic or consumer group in its form and preview.

package console

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// shownField is the hidden field with the attributes that the form showed. Only the lines that the user has changed
// take effect, so each Broker keeps the attributes in which it differs from the others.
const shownField = "shownAttributes"

// otherAttributes returns a copy of cfg's attributes without the message type, which has its own field.
func (e *editor[C]) otherAttributes(cfg *C) map[string]string {
	others := maps.Clone(*e.attributes(cfg))
	delete(others, attribute.MessageType)
	return others
}

// hasField reports whether an attribute has a form field of its own.
func (e *editor[C]) hasField(key string) bool {
	return key == attribute.MessageType || slices.ContainsFunc(e.settings, func(s setting[C]) bool { return s.attribute == key })
}

var attributeDescriptions = map[string]i18n.Phrase{
	attribute.CleanupPolicy:             i18n.T("DELETE, or COMPACTION to keep messages without a time limit. Only at creation."),
	attribute.QueueType:                 i18n.T("SimpleCQ, or BatchCQ on Apache RocketMQ. Only at creation."),
	attribute.DedupWindow:               i18n.T("For how many seconds, up to 3,600, a producer's retry is not stored again."),
	attribute.GroupFailover:             i18n.T("true sends a message group to another Broker while its own is down, which can break its order."),
	"lite.topic.expiration":             i18n.T("Minutes after its last message until a lite topic is deleted, even if it is not consumed. -1 is never."),
	attribute.ConsumeFrom:               i18n.T("The start in queues without an offset: earliest, latest, or a time such as 2026-01-31T08:00:00+08:00."),
	attribute.ConsumeTopics:             i18n.T("The group's topics, separated by semicolons. It has a lag in them before its consumers start."),
	attribute.SubscriptionHold:          i18n.T("false skips a message that only another member of the group subscribes to."),
	attribute.OrderBy:                   i18n.T("key, or queue to keep the order of all message groups in a queue of an ordered group."),
	"priority.factor":                   i18n.T("The percentage of pops that follow the priorities of a PRIORITY topic."),
	"lite.bind.topic":                   i18n.T("The parent topic whose lite topics the group consumes."),
	"lite.sub.model":                    i18n.T("Shared, or Exclusive for one subscriber per lite topic."),
	"lite.sub.wildcard":                 i18n.T("With any value, the group receives all lite topics without subscribing."),
	"lite.sub.client.quota":             i18n.T("The most lite topics per client."),
	"lite.sub.reset.offset.exclusive":   i18n.T("true starts again at the oldest message when a subscriber is replaced."),
	"lite.sub.reset.offset.unsubscribe": i18n.T("true starts again at the oldest message after an unsubscription."),
}

// attributeHelp lists the attributes that the field Attributes accepts.
func (e *editor[C]) attributeHelp() section {
	s := section{Title: i18n.T("Available attributes"), Folded: true, Columns: []column{textColumn(i18n.T("Name")), textColumn(i18n.T("Effect"))}}
	for _, key := range slices.DeleteFunc(slices.Sorted(maps.Keys(e.schema)), e.hasField) {
		s.add(text(key), text(attributeDescriptions[key]))
	}
	return s
}

// addAttributeField adds the field with the attributes that all configs share.
func (e *editor[C]) addAttributeField(f *form, configs []*C) {
	listed := func(cfg *C) map[string]string {
		attributes := maps.Clone(*e.attributes(cfg))
		maps.DeleteFunc(attributes, func(key, _ string) bool { return e.hasField(key) })
		return attributes
	}
	hint, shared := i18n.T("One name=value per line."), listed(configs[0])
	if slices.ContainsFunc(configs, func(cfg *C) bool { return !maps.Equal(shared, listed(cfg)) }) {
		hint = i18n.T("Attributes that differ between Brokers are not listed, and keep their values. {1}", hint)
	}
	var lines string
	for _, key := range slices.Sorted(maps.Keys(shared)) {
		if !slices.ContainsFunc(configs, func(cfg *C) bool { return (*e.attributes(cfg))[key] != shared[key] }) {
			lines += key + "=" + shared[key] + "\n"
		}
	}
	f.Hidden.Set(shownField, lines)
	f.Fields = append(f.Fields, field{Label: i18n.T("Attributes"), Name: "attributes", Type: "textarea", Value: lines, Hint: hint})
}

// parseAttributes parses lines of name=value.
func parseAttributes(lines string) (attributes map[string]string, err error) {
	attributes = map[string]string{}
	for line := range strings.Lines(lines) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		key, value, _ := strings.Cut(line, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if value == "" || attributes[key] != "" || key == attribute.MessageType {
			err = invalid("attributes", i18n.T("An attribute needs the form name=value, with a unique name other than message.type: {1}", line))
		}
		attributes[key] = value
	}
	return attributes, err
}

// attributeChanges returns what turns old into next, as a Broker expects it: "+key" sets a value, and "-key" removes one.
func attributeChanges(old, next map[string]string) map[string]string {
	changes := map[string]string{}
	for key := range old {
		if _, kept := next[key]; !kept {
			changes["-"+key] = ""
		}
	}
	for key, value := range next {
		if was, set := old[key]; !set || was != value {
			changes["+"+key] = value
		}
	}
	return changes
}

// updateAttributes applies the form's changes to cfg, with the checks that the Broker would make.
func (e *editor[C]) updateAttributes(rq *request, cfg *C, create bool) error {
	shown, _ := parseAttributes(rq.form.Get(shownField)) // the user has not entered these
	entered, err := parseAttributes(rq.form.Get("attributes"))
	if err != nil {
		return err
	}
	changes, current := attributeChanges(shown, entered), e.attributes(cfg)
	for _, change := range slices.Sorted(maps.Keys(changes)) {
		key, value := change[1:], changes[change]
		lowest, highest, isNumber := e.schema.Range(key)
		n, notNumber := strconv.ParseInt(value, 10, 64)
		switch {
		case (*current)[key] == value:
		case create && value == "":
			delete(*current, key)
		case strings.ContainsFunc(value, func(r rune) bool { return r == ',' || unicode.IsControl(r) }): // a comma separates attributes in a request
			return invalid("attributes", i18n.T("The value of {1} must not contain a comma or a control character.", key))
		case isNumber && value != "" && (notNumber != nil || n < lowest || n > highest):
			return e.errAttributeRange(key, lowest, highest)
		default:
			*current, err = e.schema.Apply(create, *current, map[string]string{change: value})
			if rejection, ok := errors.AsType[*protocol.Error](err); ok {
				return invalid("attributes", i18n.T("{1}: {2}", key, rejection.Remark))
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *editor[C]) errAttributeRange(key string, lowest, highest int64) error {
	if at := slices.IndexFunc(e.settings, func(s setting[C]) bool { return s.attribute == key }); at >= 0 {
		return invalid("attributes", i18n.T("Set {1} in the field \"{2}\", which accepts a unit.", key, e.settings[at].label))
	}
	if highest == math.MaxInt64 {
		return invalid("attributes", i18n.T("{1} must be a number of at least {2}.", key, lowest))
	}
	return invalid("attributes", i18n.T("{1} must be a number from {2} to {3}.", key, lowest, highest))
}

// rejectOnJava returns an error if changes set an attribute of rocketd on a Broker that runs Apache RocketMQ.
func (e *editor[C]) rejectOnJava(b *doctor.Broker, changes map[string]string) error {
	for _, key := range e.schema.Own() {
		if changes["+"+key] != "" && rocketdVersion(b) == "" {
			name := "attributes"
			if at := slices.IndexFunc(e.settings, func(s setting[C]) bool { return s.attribute == key }); at >= 0 {
				name = e.settings[at].name
			}
			return invalid(name, i18n.T("{1} runs Apache RocketMQ, which does not have the attribute {2}.", b.Name, key))
		}
	}
	return nil
}

// formatAttributes joins attributes or their changes as "key=value,+key=value,-key".
func formatAttributes(attributes map[string]string) string {
	all := slices.Sorted(maps.Keys(attributes))
	for i, key := range all {
		if !strings.HasPrefix(key, "-") {
			all[i] += "=" + attributes[key]
		}
	}
	return strings.Join(all, ",")
}
