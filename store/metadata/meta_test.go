// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const dir = "/store/config"

func newTopics(t *testing.T, fsys vfs.FS) *Topics {
	t.Helper()
	topics := NewTopics(file(fsys, "topics.json"))
	require.NoError(t, topics.Load())
	return topics
}

func file(fsys vfs.FS, name string) *jsontable.File {
	return &jsontable.File{Path: dir + "/" + name, FS: fsys, Clock: newClock(), Log: zerolog.Nop()}
}

func newClock() *clockwork.FakeClock {
	return clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))
}

func newOffsets(t *testing.T, fsys vfs.FS) *Offsets {
	t.Helper()
	offsets := NewOffsets(file(fsys, "consumerOffset.json"))
	require.NoError(t, offsets.Load())
	return offsets
}

func topic(name string, queues int32) *protocol.TopicConfig {
	return protocol.NewTopicConfig(name, queues, queues, protocol.PermRead|protocol.PermWrite)
}

// javaFile copies a file written by Java 5.5.0 into fsys.
func javaFile(t *testing.T, fsys vfs.FS, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("testdata/java-5.5.0/" + name)
	require.NoError(t, err)
	require.NoError(t, fsys.MkdirAll(dir))
	require.NoError(t, vfs.WriteFileAtomic(fsys, dir+"/"+name, text))
	return text
}

func mustRead(t *testing.T, fsys vfs.FS, name string) string {
	t.Helper()
	text, err := vfs.ReadFile(fsys, dir+"/"+name)
	require.NoError(t, err)
	return string(text)
}

// requireSameJSON compares two JSON documents, ignoring the order of members and the quoting of numeric keys.
func requireSameJSON(t *testing.T, want, got string) {
	t.Helper()
	var w, g map[string]any
	require.NoError(t, fastjson.Unmarshal([]byte(want), &w))
	require.NoError(t, fastjson.Unmarshal([]byte(got), &g))
	require.Equal(t, w, g)
}

func TestTopicsOfJavaSurviveARewrite(t *testing.T) {
	fsys := vfs.NewMem()
	before := javaFile(t, fsys, "topics.json")
	topics := newTopics(t, fsys)
	cfg, ok := topics.Get("Typed")
	require.True(t, ok)
	require.Equal(t, map[string]string{"message.type": "FIFO", "reserve.time": "100"}, cfg.Attributes)
	ordered, ok := topics.Get("Ordered")
	require.True(t, ok)
	require.Equal(t, []any{true, int32(4), int32(8), int32(2)}, []any{ordered.Order, ordered.Perm, ordered.ReadQueueNums, ordered.WriteQueueNums})

	require.NoError(t, topics.Put(topic("Typed", 3)))
	require.NoError(t, topics.Put(cfg))
	text := mustRead(t, fsys, "topics.json")
	_, version := topics.All()
	require.Equal(t, protocol.DataVersion{Counter: 23, TimestampMs: 1_700_000_000_000}, version)
	var want, got map[string]any
	require.NoError(t, fastjson.Unmarshal(before, &want))
	require.NoError(t, fastjson.Unmarshal([]byte(text), &got))
	delete(want, "dataVersion")
	delete(got, "dataVersion")
	require.Equal(t, want, got)
}

func TestFilesHaveJavaFormat(t *testing.T) {
	fsys := vfs.NewMem()
	topics := newTopics(t, fsys)
	cfg := topic("T", 4)
	cfg.Attributes = map[string]string{"message.type": "FIFO"}
	require.NoError(t, topics.PutAll([]*protocol.TopicConfig{cfg, topic("A", 1)}))
	require.Equal(t, strings.ReplaceAll(`{
	"dataVersion":{
		"counter":1,
		"stateVersion":0,
		"timestamp":1700000000000
	},
	"topicConfigTable":{
		"A":{
			"attributes":{},
			"order":false,
			"perm":6,
			"readQueueNums":1,
			"topicFilterType":"SINGLE_TAG",
			"topicName":"A",
			"topicSysFlag":0,
			"writeQueueNums":1
		},
		"T":{
			"attributes":{
				"message.type":"FIFO"
			},
			"order":false,
			"perm":6,
			"readQueueNums":4,
			"topicFilterType":"SINGLE_TAG",
			"topicName":"T",
			"topicSysFlag":0,
			"writeQueueNums":4
		}
	}
}`, "\r", ""), mustRead(t, fsys, "topics.json"))

	offsets := newOffsets(t, fsys)
	require.NoError(t, offsets.Save())
	offsets.Commit("g", "T", 10, 7)
	offsets.Commit("g", "T", 2, 100)
	require.NoError(t, offsets.Save())
	require.Equal(t, `{
	"dataVersion":{
		"counter":0,
		"stateVersion":0,
		"timestamp":1700000000000
	},
	"offsetTable":{
		"T@g":{
			"2":100,
			"10":7
		}
	},
	"pullOffsetTable":{}
}`, mustRead(t, fsys, "consumerOffset.json"))
}

