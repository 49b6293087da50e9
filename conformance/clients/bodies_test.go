// SPDX-License-Identifier: Apache-2.0

// The scenario in which a consumer receives bodies of several sizes from the producers of all clients.

package clients

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"rocketd/protocol"
)

// bodySizes surround 4 KiB, from which the remoting clients compress. The gRPC clients send bodies uncompressed.
var bodySizes = []int{4095, 4096, 4097, 64 << 10}

// bodyTopic is filled once, and read by the consumers of all cells.
type bodyTopic struct {
	fill   sync.Once
	bodies map[string]string // by message key
}

// sendAll sends from every client that has the compression type; "" is each client's default.
func (b *bodyTopic) sendAll(c *cell, compression string) {
	options := fields{}
	if compression != "" {
		options["compression"] = compression
	}
	c.createTopic("NORMAL", 1)
	b.bodies = map[string]string{}
	var producers sync.WaitGroup
	for sender := range c.run.programs {
		if compression != "" && !sender.has(compressionTypes) {
			continue
		}
		own := map[string]string{}
		for _, size := range bodySizes {
			key := fmt.Sprint(sender.id, "-", size)
			own[key] = strings.Repeat(key, size/len(key)+1)[:size]
		}
		maps.Copy(b.bodies, own)
		producers.Go(func() {
			p, err := c.withClient(sender, "from-"+sender.id).tryStartProducer(options, nil)
			c.setUp(err)
			for key, body := range own {
				poll(waitTimeout, func() bool { // the sender's JVM may not have been warmed up
					err = p.trySend(key, fields{"body": body})
					return err == nil
				})
				c.setUp(err)
			}
		})
	}
	producers.Wait()
	if compression != "" && len(b.bodies) > 0 {
		c.setUp(c.findCompressed(compression))
	}
}

// frameMagic has the bytes with which a body of each compression type starts.
var frameMagic = map[string]string{"LZ4": "\x04\x22\x4d\x18", "ZSTD": "\x28\xb5\x2f\xfd"}

// findCompressed returns an error unless the Broker has stored a body of the compression type.
func (c *cell) findCompressed(compression string) error {
	pull := fields{
		"consumerGroup": "TOOLS_CONSUMER", "topic": c.topic, "queueId": "0", "queueOffset": "0", "maxMsgNums": "32",
		"sysFlag": "4", "commitOffset": "0", "suspendTimeoutMillis": "0", "subscription": "*", "subVersion": "0",
	}
	resp, err := c.servers.request(c.servers.brokers[0], protocol.PullMessage, pull, nil)
	if err == nil && !strings.Contains(string(resp.Body), frameMagic[compression]) {
		return fmt.Errorf("the producers did not use %s", compression)
	}
	return err
}

func bodies(kind, compression string) func(*cell) {
	return func(c *cell) {
		c.topic = "topic-bodies" + compression
		stored, _ := c.bodyTopics.LoadOrStore(c.topic, new(bodyTopic))
		topic := stored.(*bodyTopic)
		topic.fill.Do(func() { topic.sendAll(c, compression) })
		if len(topic.bodies) == 0 {
			return // no selected client sends this compression type, so the cell counts as not run
		}
		got, keys := c.startConsumer(fields{"kind": kind}, nil), slices.Sorted(maps.Keys(topic.bodies))
		missing := got.missing(keys...)
		for _, key := range keys {
			if c.check("message "+key+" is consumed", !slices.Contains(missing, key)) {
				body := got.message(key)["body"]
				c.check("message "+key+" is unchanged", body == topic.bodies[key], len(body), " bytes")
			}
		}
	}
}
