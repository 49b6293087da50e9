// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store/archive"
)

const (
	javaClient = "client-5.5.1"
	brokerName = "elected"
	topic      = "Backlog"
	queues     = 4
	diskBytes  = 32 << 20
	fileBytes  = 1 << 20
	bodyBytes  = 64 << 10
	// The commit log keeps at most one disk of the backlog, so the bucket gets at least ten.
	backlogMessages = 11 * diskBytes / bodyBytes
)

// Three Brokers with small disks take a backlog of more than ten times a disk. The Java client consumes it completely and
// in order, although the master is killed halfway.
func TestBacklogOutgrowsTheDiskAcrossFailover(t *testing.T) {
	t.Parallel()
	target.Require(t, target.Java)
	bucket := startSeaweedFS(t, "archive/DefaultCluster/"+brokerName+"/")
	g := startGroup(t, bucket)
	g.awaitMaster(2)
	require.NoError(t, g.CreateTopic(topic, queues))
	sent := g.sendBacklog()

	objects, err := open(t, bucket).List(t.Context(), "")
	require.NoError(t, err)
	var archived int64
	for _, o := range objects {
		archived += o.Size
	}
	t.Logf("the bucket has %d MiB in %d objects", archived>>20, len(objects))
	require.GreaterOrEqual(t, archived, int64(10*diskBytes))
	for _, store := range g.stores {
		require.NoFileExists(t, filepath.Join(store, "commitlog", strings.Repeat("0", 20)))
	}
	require.Zero(t, g.metric("rocketd_archive_lost_messages_total"))

	c := startConsumer(t, g.Names.Addr, backlogMessages/2, sent)
	c.await(&c.finished, backlogMessages/2)
	first := g.awaitMaster(2)
	require.NoError(t, first.Kill())
	c.resume()
	require.NotSame(t, first, g.awaitMaster(1))
	c.await(&c.consumed, backlogMessages)
	t.Logf("%d deliveries were duplicates", c.finished-c.consumed)
	require.Positive(t, g.metric("rocketd_archive_reads_total"), "the new master has read from the bucket")
}

// group is a replica group with automatic failover. Its Cluster's Broker is the master.
type group struct {
	target.Cluster
	t       *testing.T
	members []*target.Server
	stores  []string
}

// startGroup starts three Brokers whose stores are on file systems of diskBytes.
func startGroup(t *testing.T, bucket archive.Bucket) *group {
	c := target.New(t, target.Binary, target.Options{})
	require.NoError(t, c.Broker.Stop()) // only the NameServer is needed
	g := &group{Cluster: *c, t: t}
	for i := range 3 {
		store := filepath.Join(c.Home, fmt.Sprintf("%s-%d", brokerName, i+1), "store")
		require.NoError(t, os.MkdirAll(store, 0o755))
		target.Mount(t, store, diskBytes)
		g.stores = append(g.stores, store)
	}
	t.Cleanup(func() {
		for _, m := range g.members {
			require.NoError(t, m.Kill())
		}
	})
	var err error
	g.members, err = c.AddElectedWith(brokerName, 0, map[string]string{
		"archiveUrl": "s3://" + bucket.Name + "/archive", "archiveUnconsumedTime": "24",
		"objectStoreEndpoint": bucket.Endpoint, "objectStoreAccessKey": bucket.AccessKey, "objectStoreSecretKey": bucket.SecretKey,
		"metricsExporterType": "PROM",
		// Above 60 % of the disk the oldest files are deleted, but never before they are archived. In the hour of deleteWhen, all
		// files would be.
		"cleanFileForciblyEnable": "false", "fileReservedTime": "0", "diskMaxUsedSpaceRatio": "60", "deleteFileBatchMax": "4",
		"deleteWhen": strconv.Itoa((time.Now().Hour() + 12) % 24),
		// These keys scale the store and the pace of retention to the disk.
		"mappedFileSizeCommitLog": strconv.Itoa(fileBytes), "mappedFileSizeConsumeQueue": "20000", "mappedFileSizeTimerLog": "65536",
		"maxHashSlotNum": "100", "maxIndexNum": "2000", "cleanResourceInterval": "100", "deleteCommitLogFilesInterval": "0",
	})
	require.NoError(t, err)
	return g
}

// awaitMaster waits for a master with at least the given number of in-sync slaves.
func (g *group) awaitMaster(slaves int) *target.Server {
	g.t.Helper()
	require.Eventually(g.t, func() bool {
		g.Broker = target.MasterOf(g.members, slaves)
		return g.Broker != nil
	}, target.WaitTimeout, 50*time.Millisecond, "a master with %d in-sync slaves", slaves)
	return g.Broker
}

