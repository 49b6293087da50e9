// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/pop"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// putTagged appends n messages to a queue of T.
func putTagged(t testing.TB, m *Monitor, queueID int32, n int, tagOf func(i int) string) {
	for i := 0; i < n; {
		batch := make([]message.Message, min(100, n-i))
		for k := range batch {
			batch[k] = message.Message{Topic: "T", QueueID: queueID, Body: []byte("x")}
			batch[k].SetProperty(message.PropTags, tagOf(i))
			i++
		}
		_, err := m.store.PutBatch(batch)
		require.NoError(t, err)
	}
}

// gauges returns the sum of each metric's series.
func gauges(t testing.TB, registry prometheus.Gatherer) map[string]int {
	families, err := registry.Gather()
	require.NoError(t, err)
	sums := map[string]int{}
	for _, f := range families {
		for _, m := range f.Metric {
			sums[f.GetName()] += int(m.Gauge.GetValue())
		}
	}
	return sums
}

// The cached counts equal a count from scratch, wherever the group moves between scrapes.
func TestFilteredLagIsExactWhileTheGroupMoves(t *testing.T) {
	for name, filter := range map[string]lastSubscription{"tags": {Tags: "a || c"}, "SQL92": {SQL: "TAGS IN ('a', 'c')"}} {
		t.Run(name, func(t *testing.T) {
			m, registry := newMonitor(t)
			m.Last.set("G", "T", filter)
			for id := range int32(4) {
				m.Offsets.Commit("G", "T", id, 10)
			}
			random, matches := rand.New(rand.NewPCG(1, 2)), make([]bool, 10)
			from := func(offset int) (n int) {
				for _, is := range matches[offset:] {
					if is {
						n++
					}
				}
				return n
			}
			committed := 0
			for range 30 {
				oneIn := []int{1, 10, 1000, 1 << 30}[random.IntN(4)]
				putTagged(t, m, 0, random.IntN(max(min(800, 30*oneIn), 1)), func(int) string {
					matches = append(matches, random.IntN(oneIn) == 0)
					return map[bool]string{true: "a", false: "b"}[matches[len(matches)-1]]
				})
				committed = min(max(committed+random.IntN(300)-100, 0), len(matches))
				pulled := committed + random.IntN(len(matches)-committed+1)
				m.Offsets.Commit("G", "T", 0, int64(committed))
				m.Offsets.CommitPull("G", "T", 0, int64(pulled))
				require.Subset(t, gauges(t, registry), map[string]int{
					"rocketd_group_lag_messages": from(committed), "rocketmq_consumer_lag_messages": from(committed),
					"rocketmq_consumer_ready_messages": from(pulled), "rocketmq_consumer_inflight_messages": from(committed) - from(pulled),
				})
			}
		})
	}
}

// A budget that is too small delays the result, but every queue gets its turn, and nothing is counted twice.
func TestCountingContinuesInTheNextScrape(t *testing.T) {
	m, _ := newMonitor(t)
	const entries = 3 * blockEntries
	topic, _ := m.Topics.Get("T")
	e := newEstimate(lagFilter{tags: "rare"}, topic)
	for id := range int32(2) {
		putTagged(t, m, id, entries-10, func(i int) string { return map[bool]string{true: "rare", false: "b"}[i == entries-11] })
		e.tally(id).setRange(0, 0, entries)
	}
	var found []int64
	for scrape := range int64(6) {
		c := counter{store: m.store, budget: blockEntries, histograms: map[block]histogram{}}
		c.run([]countJob{{e, e.tally(0)}, {e, e.tally(1)}}, scrape+1, func() bool { return false })
		_, inFirst := e.tally(0).counted(0)
		_, inSecond := e.tally(1).counted(0)
		found = append(found, inFirst+inSecond)
	}
	require.Equal(t, []int64{0, 0, 0, 0, 1, 2}, found)
}

func TestALongBacklogNeedsFewSpans(t *testing.T) {
	var counts tally
	counts.setRange(0, 0, 10_000*blockEntries)
	for from, to := counts.gap(); from < to; from, to = counts.gap() {
		counts.add(span{from, from + blockEntries, 1})
	}
	entries, matches := counts.counted(0)
	require.Equal(t, []int64{10_000 * blockEntries, 10_000}, []int64{entries, matches})
	require.Less(t, len(counts.spans), 20)
}

type abandonable struct {
	prometheus.Registerer
	gone bool
}

