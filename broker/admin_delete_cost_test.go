// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/stats"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// crowded is a Broker with many topics Topic<i> and groups Group<i>, and as many offsets, counters and tombstones. Its
// clock is stopped, so nothing is saved in the background.
type crowded struct {
	*liveBroker
	disk *vfs.Mem
	next int // the first topic and group that are not used yet
}

func newCrowded(t testing.TB, size int) *crowded {
	c := &crowded{disk: vfs.NewMem()}
	c.liveBroker = newBroker(t, c.disk, clockwork.NewFakeClock(), func(c *Config) { c.ConsumeQueueFileSize = 2000 })
	topics, groups, tombstones := make([]*protocol.TopicConfig, size), make([]*protocol.GroupConfig, size), map[string]int64{}
	for i := range size {
		topic, group := fmt.Sprint("Topic", i), fmt.Sprint("Group", i)
		topics[i], groups[i], tombstones[fmt.Sprint("Deleted", i)] = protocol.NewTopicConfig(topic, 1, 1, 6), protocol.NewGroupConfig(group), 1
		c.offsets.Commit(group, topic, 0, 1)
		c.stats.Put(topic, stats.Internal, 1, 1)
	}
	require.NoError(t, c.topics.FollowRemoved(tombstones))
	require.NoError(t, c.topics.PutAll(topics))
	require.NoError(t, c.topics.Save())
	require.NoError(t, c.groups.PutAll(groups))
	require.NoError(t, c.offsets.Save())
	return c
}

func (c *crowded) must(code int32, fields, body string) {
	req := &protocol.Command{Code: code, Version: 513, Body: []byte(body)}
	for pair := range strings.FieldsSeq(fields) {
		key, value, _ := strings.Cut(pair, "=")
		req.SetField(key, value)
	}
	resp, err := c.Handle(context.Background(), &fakePeer{id: 1}, req)
	require.NoError(c.t, err)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
}

var deletions = map[string]func(c *crowded, i int){
	"topic": func(c *crowded, i int) { c.must(protocol.DeleteTopicInBroker, fmt.Sprint("topic=Topic", i), "") },
	"group": func(c *crowded, i int) {
		c.must(protocol.DeleteSubscriptionGroup, fmt.Sprint("cleanOffset=true groupName=Group", i), "")
	},
}

// deletionCost is the average of several deletions.
type deletionCost struct{ writtenBytes, allocatedBytes, ns float64 }

// measure deletes n topics or groups, after one that is not counted.
func (c *crowded) measure(kind string, n int) deletionCost {
	first := c.next
	for c.next <= first+n {
		c.must(protocol.SendMessage, sendFields(fmt.Sprint("Topic", c.next), ""), "m")
		c.next++
	}
	deletions[kind](c, first)
	var written atomic.Int64
	c.disk.SetFault(func(op vfs.Op) error {
		if strings.HasPrefix(op.Name, "/store/config/") {
			written.Add(int64(len(op.Data)))
		}
		return nil
	})
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	start := time.Now()
	for i := range n {
		deletions[kind](c, first+1+i)
	}
	elapsed := time.Since(start)
	runtime.ReadMemStats(&after)
	return deletionCost{float64(written.Load()) / float64(n), float64(after.TotalAlloc-before.TotalAlloc) / float64(n), float64(elapsed) / float64(n)}
}

func TestADeletionWritesTheSameInALargerTable(t *testing.T) {
	t.Parallel()
	small, large := newCrowded(t, 600), newCrowded(t, 1800)
	for kind := range deletions {
		require.InEpsilon(t, small.measure(kind, 3).writtenBytes, large.measure(kind, 3).writtenBytes, 0.1, kind)
	}
}

// BenchmarkDeletion reports the cost of a deletion among 30,000 topics and groups, relative to that among 600.
func BenchmarkDeletion(b *testing.B) {
	for b.Loop() {
		small, large := newCrowded(b, 600), newCrowded(b, 30_000)
		for kind := range deletions {
			few, many := small.measure(kind, 20), large.measure(kind, 20)
			b.Logf("%s: %.0f and %.0f (bytes written, bytes allocated, ns)", kind, few, many)
			b.ReportMetric(many.writtenBytes/few.writtenBytes, kind+"-written-ratio")
			b.ReportMetric(many.allocatedBytes/few.allocatedBytes, kind+"-allocated-ratio")
			b.ReportMetric(many.ns/few.ns, kind+"-time-ratio")
		}
	}
}

func TestDeletionsInLargeTablesSurviveAKill(t *testing.T) {
	t.Parallel()
	c := newCrowded(t, 600)
	for _, topic := range []string{"Topic0", "Topic1", "Topic2"} {
		c.must(protocol.SendMessage, sendFields(topic, ""), "old")
	}
	deletions["topic"](c, 0)
	deletions["group"](c, 1)
	c.must(protocol.SendMessage, sendFields("Topic0", ""), "new")
	for _, enableLmq := range []bool{false, true} { // with enableLmq the offsets move to another file
		b := newBroker(t, c.disk.Clone(), clockwork.NewFakeClock(), func(c *Config) { c.ConsumeQueueFileSize, c.EnableLmq = 2000, enableLmq })
		require.Zero(t, b.offsets.QueryAll("Group0", "Topic0")[0])
		require.Empty(t, b.offsets.TopicsOf("Group1"))
		require.Equal(t, map[int32]int64{0: 1}, b.offsets.QueryAll("Group2", "Topic2"))
		require.Equal(t, c.topics.Removed(), b.topics.Removed())
		require.Len(t, b.records("Topic0"), 1)
	}
}

func TestPopRetryTopicsAreDeletedFromALargeTable(t *testing.T) {
	t.Parallel()
	c := newCrowded(t, 600)
	deletions["topic"](c, 0)
	kept := map[string]bool{
		"%RETRY%Group9_Topic1": false, "%RETRY%Group9+Topic1": false, "%RETRY%Group2_Topic9": false,
		"%RETRY%Group9_Other_Topic1": true, "%RETRY%Group2_Other_Topic9": true,
	}
	for name := range kept {
		require.NoError(t, c.topics.Put(protocol.NewTopicConfig(name, 1, 1, 6)))
	}
	deletions["topic"](c, 1)
	deletions["group"](c, 2)
	for name, want := range kept {
		_, exists := c.topics.Get(name)
		require.Equal(t, want, exists, name)
	}
}