func TestUnknownMembersSurvive(t *testing.T) {
	fsys := vfs.NewMem()
	require.NoError(t, fsys.MkdirAll(dir))
	require.NoError(t, vfs.WriteFileAtomic(fsys, dir+"/topics.json", []byte(`{"dataVersion":{"counter":3,"stateVersion":2,"timestamp":1},
		"later":{0:[1,2],"x":'y'},"topicConfigTable":{"T":{"topicName":"T","perm":6,"readQueueNums":4,"writeQueueNums":4,"future":{"a":1}}}}`)))
	topics := newTopics(t, fsys)
	require.NoError(t, topics.Put(topic("T", 8)))
	require.NoError(t, topics.Put(topic("U", 1)))
	text := mustRead(t, fsys, "topics.json")
	requireSameJSON(t, `{"dataVersion":{"counter":5,"stateVersion":2,"timestamp":1700000000000},"later":{"0":[1,2],"x":"y"},"topicConfigTable":{
		"T":{"attributes":{},"future":{"a":1},"order":false,"perm":6,"readQueueNums":8,"topicFilterType":"SINGLE_TAG","topicName":"T","topicSysFlag":0,"writeQueueNums":8},
		"U":{"attributes":{},"order":false,"perm":6,"readQueueNums":1,"topicFilterType":"SINGLE_TAG","topicName":"U","topicSysFlag":0,"writeQueueNums":1}}}`, text)
}

func TestGroupsOfJavaSurviveARewrite(t *testing.T) {
	fsys := vfs.NewMem()
	before := javaFile(t, fsys, "subscriptionGroup.json")
	groups := NewGroups(file(fsys, "subscriptionGroup.json"))
	require.NoError(t, groups.Load())
	require.Equal(t, map[string]map[string]int32{"G_adm": {"Plain": 4}}, groups.ForbiddenTable())
	cfg, ok := groups.Get("G_adm")
	require.True(t, ok)
	require.False(t, cfg.ConsumeBroadcastEnable)
	require.Equal(t, protocol.RetryExponential, cfg.GroupRetryPolicy.Type)

	_, err := groups.Ensure(protocol.NewGroupConfig("another"))
	require.NoError(t, err)
	require.NoError(t, groups.Delete("another"))
	var want, got map[string]any
	require.NoError(t, fastjson.Unmarshal(before, &want))
	require.NoError(t, fastjson.Unmarshal([]byte(mustRead(t, fsys, "subscriptionGroup.json")), &got))
	delete(want, "dataVersion")
	delete(got, "dataVersion")
	require.Equal(t, want, got)
}

func TestOffsetsOfJavaAreRead(t *testing.T) {
	fsys := vfs.NewMem()
	javaFile(t, fsys, "consumerOffset.json")
	offsets := newOffsets(t, fsys)
	require.Equal(t, map[int32]int64{0: 5, 3: 8589934592}, offsets.QueryAll("G_adm", "Plain"))
	require.Equal(t, []string{"Plain", "Typed"}, offsets.TopicsOf("G_adm"))
	require.Equal(t, []string{"G1"}, offsets.GroupsOf("T1"))

	javaFile(t, fsys, "delayOffset.json")
	delays := NewDelays(file(fsys, "delayOffset.json"))
	require.NoError(t, delays.Load())
	require.Equal(t, map[int32]int64{3: 1}, delays.All())
}

