// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/report"
	"rocketd/conformance/target"
	"rocketd/protocol"
)

// RocketMQ Streams creates static topics for its shuffles and its state. streams/rocketd/Jobs.java has the jobs.
func TestStreamsCountsWindowsAndJoins(t *testing.T) {
	chosen, err := target.Chosen()
	require.NoError(t, err)
	t.Parallel()
	for _, kind := range chosen {
		if kind == target.Java || kind == target.InProc && slices.Contains(chosen, target.Binary) {
			continue // each run needs its own cluster and JVM
		}
		for _, brokers := range []int{1, 2} {
			t.Run(fmt.Sprintf("%d Brokers on %s", brokers, kind), func(t *testing.T) {
				t.Parallel()
				report.Test(t, report.Features, "RocketMQ Streams counts, windows and joins", fmt.Sprintf("streams 1.1.1 with %d Brokers on %s", brokers, kind))
				requireJDK(t)
				testStreams(t, kind, brokers)
			})
		}
	}
}

func testStreams(t *testing.T, kind target.Kind, brokers int) {
	c := target.New(t, kind, target.Options{})
	all := []*target.Cluster{c}
	if brokers == 2 {
		second, err := c.AddMaster(kind, "broker-b", nil)
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, second.Stop()) })
		all = append(all, &target.Cluster{Broker: second})
		eventually(t, "both Brokers are registered", func() bool {
			route, err := c.Route("TBW102")
			return err == nil && len(route.BrokerDatas) == 2
		})
	}
	input, want := map[string][]string{}, map[string][]string{}
	const start = 1_700_000_000_000
	var later []string
	for i, key := range strings.Fields("a b c d e f g h i j k l m n o p") {
		n := 1 + i%3
		input["Lines"] = append(input["Lines"], strings.TrimSpace(strings.Repeat(key+" ", n)))
		for j := range n {
			want["Counts"] = append(want["Counts"], fmt.Sprintf("%s=%d", key, j+1))
			input["Clicks"] = append(input["Clicks"], fmt.Sprint(key, " ", start+1000+i*10+j))
		}
		later = append(later, fmt.Sprint(key, " ", start+61_000+i)) // closes the first window
		want["Windows"] = append(want["Windows"], fmt.Sprintf("%s=%d", key, n))
		input["Left"], input["Right"] = append(input["Left"], key+" left"), append(input["Right"], fmt.Sprint(key, " ", i))
		want["Joined"] = append(want["Joined"], fmt.Sprint(key, " left ", i))
	}
	input["Clicks"] = append(input["Clicks"], later...)
	for topic := range want {
		require.NoError(t, c.CreateTopic(topic, 1))
	}
	for topic := range input {
		require.NoError(t, c.CreateTopic(topic, 1))
	}

	suffix := fmt.Sprintf("_%d_%d", os.Getpid(), names.Add(1))
	jobs := startStreams(t, c, suffix)
	// A job skips the messages that a queue has before its first pull. Each source has 1 queue and 8 shuffle queues.
	for _, sources := range []int{1, 2, 4} {
		_, err := jobs.Write([]byte{'\n'})
		require.NoError(t, err)
		require.EventuallyWithT(t, func(t *assert.CollectT) { assert.Equal(t, sources*9, pulledQueues(t, all)) }, target.WaitTimeout, 200*time.Millisecond)
	}
	for topic, bodies := range input {
		for _, body := range bodies {
			req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "input", Topic: topic, BornTimestampMs: start})
			req.Body = []byte(body)
			resp, err := c.Request(req)
			require.NoError(t, err)
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
	}
	for _, topic := range []string{"Counts", "Windows", "Joined"} {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			records, err := c.Read(topic)
			require.NoError(t, err)
			var got []string
			for _, r := range records {
				got = append(got, string(r.Body))
			}
			if topic == "Windows" {
				got = sumByKey(t, got)
			}
			assert.ElementsMatch(t, want[topic], got)
		}, target.WaitTimeout, 200*time.Millisecond, topic)
	}
	route, err := c.Route("count" + suffix + "-ROCKETMQ-COUNT-00004-shuffleTopic")
	require.NoError(t, err)
	require.Len(t, route.Mappings, brokers)
	for _, m := range route.Mappings {
		require.Len(t, m.CurrIDMap, 8/brokers)
	}
}

// sumByKey adds up "key=count" results. A window can be emitted in parts, because the watermark of one queue also fires
// the windows of the others.
func sumByKey(t require.TestingT, results []string) (sums []string) {
	counts := map[string]int{}
	for _, result := range results {
		key, text, _ := strings.Cut(result, "=")
		n, err := strconv.Atoi(text)
		require.NoError(t, err)
		counts[key] += n
	}
	for key, n := range counts {
		sums = append(sums, fmt.Sprintf("%s=%d", key, n))
	}
	return sums
}

// pulledQueues counts the source and shuffle queues that the jobs have pulled from.
func pulledQueues(t require.TestingT, brokers []*target.Cluster) (n int) {
	for _, c := range brokers {
		resp, err := c.Request(protocol.NewRequest[protocol.Empty](protocol.GetAllConsumerOffset, nil))
		require.NoError(t, err)
		var offsets struct {
			Pulled map[string]map[int32]int64 `json:"pullOffsetTable"`
		}
		require.NoError(t, fastjson.Unmarshal(resp.Body, &offsets))
		for key, queues := range offsets.Pulled {
			if strings.HasSuffix(key, "source_shuffle_group") {
				n += len(queues)
			}
		}
	}
	return n
}

// startStreams runs Jobs.java until the test ends, and returns its stdin. Its output (streams.log) and any JVM crash log
// are in c.Home.
func startStreams(t *testing.T, c *target.Cluster, suffix string) io.Writer {
	fetch := exec.Command("sh", "fetch.sh", "streams")
	fetch.Stderr = os.Stderr
	lib, err := fetch.Output()
	require.NoError(t, err)
	home := t.TempDir()
	cmd := exec.Command("java", slices.Concat(javaFlags, []string{"-Duser.home=" + home, "-Djava.io.tmpdir=" + home,
		"-XX:ErrorFile=" + filepath.Join(c.Home, "hs_err_pid%p.log"),
		"-cp", filepath.Join(strings.TrimSpace(string(lib)), "*"), "streams/rocketd/Jobs.java", c.Names.Addr, suffix})...)
	log, err := os.Create(filepath.Join(c.Home, "streams.log"))
	require.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		// A normal exit would run RocksDB's native destructors while the jobs still use it.
		assert.NoError(t, cmd.Process.Kill())
		assert.EqualError(t, cmd.Wait(), "signal: killed", "the JVM exited before the test ended")
		states, err := filepath.Glob("/tmp/rocksdb/*" + suffix + "_*")
		assert.NoError(t, err)
		for _, dir := range states {
			assert.NoError(t, os.RemoveAll(dir))
		}
	})
	return in
}