// metric returns the value of one of the master's metrics.
func (g *group) metric(name string) float64 {
	g.t.Helper()
	resp, err := http.Get(g.MetricsURL())
	require.NoError(g.t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(g.t, err)
	require.NoError(g.t, resp.Body.Close())
	_, rest, found := strings.Cut(string(text), "\n"+name)
	require.True(g.t, found, name)
	line, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
	require.NoError(g.t, err)
	return value
}

type position struct {
	queue  int32
	offset int64
}

// sendBacklog sends random bodies, and returns the CRC of each acknowledged one. It repeats a rejected send.
func (g *group) sendBacklog() map[position]uint32 {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	defer client.Close()
	sent, body := map[position]uint32{}, make([]byte, bodyBytes)
	for acked := time.Now(); len(sent) < backlogMessages; {
		_, _ = rand.Read(body) // never fails
		queue := int32(len(sent) % queues)
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
			ProducerGroup: "backlog", Topic: topic, DefaultTopic: message.DefaultTopic, QueueID: queue, BornTimestampMs: time.Now().UnixMilli(),
		})
		req.Body = body
		resp, err := client.Call(g.t.Context(), g.Broker.Addr, req)
		require.NoError(g.t, err)
		if resp.Code != protocol.Success {
			require.Less(g.t, time.Since(acked), target.WaitTimeout, "the time without an acknowledged send")
			g.t.Logf("message %d: response code %d: %s", len(sent), resp.Code, resp.Remark)
			time.Sleep(time.Second)
			g.awaitMaster(1)
			continue
		}
		var result protocol.SendResult
		require.NoError(g.t, protocol.CodecOf[protocol.SendResult]("rmq").Decode(resp.Fields, &result))
		require.Zero(g.t, sent[position{queue, result.QueueOffset}], "an offset was acknowledged twice")
		sent[position{queue, result.QueueOffset}], acked = crc32.ChecksumIEEE(body), time.Now()
		if len(sent)%(fileBytes/bodyBytes) == 0 {
			_, phyOffset, err := message.ParseOffsetMsgID(result.MsgID)
			require.NoError(g.t, err)
			g.awaitRoom(phyOffset)
		}
	}
	return sent
}

// awaitRoom waits until every replica has free space and the commit log file of an offset. Without it the sender would fill
// such a disk within a second, or leave a slave behind the master's oldest file. Retention begins a minute after the start.
func (g *group) awaitRoom(phyOffset int64) {
	file := fmt.Sprintf("%020d", phyOffset-phyOffset%fileBytes)
	for _, store := range g.stores {
		require.Eventually(g.t, func() bool {
			_, missing := os.Stat(filepath.Join(store, "commitlog", file))
			usage, err := vfs.OS.Usage(store)
			return missing == nil && err == nil && usage.UsedRatio() < 0.8
		}, target.WaitTimeout, 5*time.Millisecond, "free space and the file %s in %s", file, store)
	}
}

// consumer checks the output of Consumer.java against the acknowledged messages.
type consumer struct {
	t        *testing.T
	in       io.Writer
	out      *os.File
	lines    *bufio.Scanner
	sent     map[position]uint32
	next     [queues]int64
	finished int // deliveries
	consumed int // distinct acknowledged messages
}

func startConsumer(t *testing.T, namesrv string, pauseAfter int, sent map[position]uint32) *consumer {
	classes, err := target.ClassPath(javaClient, "Consumer.java")
	require.NoError(t, err)
	flags := slices.Concat(target.FastJVM("256m"), []string{"-Drocketmq.client.rebalance.waitInterval=1000", "-Drocketmq.client.rebalance.lockInterval=1000"})
	cmd := target.JavaCommand(t.TempDir(), classes, flags, "Consumer", namesrv, topic, strconv.Itoa(pauseAfter))
	out, stdout, err := os.Pipe()
	require.NoError(t, err)
	cmd.Stdout, cmd.Stderr = stdout, os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait() // the error only says that the process was killed
		require.NoError(t, out.Close())
	})
	require.NoError(t, stdout.Close())
	return &consumer{t: t, in: in, out: out, lines: bufio.NewScanner(out), sent: sent}
}

func (c *consumer) resume() {
	_, err := io.WriteString(c.in, "\n")
	require.NoError(c.t, err)
}

// await reads until one of c's counters has reached count. A queue may go back to a committed offset, but must not skip a
// message.
func (c *consumer) await(counter *int, count int) {
	require.NoError(c.t, c.out.SetReadDeadline(time.Now().Add(target.WaitTimeout)))
	for *counter < count {
		require.True(c.t, c.lines.Scan(), "the consumer has stopped at the offsets %v: %v", c.next, c.lines.Err())
		var at position
		var crc uint32
		if _, err := fmt.Sscanf(c.lines.Text(), "consumed %d %d %d", &at.queue, &at.offset, &crc); err != nil {
			c.t.Log(c.lines.Text())
			continue
		}
		want, acked := c.sent[at]
		require.True(c.t, !acked || crc == want, "the body at %+v differs", at)
		require.LessOrEqual(c.t, at.offset, c.next[at.queue], "queue %d has skipped messages", at.queue)
		if c.finished++; at.offset < c.next[at.queue] {
			continue
		}
		if c.next[at.queue]++; acked {
			c.consumed++
		}
	}
}