func TestOffsetsSurviveSaveAndLoad(t *testing.T) {
	fsys := vfs.NewMem()
	require.NoError(t, fsys.MkdirAll(dir))
	require.NoError(t, vfs.WriteFileAtomic(fsys, dir+"/consumerOffset.json",
		[]byte(`{"groupTopicMap":{"g":["T"]},"offsetTable":{"T@g":{0:100,1:7},"T@g@broadcast":{0:1}},"lmqOffsetTable":{"%LMQ%x@g":3}}`)))
	offsets := newOffsets(t, fsys)
	offsets.Commit("g", "T", 1, 8)
	offsets.Commit("h", `T"\`, 0, -1)
	offsets.CommitPull("g", "T", 0, 120)
	require.True(t, offsets.Dirty())
	require.NoError(t, offsets.Save())
	require.False(t, offsets.Dirty())

	again := newOffsets(t, fsys)
	require.Equal(t, map[int32]int64{0: 100, 1: 8}, again.QueryAll("g", "T"))
	require.Equal(t, map[int32]int64{0: 1}, again.QueryAll("g@broadcast", "T"))
	require.Equal(t, map[int32]int64{0: -1}, again.QueryAll("h", `T"\`))
	pulled, ok := again.QueryPull("g", "T", 0)
	require.Equal(t, []any{int64(120), true}, []any{pulled, ok})
	require.Contains(t, mustRead(t, fsys, "consumerOffset.json"), `"lmqOffsetTable"`)
	require.NotContains(t, mustRead(t, fsys, "consumerOffset.json"), `"groupTopicMap"`)

	again.DeleteGroup("h")
	again.DeleteTopic("T")
	require.NoError(t, again.Save())
	require.Empty(t, newOffsets(t, fsys).TopicsOf("g"))
}

func TestACommitThatCameEarlierDoesNotLowerALaterOne(t *testing.T) {
	for name, c := range map[string]struct{ before, meanwhile, offset, want int64 }{ // -1: none
		"nothing meanwhile":           {5, -1, 7, 7},
		"nothing meanwhile, backward": {5, -1, 3, 3},
		"the first":                   {-1, -1, 3, 3},
		"a later one is higher":       {5, 9, 7, 9},
		"a later one is lower":        {5, 6, 7, 7},
		"the first, a later one":      {-1, 9, 7, 9},
	} {
		t.Run(name, func(t *testing.T) {
			offsets := newOffsets(t, vfs.NewMem())
			if c.before >= 0 {
				offsets.Commit("g", "T", 0, c.before)
			}
			seen := offsets.See("g", "T", 0)
			if c.meanwhile >= 0 {
				offsets.Commit("g", "T", 0, c.meanwhile)
			}
			offsets.CommitSince(seen, "g", "T", 0, c.offset)
			got, _ := offsets.Query("g", "T", 0)
			require.Equal(t, c.want, got)
		})
	}
}

func TestOffsetsGetANewVersionNowAndThen(t *testing.T) {
	fsys := vfs.NewMem()
	offsets := newOffsets(t, fsys)
	for i := range int64(2 * offsetsPerVersion) {
		offsets.Commit("g", "T", 0, i)
	}
	require.NoError(t, offsets.Save())
	require.Contains(t, mustRead(t, fsys, "consumerOffset.json"), `"counter":2,`)
}

func TestManyOffsetsAreCheap(t *testing.T) {
	disk := vfs.NewMem()
	offsets := newOffsets(t, disk)
	for g := range 100 {
		for topic := range 100 {
			for q := range int32(8) {
				offsets.Commit(fmt.Sprint("group-", g), fmt.Sprint("topic-", topic), q, int64(q))
			}
		}
	}
	require.NoError(t, offsets.Save())
	again := newOffsets(t, disk)
	require.Len(t, again.TopicsOf("group-7"), 100)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		offsets.Commit("group-3", "topic-4", 5, 6)
		_, _ = offsets.Query("group-3", "topic-4", 5)
	}))
}

func TestConcurrentCommitsAndSaves(t *testing.T) {
	disk := vfs.NewMem()
	offsets := newOffsets(t, disk)
	var all sync.WaitGroup
	for w := range 4 {
		all.Go(func() {
			for i := range int64(2000) {
				offsets.Commit(fmt.Sprint("g", w), fmt.Sprint("T", i%50), int32(i%4), i)
			}
		})
	}
	for range 20 {
		require.NoError(t, offsets.Save())
	}
	all.Wait()
	require.NoError(t, offsets.Save())
	require.Equal(t, slices.Sorted(slices.Values(offsets.TopicsOf("g0"))), newOffsets(t, disk).TopicsOf("g0"))
}

// A tombstone is lowered when the commit log is truncated, so that it does not cover new messages, and dropped once the
// commit log no longer has the topic's messages.
func TestTopicTombstonesFollowTheCommitLog(t *testing.T) {
	fsys := vfs.NewMem()
	topics := NewTopics(file(fsys, "topics.json"))
	require.NoError(t, topics.Remove("A", 0, 100))
	require.NoError(t, topics.Remove("B", 0, 300))
	require.NoError(t, topics.CutRemoved(250))
	topics = NewTopics(file(fsys, "topics.json"))
	require.NoError(t, topics.Load())
	require.Equal(t, map[string]int64{"A": 100, "B": 250}, topics.Removed())
	require.NoError(t, topics.Remove("C", 100, 400))
	require.Equal(t, map[string]int64{"B": 250, "C": 400}, topics.Removed())
	require.NoError(t, topics.FollowRemoved(nil))
	require.Empty(t, topics.Removed())
}
