// SPDX-License-Identifier: Apache-2.0

// sent.go: counts and sizes of the messages that clients sent, by topic and message type. Java: BrokerMetricsManager,
// TopicMessageType.

package stats

import (
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"
)

// Kind is a message type. The names are Java's.
type Kind int

const (
	Normal Kind = iota
	FIFO
	Delay
	Transaction
	kinds

	Internal Kind = -1 // stored by the Broker itself; not counted by type
)

var kindNames = [kinds]string{"normal", "fifo", "delay", "transaction"}

func (k Kind) String() string { return kindNames[k] }

// KindOf returns the Kind for a topic's message.type attribute, or Normal if there is none for it.
func KindOf(messageType string) Kind {
	return Kind(max(slices.Index(kindNames[:], strings.ToLower(messageType)), int(Normal)))
}

// SizeBounds are the upper bounds of the message size histogram's buckets. All are powers of two.
var SizeBounds = [...]int64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20}

// sizeBuckets is a lookup table: element n is the histogram bucket of message sizes above 2^n and up to 2^(n+1).
var sizeBuckets = func() (buckets [64]uint8) {
	for n := range buckets {
		for _, bound := range SizeBounds {
			if uint64(1)<<n >= uint64(bound) {
				buckets[n]++
			}
		}
	}
	return buckets
}()

// sizeBucket returns the index of the first bound that is not below size.
func sizeBucket(size int64) uint8 {
	if size <= 1 {
		return 0
	}
	return sizeBuckets[bits.Len64(uint64(size-1))-1]
}

// sent counts the puts of one topic and message type. A put has several messages only if it is a batch.
type sent struct {
	sizes         [len(SizeBounds) + 1]atomic.Int64 // histogram of puts by their average message size
	bytes         atomic.Int64
	extraMessages atomic.Int64 // messages not counted in sizes, which counts a batch as one
	extraBytes    atomic.Int64 // bytes not counted in sizes, which counts a batch as one average message
}

func (s *sent) add(messages, bytes int64) {
	size := bytes
	if messages > 1 {
		size /= messages
		s.extraMessages.Add(messages - 1)
		s.extraBytes.Add(bytes - size)
	}
	s.sizes[sizeBucket(size)].Add(1)
	s.bytes.Add(bytes)
}

// sentAs returns the counters of a message type, and creates them on first use.
func (c *counter) sentAs(kind Kind) *sent {
	p := &c.sent[kind]
	if s := p.Load(); s != nil {
		return s
	}
	p.CompareAndSwap(nil, new(sent))
	return p.Load()
}

// Sent holds the totals of the messages of one type that clients sent to a topic.
type Sent struct {
	Topic           string
	System          bool // the topic is a system topic
	Kind            Kind
	Messages, Bytes int64

	// Sizes counts puts per bucket of SizeBounds, plus one overflow bucket. A batch counts once, with its average size.
	Sizes     [len(SizeBounds) + 1]int64
	SizeBytes int64 // the sum of the sizes counted in Sizes
}

// EachSent calls fn for every topic and message type that has been sent to.
func (s *Stats) EachSent(fn func(Sent)) {
	s.puts.each(func(key item, c *counter) {
		for kind := range c.sent {
			counted := c.sent[kind].Load()
			if counted == nil {
				continue
			}
			totals := Sent{Topic: key.topic, System: c.system, Kind: Kind(kind), Messages: counted.messages(), Bytes: counted.bytes.Load()}
			for i := range counted.sizes {
				totals.Sizes[i] = counted.sizes[i].Load()
			}
			totals.SizeBytes = totals.Bytes - counted.extraBytes.Load()
			fn(totals)
		}
	})
}

// Taken holds the totals of a group's delivered messages or dead letters in one topic.
type Taken struct {
	Topic, Group    string
	System          bool // the topic is a system topic
	Messages, Bytes int64

	Popped, PoppedBytes int64 // the messages and bytes, out of the totals, that were delivered by POP
}

// EachGot calls fn with the delivered messages of every group and topic.
func (s *Stats) EachGot(fn func(Taken)) { s.gets.eachTaken(fn) }

// EachDead calls fn with the dead letters of every group and topic.
func (s *Stats) EachDead(fn func(Taken)) { s.dead.eachTaken(fn) }

func (t *counters) eachTaken(fn func(Taken)) {
	t.each(func(key item, c *counter) {
		fn(Taken{Topic: key.topic, Group: key.group, System: c.system, Messages: c.messages.Load(), Bytes: c.bytes.Load(),
			Popped: c.popped.Load(), PoppedBytes: c.poppedBytes.Load()})
	})
}
