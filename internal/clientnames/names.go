// SPDX-License-Identifier: Apache-2.0

// names.go: translates single names, and the texts that contain them: message properties, recall handles and JSON.

package clientnames

import (
	"regexp"
	"strings"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const maxGroupBytes = message.MaxRetryTopicBytes - len(message.RetryPrefix)

// names translates the names of one request or response.
type names struct {
	ns       string
	strips   bool   // from stored names to the client's; otherwise the reverse
	popGroup string // the client's name of a group whose POP retry topics the request may name
	replies  bool   // the request is a reply, whose topic belongs to the cluster

	sawStored      bool  // a name had the namespace already
	sawStoredGroup bool  // so had the name of a group
	err            error // a stored name is too long
}

func toClient(ns string) *names { return &names{ns: ns, strips: true} }

// qualify returns a stored name, and records an error if it exceeds limit.
func (n *names) qualify(kind, name string, limit int) string {
	stored := namespace.Qualify(n.ns, name)
	if stored == name {
		n.sawStored = n.sawStored || namespace.Of(name) == n.ns
		return name
	}
	if len(stored) > limit && n.err == nil {
		n.err = protocol.Errorf(protocol.InvalidParameter, "the %s %.255s is too long: in the namespace %s, its name may have at most %d characters",
			kind, name, n.ns, limit-len(n.ns)-len(namespace.Separator))
	}
	return stored
}

func (n *names) group(name string) string {
	if n.strips {
		return namespace.Strip(n.ns, name)
	}
	n.sawStoredGroup = n.sawStoredGroup || namespace.Of(name) == n.ns
	return n.qualify("group", name, maxGroupBytes)
}

// topic also translates both names in a POP retry topic, %RETRY%group_topic or %RETRY%group+topic.
func (n *names) topic(name string) string {
	if n.strips {
		name = namespace.Strip(n.ns, name)
		if message.IsRetryTopic(name) {
			name = strings.Replace(name, "_"+n.ns+namespace.Separator, "_", 1)
			name = strings.Replace(name, "+"+n.ns+namespace.Separator, "+", 1)
		}
		return name
	}
	if n.replies && strings.HasSuffix(name, message.ReplyTopicSuffix) {
		return name
	}
	if !strings.HasPrefix(name, namespace.Separator) {
		return n.qualify("topic", name, message.MaxTopicBytes)
	}
	if rest, retry := strings.CutPrefix(name, message.RetryPrefix); retry {
		if group, topic, ok := strings.Cut(rest, "+"); ok {
			return message.PopRetryTopicV2(n.qualify("topic", topic, message.MaxRetryTopicBytes), n.group(group))
		}
		if topic, ok := strings.CutPrefix(rest, n.popGroup+"_"); ok && n.popGroup != "" {
			return message.PopRetryTopic(n.qualify("topic", topic, message.MaxRetryTopicBytes), n.group(n.popGroup))
		}
	}
	return n.qualify("topic", name, message.MaxRetryTopicBytes)
}

// rule translates one value.
type rule func(n *names, value string) string

// each applies a rule to the names in a list.
func each(rename rule) rule {
	return func(n *names, list string) string {
		all := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ';' })
		for i, name := range all {
			all[i] = rename(n, strings.TrimSpace(name))
		}
		if strings.Contains(list, ";") {
			return strings.Join(all, ";")
		}
		return strings.Join(all, ",")
	}
}

// lightQueues translates INNER_MULTI_DISPATCH. Its positions match those of INNER_MULTI_QUEUE_OFFSET.
func (n *names) lightQueues(list string) string {
	all := strings.Split(list, ",")
	for i, name := range all {
		if strings.HasPrefix(name, message.LMQPrefix) {
			all[i] = n.topic(name)
		}
	}
	return strings.Join(all, ",")
}

// properties translates the values that propertyRules lists. It copies the text only if one changes.
func (n *names) properties(text string) string {
	var out strings.Builder
	copied, at := 0, 0
	for pair := range strings.SplitSeq(text, "\x02") {
		name, value, _ := strings.Cut(pair, "\x01")
		if rename := propertyRules[name]; rename != nil && value != "" {
			if translated := rename(n, value); translated != value {
				out.WriteString(text[copied : at+len(name)+1])
				out.WriteString(translated)
				copied = at + len(pair)
			}
		}
		at += len(pair) + 1
	}
	if copied == 0 {
		return text
	}
	out.WriteString(text[copied:])
	return out.String()
}

// recallHandle leaves a malformed handle to the handler.
func (n *names) recallHandle(text string) string {
	handle, err := protocol.ParseRecallHandle(text)
	if err != nil {
		return text
	}
	handle.Topic = n.topic(handle.Topic)
	return handle.String()
}

// The JSON that Brokers and clients exchange has objects as keys, and members that rocketd does not know, so these
// expressions translate it as text. Neither matches inside a string, where quotes are escaped.
var (
	storedNameInJSON = regexp.MustCompile(`"[\w|$+%-]*%[\w|$+%-]*"`)
	topicInJSON      = regexp.MustCompile(`"topic"\s*:\s*"[\w|$+%-]+"`)
)

// stripJSON translates each string that is a stored name of the namespace.
func (n *names) stripJSON(body []byte) []byte {
	return storedNameInJSON.ReplaceAllFunc(body, func(quoted []byte) []byte {
		return []byte(`"` + n.topic(string(quoted[1:len(quoted)-1])) + `"`)
	})
}

// qualifyJSON translates the topics in a client's report of its subscriptions and queues.
func (n *names) qualifyJSON(body []byte) []byte {
	return topicInJSON.ReplaceAllFunc(body, func(member []byte) []byte {
		return []byte(`"topic":"` + n.topic(strings.Split(string(member), `"`)[3]) + `"`)
	})
}
