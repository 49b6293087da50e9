// SPDX-License-Identifier: Apache-2.0

// resources.go: finds the names of topics and consumer groups in gRPC requests and responses, without reflection.

package proxy

import v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

// visitNames calls onResource for each Resource in a request or response, and onMessage, which may be nil, for each Message.
// A test compares it with the protocol's definition.
func visitNames(m any, onResource func(*v2.Resource), onMessage func(*v2.Message)) {
	resource := func(r *v2.Resource) {
		if r != nil {
			onResource(r)
		}
	}
	message := func(m *v2.Message) {
		if resource(m.GetTopic()); m != nil && onMessage != nil {
			onMessage(m)
		}
	}
	switch m := m.(type) {
	case *v2.SendMessageRequest:
		for _, sent := range m.GetMessages() {
			message(sent)
		}
	case interface{ GetMessage() *v2.Message }:
		message(m.GetMessage())
	case *v2.QueryRouteResponse:
		for _, queue := range m.GetMessageQueues() {
			resource(queue.GetTopic())
		}
	case *v2.QueryAssignmentResponse:
		for _, assigned := range m.GetAssignments() {
			resource(assigned.GetMessageQueue().GetTopic())
		}
	case *v2.TelemetryCommand:
		for _, topic := range m.GetSettings().GetPublishing().GetTopics() {
			resource(topic)
		}
		resource(m.GetSettings().GetSubscription().GetGroup())
		for _, entry := range m.GetSettings().GetSubscription().GetSubscriptions() {
			resource(entry.GetTopic())
		}
		message(m.GetRecoverOrphanedTransactionCommand().GetMessage())
		message(m.GetVerifyMessageCommand().GetMessage())
	default:
		if m, ok := m.(interface{ GetGroup() *v2.Resource }); ok {
			resource(m.GetGroup())
		}
		if m, ok := m.(interface{ GetTopic() *v2.Resource }); ok {
			resource(m.GetTopic())
		}
		if m, ok := m.(interface{ GetMessageQueue() *v2.MessageQueue }); ok {
			resource(m.GetMessageQueue().GetTopic())
		}
	}
}
