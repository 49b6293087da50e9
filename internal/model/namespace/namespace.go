// SPDX-License-Identifier: Apache-2.0

// Package namespace maps between the names that a namespace's clients use and the names under which Brokers store them.
// The stored form is that of remoting's older, client-side namespaces. Java: NamespaceUtil.
package namespace

import (
	"fmt"
	"strings"

	"rocketd/protocol/message"
)

// Separator stands between a namespace and the name of its topic or group.
const Separator = "%"

// MaxBytes limits the name of a namespace, so that its topics keep half of message.MaxTopicBytes.
const MaxBytes = 63

// Validate returns an error if ns cannot be declared.
func Validate(ns string) error {
	switch {
	case len(ns) > MaxBytes:
		return fmt.Errorf("a namespace has at most %d characters, but %.80q has %d", MaxBytes, ns, len(ns))
	case message.ValidTopic(ns) != nil || strings.Contains(ns, Separator):
		return fmt.Errorf("the namespace %q must consist of letters, digits, '_', '-' and '|'", ns)
	case IsShared(ns+Separator) || ns == "RETRY" || ns == "DLQ" || ns == "LMQ":
		return fmt.Errorf("the namespace %q is reserved", ns)
	}
	return nil
}

// IsShared reports whether a topic or group belongs to the servers or to the client library, and so to no namespace. A
// cluster's reply topic is shared too, but its name does not tell it from an application's ORDER_REPLY_TOPIC.
func IsShared(name string) bool {
	return message.IsSystemTopic(name) || message.IsSystemGroup(name) || name == message.ClientInnerProducer
}

// prefixes precede the namespace in the names of retry topics, dead-letter queues and light queues.
var prefixes = [...]string{message.RetryPrefix, message.DLQPrefix, message.LMQPrefix + "$", message.LMQPrefix}

func cutPrefix(name string) (prefix, rest string) {
	if strings.HasPrefix(name, Separator) {
		for _, prefix := range prefixes {
			if rest, ok := strings.CutPrefix(name, prefix); ok {
				return prefix, rest
			}
		}
	}
	return "", name
}

// Of returns the namespace in the stored name of a topic or group, or "" for a plain name.
func Of(stored string) string {
	_, rest := cutPrefix(stored)
	if ns, _, ok := strings.Cut(rest, Separator); ok && !strings.ContainsAny(ns, "$+") && !IsShared(rest) {
		return ns
	}
	return ""
}

// Qualify returns the stored name of a topic or group of the declared namespace ns: orders becomes prod%orders, and
// %RETRY%billing becomes %RETRY%prod%billing. Shared names, and those that already have this namespace, do not change.
func Qualify(ns, name string) string {
	prefix, rest := cutPrefix(name)
	if ns == "" || rest == "" || IsShared(rest) || Of(name) == ns {
		return name
	}
	return prefix + ns + Separator + rest
}

// Strip reverses Qualify. Names outside ns do not change.
func Strip(ns, stored string) string {
	if ns == "" || Of(stored) != ns {
		return stored
	}
	prefix, rest := cutPrefix(stored)
	return prefix + rest[len(ns)+len(Separator):]
}
