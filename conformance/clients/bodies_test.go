// SPDX-License-Identifier: Apache-2.0

// The scenario in which a consumer receives bodies of several sizes from the producers of all clients.

package clients

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// bodySizes surround 4 KiB, from which the remoting clients compress. The gRPC clients send bodies uncompressed.
var bodySizes = []int{4095, 4096, 4097, 64 << 10}

// bodyTopic is filled once, and read by the consumers of all cells.
type bodyTopic struct {
	fill   sync.Once
	bodies map[string]string // by message key
}

func (b *bodyTopic) sendAll(c *cell) {
	c.createTopic("NORMAL", 1)
	b.bodies = map[string]string{}
	var producers sync.WaitGroup
	for sender := range c.run.programs {
		own := map[string]string{}
		for _, size := range bodySizes {
			key := fmt.Sprint(sender.id, "-", size)
			own[key] = strings.Repeat(key, size/len(key)+1)[:size]
		}
		maps.Copy(b.bodies, own)
		producers.Go(func() {
			p, err := c.withClient(sender, "from-"+sender.id).tryStartProducer(nil, nil)
			c.setUp(err)
			for key, body := range own {
				poll(patience, func() bool { // the sender's JVM may not have been warmed up
					err = p.trySend(key, fields{"body": body})
					return err == nil
				})
				c.setUp(err)
			}
		})
	}
	producers.Wait()
}

func bodies(kind string) func(*cell) {
	return func(c *cell) {
		c.topic = "topic-bodies"
		c.bodyTopic.fill.Do(func() { c.bodyTopic.sendAll(c) })
		got, keys := c.startConsumer(fields{"kind": kind}, nil), slices.Sorted(maps.Keys(c.bodyTopic.bodies))
		missing := got.missing(keys...)
		for _, key := range keys {
			if c.check("message "+key+" is consumed", !slices.Contains(missing, key)) {
				body := got.message(key)["body"]
				c.check("message "+key+" is unchanged", body == c.bodyTopic.bodies[key], len(body), " bytes")
			}
		}
	}
}
