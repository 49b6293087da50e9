// SPDX-License-Identifier: Apache-2.0

// inspect.go: lets a test inspect the Broker's messages, offsets and clients, and create topics.

package rmqtest

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"context"
	"fmt"
	"io"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// Message is a message as stored by the Broker.
type Message struct {
	Topic      string
	Queue      int
	Offset     int64 // queue offset, starting at 0
	Body       []byte
	Properties map[string]string // "TAGS", "KEYS" and user properties
	Retries    int               // number of times consumption was retried
}

// Offset holds a consumer group's offset in one queue, and the end of that queue.
type Offset struct {
	Topic string
	Queue int
	Next  int64 // the committed consumer offset, minus popped messages that are not yet acknowledged
	End   int64 // the offset that the next message in the queue will get
}

// CreateTopic creates a topic. Many consumers need it to exist when they start; a send creates it automatically.
func (s *Server) CreateTopic(topic string, queues int) {
	s.t.Helper()
	if !s.enter() {
		return
	}
	defer s.leave()
	if err := s.create(topic, queues); err != nil {
		s.t.Fatalf("rmqtest: %v", err)
	}
}

// Messages returns all messages of a topic in storage order. "%RETRY%group" holds a consumer group's retries, and
// "%DLQ%group" its dead letters. A delayed or scheduled message appears only once it is due.
func (s *Server) Messages(topic string) []Message {
	s.t.Helper()
	if !s.enter() {
		return nil
	}
	defer s.leave()
	st := s.broker.Store()
	var records []*message.Message
	for _, queue := range st.Queues(topic) {
		low, high, _ := st.QueueRange(topic, queue)
		inLog, _, _ := st.QueueRangeWithUnconfirmed(topic, queue)
		for offset := max(low, inLog); offset < high; offset++ {
			phyOffset, _, _, _ := st.TagsCodeAt(topic, queue, offset)
			m, err := st.Message(phyOffset)
			if err != nil {
				s.t.Errorf("rmqtest: message %d in queue %d of %s: %v", offset, queue, topic, err)
				return nil
			}
			records = append(records, m)
		}
	}
	slices.SortFunc(records, func(a, b *message.Message) int { return cmp.Compare(a.PhyOffset, b.PhyOffset) })
	var messages []Message
	for _, m := range records {
		messages = append(messages, Message{
			Topic: m.Topic, Queue: int(m.QueueID), Offset: m.QueueOffset, Body: decompressed(m),
			Properties: message.ParseProperties(m.Properties), Retries: int(m.ReconsumeTimes),
		})
	}
	return messages
}

// decompressed returns the body, decompressed if it uses zlib, the default. Other formats are returned as stored.
func decompressed(m *message.Message) []byte {
	if m.SysFlag&message.FlagCompressed == 0 {
		return m.Body
	}
	r, err := zlib.NewReader(bytes.NewReader(m.Body))
	if err != nil {
		return m.Body
	}
	body, err := io.ReadAll(r)
	if err != nil {
		return m.Body
	}
	return body
}

// Waiting returns the number of delayed messages, scheduled messages and retries that are not due yet.
func (s *Server) Waiting() int {
	if !s.enter() {
		return 0
	}
	defer s.leave()
	messages, _ := s.broker.Waiting()
	return int(messages)
}

// Offsets returns a consumer group's offsets in each queue of its topics. Clients commit their offsets every few
// seconds and at shutdown.
func (s *Server) Offsets(group string) []Offset {
	s.t.Helper()
	if !s.enter() {
		return nil
	}
	defer s.leave()
	var offsets []Offset
	for queue, at := range s.progress(group) {
		offsets = append(offsets, Offset{Topic: queue.Topic, Queue: int(queue.QueueID), Next: at.ConsumerOffset, End: at.BrokerOffset})
	}
	slices.SortFunc(offsets, func(a, b Offset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue))
	})
	return offsets
}

