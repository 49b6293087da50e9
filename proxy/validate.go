// SPDX-License-Identifier: Apache-2.0

// validate.go: validates topic names, consumer group names and request sizes. Java: GrpcValidator.

package proxy

import (
	"strings"
	"unicode"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rocketd/protocol/message"
)

const (
	maxTopicLength = 127
	maxGroupLength = message.MaxRetryTopicBytes - len(message.RetryPrefix)
	namePattern    = `^[%|a-zA-Z0-9_-]+$`
)

func checkTopic(r *v2.Resource) (string, error) {
	name := r.GetName()
	switch {
	case isBlank(name):
		return "", reject(v2.Code_ILLEGAL_TOPIC, "The specified topic is blank")
	case !isName(name):
		return "", reject(v2.Code_ILLEGAL_TOPIC, "The specified topic[%s] contains illegal characters, allowing only %s", clipName(name), namePattern)
	case len(name) > maxTopicLength:
		return "", reject(v2.Code_ILLEGAL_TOPIC, "The specified topic is longer than topic max length %d.", maxTopicLength)
	case message.IsSystemTopic(name):
		return "", reject(v2.Code_ILLEGAL_TOPIC, "cannot access system topic")
	}
	return name, nil
}

func checkGroup(r *v2.Resource) (string, error) {
	name := r.GetName()
	switch {
	case isBlank(name):
		return "", reject(v2.Code_ILLEGAL_CONSUMER_GROUP, "the specified group is blank")
	case !isName(name):
		return "", reject(v2.Code_ILLEGAL_CONSUMER_GROUP, "the specified group[%s] contains illegal characters, allowing only %s", clipName(name), namePattern)
	case len(name) > maxGroupLength:
		return "", reject(v2.Code_ILLEGAL_CONSUMER_GROUP, "the specified group[%s] is longer than group max length: %d.", clipName(name), maxGroupLength)
	case message.IsSystemGroup(name):
		return "", reject(v2.Code_ILLEGAL_CONSUMER_GROUP, "cannot use system consumer group")
	}
	return name, nil
}

func checkTopicAndGroup(t, g *v2.Resource) (topic, group string, err error) {
	if topic, err = checkTopic(t); err == nil {
		group, err = checkGroup(g)
	}
	return topic, group, err
}

// maxEntries limits the messages or receipts in one call, each of which costs far more memory than its encoded size.
const maxEntries = 10_000

func checkEntries(count int) error {
	if count > maxEntries {
		return reject(v2.Code_BAD_REQUEST, "too many messages in one request, max is %d", maxEntries)
	}
	return nil
}

func isName(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool {
		return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("%|_-", r)
	})
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

func hasControl(text string) bool { return strings.ContainsFunc(text, unicode.IsControl) }

// clipName limits the length of a name that is quoted in an error.
func clipName(name string) string { return name[:min(len(name), 2*maxTopicLength)] }
