// SPDX-License-Identifier: Apache-2.0

// increase.go: the increase of each counter between two samples of the Broker's history.

package stats

import (
	"strings"

	"rocketd/protocol/message"
)

// Increase is what was counted for a topic, or for a group in a topic, since the previous EachIncrease.
type Increase struct {
	Topic, Group string
	// Produced counts the normal and FIFO messages from producers. Other types are stored in a system topic first.
	Produced, Bytes   int64
	Delivered, Failed int64
}

// EachIncrease calls fn for every counter that has increased since the previous call. Calls must not overlap.
func (s *Stats) EachIncrease(fn func(Increase)) {
	s.puts.each(func(key item, c *counter) {
		produced := c.sent[Normal].Load().messages() + c.sent[FIFO].Load().messages()
		if messages, bytes := c.increase(produced, c.bytes.Load()); messages+bytes > 0 {
			fn(Increase{Topic: key.topic, Produced: messages, Bytes: bytes})
		}
	})
	s.gets.eachIncrease(func(key item, n int64) { fn(Increase{Topic: key.topic, Group: key.group, Delivered: n}) })
	s.sentBack.eachIncrease(func(key item, n int64) { fn(Increase{Topic: key.topic, Group: key.group, Failed: n}) })
	s.dead.eachIncrease(func(key item, n int64) {
		// Count the dead letters of orderly consumers, which arrive as a send to the retry topic. Others are in
		// sentBack.
		if group, ok := strings.CutPrefix(key.topic, message.RetryPrefix); ok && key.group == message.ClientInnerProducer {
			fn(Increase{Topic: key.topic, Group: group, Failed: n})
		}
	})
}

func (t *counters) eachIncrease(fn func(item, int64)) {
	t.each(func(key item, c *counter) {
		if n, _ := c.increase(c.messages.Load(), 0); n > 0 {
			fn(key, n)
		}
	})
}

func (c *counter) increase(messages, bytes int64) (moreMessages, moreBytes int64) {
	moreMessages, moreBytes = messages-c.reportedMessages, bytes-c.reportedBytes
	c.reportedMessages, c.reportedBytes = messages, bytes
	return moreMessages, moreBytes
}

// messages returns the number of messages, or 0 if s is nil.
func (s *sent) messages() int64 {
	if s == nil {
		return 0
	}
	n := s.extraMessages.Load()
	for i := range s.sizes {
		n += s.sizes[i].Load()
	}
	return n
}
