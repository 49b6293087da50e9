// SPDX-License-Identifier: Apache-2.0

// infer.go: infers a client's heartbeat from its send and receive calls until it sends its settings, which the Go and
// Python clients do only minutes after a server restart. Java's Proxy does not register such clients.

package proxy

import (
	"context"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// producerClient returns the calling client and, if it has sent no settings, registers it as a producer of topic.
func (s *Server) producerClient(ctx context.Context, topic string) *client {
	c := s.client(ctx)
	if c.currentSettings() == nil && s.clients.hasRoomFor(c) {
		c = s.register(c)
		s.infer(ctx, c, topic, func(known *protocol.Heartbeat) (isNew bool) {
			data := protocol.ProducerData{GroupName: topic}
			if slices.Contains(known.ProducerDataSet, data) {
				return false
			}
			known.ProducerDataSet = append(known.ProducerDataSet, data)
			return true
		})
	}
	return c
}

// consumerClient registers c as a subscriber of sub if it has sent no settings, and returns the registered client.
func (s *Server) consumerClient(ctx context.Context, c *client, consumer *protocol.ConsumerData, sub *protocol.SubscriptionData) *client {
	if c.currentSettings() != nil || !s.clients.hasRoomFor(c) {
		return c
	}
	c = s.register(c)
	c.isConsumer.Store(true)
	s.infer(ctx, c, sub.Topic, func(known *protocol.Heartbeat) (isNew bool) {
		if len(known.ConsumerDataSet) == 0 || known.ConsumerDataSet[0].GroupName != consumer.GroupName {
			known.ConsumerDataSet = []protocol.ConsumerData{*consumer}
		}
		subs := &known.ConsumerDataSet[0].SubscriptionDataSet
		at := slices.IndexFunc(*subs, func(old protocol.SubscriptionData) bool { return old.Topic == sub.Topic })
		if at >= 0 && (*subs)[at].SubString == sub.SubString && (*subs)[at].ExpressionType == sub.ExpressionType {
			return false
		}
		if at >= 0 {
			*subs = slices.Delete(*subs, at, at+1)
		}
		next := *sub
		next.SubVersion = s.Clock.Now().UnixMilli()
		*subs = append(*subs, next)
		return true
	})
	return c
}

// infer applies add to the client's inferred heartbeat and, if that changes it, sends the heartbeat to the Brokers.
func (s *Server) infer(ctx context.Context, c *client, topic string, add func(known *protocol.Heartbeat) (isNew bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.settings != nil || c.session.terminated { // a call that arrives after NotifyClientTermination must not rejoin the group
		return
	}
	if sc := scopeIn(ctx); c.inferred == nil || c.scope != sc {
		c.inferred, c.topics, c.scope = &protocol.Heartbeat{ClientID: c.name}, nil, sc
	}
	if !add(c.inferred) {
		return
	}
	beat, err := fastjson.Marshal(c.inferred)
	if err != nil {
		s.Log.Error().Err(err).Msg("the Proxy failed to encode the Broker heartbeat for a gRPC client that has not sent its settings")
		return
	}
	if !slices.Contains(c.topics, topic) {
		c.topics = append(slices.Clip(c.topics), topic)
	}
	c.heartbeat = beat
	topics := c.topics
	s.background(ctx, func(ctx context.Context) { // on failure, the client's next heartbeat retries
		if err := s.sendHeartbeat(ctx, c, topics, beat); err != nil {
			s.Log.Debug().Err(err).Str("client", c.name).Msg("the Proxy failed to send the Brokers a heartbeat for a gRPC client that has not sent its settings")
		}
	})
}
