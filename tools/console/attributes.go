// SPDX-License-Identifier: Apache-2.0

// attributes.go: the attributes of a topic or consumer group in its form and preview.

package console

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"

	"rocketd/internal/model/attribute"
	"rocketd/protocol"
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

// addAttributeField adds the field with the attributes that all configs share.
func (e *editor[C]) addAttributeField(f *form, configs []*C) {
	known := slices.DeleteFunc(slices.Sorted(maps.Keys(e.schema)), func(key string) bool { return key == attribute.MessageType })
	hint, shared := i18n.T("One name=value per line. Names: {1}", strings.Join(known, ", ")), e.otherAttributes(configs[0])
	if slices.ContainsFunc(configs, func(cfg *C) bool { return !maps.Equal(shared, e.otherAttributes(cfg)) }) {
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
		switch {
		case (*current)[key] == value:
		case create && value == "":
			delete(*current, key)
		case strings.ContainsFunc(value, func(r rune) bool { return r == ',' || unicode.IsControl(r) }): // a comma separates attributes in a request
			return invalid("attributes", i18n.T("The value of {1} must not contain a comma or a control character.", key))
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