// InFlight returns the number of messages delivered to a consumer group but not yet acknowledged. POP consumers
// acknowledge each message; other consumers commit their offsets every few seconds. A redelivered message can briefly
// count twice, so use WaitFor after a redelivery.
func (s *Server) InFlight(group string) int {
	s.t.Helper()
	if !s.enter() {
		return 0
	}
	defer s.leave()
	var messages int64
	for _, at := range s.progress(group) {
		messages += at.PullOffset - at.ConsumerOffset
	}
	return int(messages)
}

func (s *Server) progress(group string) map[protocol.MessageQueue]protocol.ConsumeOffset {
	s.t.Helper()
	var stats protocol.ConsumeStats
	if err := s.call(protocol.NewRequest(protocol.GetConsumeStats, &protocol.ConsumeStatsHeader{ConsumerGroup: group}), &stats); err != nil {
		s.t.Errorf("rmqtest: %v", err)
	}
	return stats.OffsetTable
}

// Clients returns the number of producers and consumers of a group that are registered with the Broker. A consumer
// registers when it starts. A producer registers after a second or more, and only then can receive transaction checks.
func (s *Server) Clients(group string) int {
	s.t.Helper()
	if !s.enter() {
		return 0
	}
	defer s.leave()
	var producers protocol.ProducerConnection // stays empty if the Broker returns an error, as it does without producers
	var consumers protocol.ConsumerConnection
	_ = s.call(protocol.NewRequest(protocol.GetProducerConnectionList, &protocol.ProducerConnectionHeader{ProducerGroup: group}), &producers)
	_ = s.call(protocol.NewRequest(protocol.GetConsumerConnectionList, &protocol.ConsumerConnectionHeader{ConsumerGroup: group}), &consumers)
	return len(producers.ConnectionSet) + len(consumers.ConnectionSet)
}

// call sends an admin request to the Broker and decodes the response into body, unless body is nil.
func (s *servers) call(req *protocol.Command, body any) error {
	ctx, cancel := context.WithTimeout(auth.AsItself(context.Background()), waitTimeout)
	defer cancel()
	resp, err := s.broker.Handle(ctx, nil, req)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", protocol.RequestName(req.Code), err)
	case resp.Code != protocol.Success:
		return fmt.Errorf("%s: %s", protocol.RequestName(req.Code), resp.Remark)
	case body == nil:
		return nil
	}
	return fastjson.Unmarshal(resp.Body, body)
}

// create creates a topic and waits until the NameServer has its route.
func (s *servers) create(topic string, queues int) error { return s.createWith(topic, queues, "") }

func (s *servers) createWith(topic string, queues int, attributes string) error {
	err := s.call(protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: topic, DefaultTopic: "TBW102", ReadQueueNums: int32(queues), WriteQueueNums: int32(queues),
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag, Attributes: attributes,
	}), nil)
	if err != nil {
		return err
	}
	known := func() bool {
		resp, err := s.namesrv.Handle(context.Background(), nil, protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: topic}))
		return err == nil && resp.Code == protocol.Success
	}
	if !until(known) {
		return fmt.Errorf("the topic %s was not registered with the NameServer within %v", topic, waitTimeout)
	}
	return nil
}

// beforeRoute creates a consumer group's retry topic when a client first queries its route. The Broker would create it
// slightly later, and the client would not query again for 30 s.
func (s *servers) beforeRoute(c *remoting.Call) error {
	topic, _ := c.Request().Field("topic")
	if c.Peer() == nil || c.Request().Code != protocol.GetRouteInfoByTopic || !message.IsRetryTopic(topic) || !s.broker.Config().AutoCreateSubscriptionGroup {
		return nil
	}
	if _, byBroker := c.Request().Field(diagnostics.ScaleOutField); byBroker { // it queries the route while it creates the topic
		return nil
	}
	if s.call(protocol.NewRequest(protocol.GetTopicConfig, &protocol.GetTopicConfigHeader{Topic: topic}), nil) == nil {
		return nil
	}
	if c.Inline() {
		return remoting.OffReader
	}
	_ = s.create(topic, 1) // on failure the client gets TOPIC_NOT_EXIST
	return nil
}