func (a *abandonable) Abandoned() bool { return a.gone }

func TestAnAbandonedScrapeCountsNothing(t *testing.T) {
	m, registry := newMonitor(t)
	caller := &abandonable{gone: true}
	m.Registry = caller
	m.Last.set("G", "T", lastSubscription{Tags: "a"})
	m.Offsets.Commit("G", "T", 0, 0)
	require.Equal(t, 40, gauges(t, registry)["rocketd_group_lag_messages"], "until it is counted, every message matches")
	caller.gone = false
	require.Zero(t, gauges(t, registry)["rocketd_group_lag_messages"])
	caller.gone = true
	require.Zero(t, gauges(t, registry)["rocketd_group_lag_messages"], "the counts are cached")
}

func TestArchivedMessagesMayMatch(t *testing.T) {
	m, registry := newMonitor(t)
	m.LocalMinOffset = func(string, int32) int64 { return 5 }
	m.Last.set("G", "T", lastSubscription{Tags: "a"})
	for id := range int32(4) {
		m.Offsets.Commit("G", "T", id, 4+int64(id))
	}
	require.Equal(t, 1, gauges(t, registry)["rocketd_group_lag_messages"])
}

func TestMessagesThatOtherKeysHaveFinishedAreNoLag(t *testing.T) {
	m, registry := newMonitor(t)
	m.Last.set("G", "T", lastSubscription{Tags: "a"})
	putTagged(t, m, 0, 100, func(i int) string { return []string{"a", "b"}[i%2] })
	m.Offsets.Commit("G", "T", 0, 10)
	m.Popped = func(q pop.Queue) Popped {
		return Popped{Oldest: math.MaxInt64, OrderedEnd: map[int32]int64{0: 90}[q.QueueID]}
	}
	m.WindowBacklog = func(q pop.Queue) (end, messages int64) { return 90, map[int32]int64{0: 1}[q.QueueID] }
	require.Subset(t, gauges(t, registry), map[string]int{
		"rocketd_group_lag_messages": 11, "rocketmq_consumer_lag_messages": 11, "rocketmq_consumer_inflight_messages": 1, "rocketmq_consumer_ready_messages": 10,
	})
}

// BenchmarkScrapeOfLaggingFilters scrapes 500 groups with different tags and offsets, each about 20,000 messages behind in 16 queues
// on a real disk. "first" has no cached counts, and reports how many scrapes it takes until all are exact.
func BenchmarkScrapeOfLaggingFilters(b *testing.B) {
	const groups, queues, entries = 500, 16, 25_000
	m := openMonitor(b, true)
	require.NoError(b, m.Topics.Put(protocol.NewTopicConfig("T", queues, queues, 6)))
	for id := range int32(queues) {
		putTagged(b, m, id, entries, func(i int) string { return fmt.Sprint("tag", i%groups) })
	}
	var configs []*protocol.GroupConfig
	for i := range groups {
		configs = append(configs, protocol.NewGroupConfig(fmt.Sprint("group", i)))
		m.Last.set(configs[i].GroupName, "T", lastSubscription{Tags: fmt.Sprint("tag", i)})
	}
	require.NoError(b, m.Groups.PutAll(configs))
	move := func(by int) (lag int) {
		for i, group := range configs {
			for id := range int32(queues) {
				m.Offsets.Commit(group.GroupName, "T", id, int64(10*i+by))
				m.Offsets.CommitPull(group.GroupName, "T", id, int64(10*i+by+100))
			}
			lag += queues * (entries/groups - (10*i+by-i+groups-1)/groups)
		}
		return lag
	}
	b.Run("first", func(b *testing.B) {
		want := move(0)
		for b.Loop() {
			gauges(b, lagRegistry(b, m))
		}
		registry, scrapes := lagRegistry(b, m), 1
		for ; gauges(b, registry)["rocketd_group_lag_messages"] != want; scrapes++ {
			require.Less(b, scrapes, 100)
		}
		b.ReportMetric(float64(scrapes), "scrapes-until-exact")
	})
	for name, step := range map[string]int{"stopped": 0, "moving": 300} {
		b.Run(name, func(b *testing.B) {
			registry, by := lagRegistry(b, m), 0
			move(by)
			for range 5 {
				gauges(b, registry)
			}
			for b.Loop() {
				by = (by + step) % (entries / 2)
				move(by)
				gauges(b, registry)
			}
		})
	}
}
