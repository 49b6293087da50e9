// SPDX-License-Identifier: Apache-2.0

package fsyncs

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
)

// In virtual time only fsyncs take time, so an operation's duration counts those that it waits for.
func TestEachPathWaitsForOneFsyncOfTheCommitLog(t *testing.T) {
	for _, p := range slices.Concat(remotingPaths, grpcPaths) {
		if p.kind == savesTable {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				c := newCluster(t, single, false, true)
				took, _ := c.measure(p, 1, 1)
				want := map[kind][]int{oneRequest: {1}, oneAppend: {1}, waitsForNone: {0}, overlapped: {1, 2}}[p.kind]
				require.Contains(t, want, int(math.Round(took)))
			})
		})
	}
}

// A second append could miss the fsync that the first has started.
func TestTheRecordsOfOneRequestShareAnAppend(t *testing.T) {
	for _, p := range remotingPaths {
		if p.kind != oneAppend {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newCluster(t, single, false, true)
				w := p.prepare(c, 1)
				before := c.appends.Load()
				w.do(0)
				require.EqualValues(t, 1, c.appends.Load()-before)
			})
		})
	}
}

func TestThePopOfAnIdleConsumerIsFlushedLater(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, single, false, true)
		p := c.newConsumer(1, "")
		c.slow.Store(true)
		p.pop("")
		time.Sleep(time.Duration(brokerConfig("").FlushIntervalCommitLog)*time.Millisecond + fsyncTime)
		require.EqualValues(t, 1, c.fsyncs.Load())
	})
}

func TestMessageGroupsOfOneCallKeepTheirOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, req := newCluster(t, single, false, true), new(v2.SendMessageRequest)
		topic := &v2.Resource{Name: c.newTopic("")}
		for i := range 30 {
			req.Messages = append(req.Messages, &v2.Message{Topic: topic, Body: []byte("x"), SystemProperties: &v2.SystemProperties{
				MessageId: c.name(), MessageType: v2.MessageType_FIFO, MessageGroup: new(fmt.Sprint("group", i%3)),
			}})
		}
		c.slow.Store(true)
		resp, err := c.grpc.SendMessage(c.as("producer"), req)
		c.requireOK(resp, err)
		for i, entry := range resp.Entries {
			require.Equal(t, req.Messages[i].SystemProperties.MessageId, entry.MessageId)
			require.Equal(t, resp.Entries[i%3].Offset+int64(i/3), entry.Offset)
		}
		require.Equal(t, 30, c.visible(topic.Name))
		require.LessOrEqual(t, c.fsyncs.Load(), int64(2))
	})
}
