// SPDX-License-Identifier: Apache-2.0

// rejectlog.go: logs pulls and pops that are rejected until an operator changes the configuration. The Java Broker
// reports the reason only to the client.

package broker

import (
	"errors"

	"rocketd/broker/internal/clients"
	"rocketd/protocol"
)

// rejectPull logs the rejection with its remedy, at most once an hour per group and topic, and returns err.
func (b *Broker) rejectPull(h *protocol.PullHeader, err error, remedy string) error {
	return b.logRejection("pulls", h.ConsumerGroup, h.Topic, err, remedy)
}

// rejectPop logs a rejected pop with its remedy, at most once an hour per group and topic, and returns err.
func (b *Broker) rejectPop(group, topic string, err error, remedy string) error {
	return b.logRejection("pops", group, topic, err, remedy)
}

// logRejection logs a rejected pull or pop and returns err. Operators alert on the log line, so a new text needs an upgrade step.
func (b *Broker) logRejection(requests, group, topic string, err error, remedy string) error {
	named := len(group) <= clients.MaxNameBytes && len(topic) <= clients.MaxNameBytes
	if response, ok := errors.AsType[*protocol.Error](err); ok && named && b.clients.Rejections.News(group+" "+topic+" "+remedy, b.nowMs()) {
		b.log.Warn().Str("group", group).Str("topic", topic).Str("why", response.Remark).Msg("rejected a consumer group's " + requests + ": " + remedy)
	}
	return err
}
