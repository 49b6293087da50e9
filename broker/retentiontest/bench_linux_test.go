// SPDX-License-Identifier: Apache-2.0

// bench_linux_test.go: the cost of the archive. Each benchmark compares with a baseline from the same run. Their methods
// are in docs/internals/testing/benchmark-method.md.

package retentiontest

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
	"rocketd/store/archive"
)

const (
	benchFileBytes = 32 << 20
	benchQueues    = 4
	// loadVariable has the arguments of TestLoadProcess.
	loadVariable = "ROCKETD_ARCHIVE_LOAD"
	// loadMessages fill slightly more than loadFiles.
	loadFiles, loadMessages = 4, 3520 * 32
)

var bodyKinds = []string{"json", "random"}

func cpuTime(tb testing.TB) time.Duration {
	var used syscall.Rusage
	require.NoError(tb, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// newBodies returns bodies of 1 KiB. They are too many to repeat within a block.
func newBodies(kind string) (bodies [][]byte) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for range 8191 {
		body := make([]byte, 1024)
		if _, _ = source.Read(body); kind == "json" {
			body = fmt.Appendf(nil, `{"orderId":"%016x","userId":%d,"items":[`, random.Uint64(), random.IntN(1e7))
			for len(body) < 1024 {
				body = fmt.Appendf(body, `{"sku":"SKU-%06d","quantity":%d,"price":%d.99,"currency":"CNY","status":%q,"warehouse":"east-%d"},`,
					random.IntN(1e6), 1+random.IntN(5), random.IntN(500), []string{"PAID", "SHIPPED", "CREATED"}[random.IntN(3)], random.IntN(8))
			}
		}
		bodies = append(bodies, body[:1024])
	}
	return bodies
}

// newDiskNode returns a stopped Broker with its store in dir, which listens on loopback.
func newDiskNode(b *testing.B, dir string, reservedHours int64) *node {
	n := newNode(b, func(c *broker.Config) {
		*c = broker.DefaultConfig()
		c.FlushDiskType = store.AsyncFlush
		c.BrokerName, c.BrokerIP1, c.StorePathRootDir, c.StorePathCommitLog = "broker-a", "127.0.0.1", dir, dir+"/commitlog"
		c.CommitLogFileSize, c.ArchiveReservedTime, c.CleanFileForciblyEnable = benchFileBytes, reservedHours, store.CleanNone
		c.CleanResourceInterval, c.DeleteWhen, c.DeleteCommitLogFilesInterval = 200, everyHour, 0
	})
	n.deps.FS = vfs.OS
	n.deps.Listen = func(network, _ string) (net.Listener, error) { return net.Listen(network, "127.0.0.1:0") }
	return n
}

func dialLoopback(tb testing.TB, addr string) client {
	conn, err := net.Dial("tcp", addr)
	require.NoError(tb, err)
	return client{t: tb, conn: remotingtest.NewRaw(tb, conn)}
}

func await(b *testing.B, what string, cond func() bool) {
	testkit.EventuallyWithin(b, 5*time.Minute, func() bool {
		time.Sleep(20 * time.Millisecond) // frequent checks would add to the measured CPU time
		return cond()
	}, what)
}

// TestLoadProcess is the client of BenchmarkArchiveCPU. It is another process, so that its CPU time is not counted.
func TestLoadProcess(t *testing.T) {
	var addr, kind string
	var inFlight int
	if _, err := fmt.Sscan(os.Getenv(loadVariable), &addr, &kind, &inFlight); err != nil {
		return
	}
	c, bodies := dialLoopback(t, addr), newBodies(kind)
	c.setTopic("T", "")
	for sent := 0; sent < loadMessages; {
		queueID, offset := sent/32%benchQueues, int64(sent/32/benchQueues*32)
		for range 32 / inFlight {
			for range inFlight {
				req := remotingtest.Request(protocol.SendMessage, sendFields("T", queueID, fmt.Sprintf("UNIQ_KEY=%032X", sent)), "")
				req.Body, req.Opaque = bodies[sent%len(bodies)], int32(sent)
				c.conn.WriteFrame(req)
				sent++
			}
			for range inFlight {
				resp := c.conn.ReadFrame()
				require.Equal(t, protocol.Success, resp.Code, resp.Remark)
			}
		}
		for end := offset + 32; offset < end; {
			offset = c.number(c.pull(offset, fmt.Sprint("queueId=", queueID)), "nextBeginOffset")
		}
	}
}

// loadCPU returns the microseconds of a new Broker's CPU time for each message that is sent, pulled and perhaps archived.
func loadCPU(b *testing.B, load string, reservedHours int64) float64 {
	dir := b.TempDir()
	n := newDiskNode(b, dir, reservedHours)
	n.run()
	cmd := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^TestLoadProcess$")
	cmd.Env = append(os.Environ(), fmt.Sprint(loadVariable, "=", n.broker.Addr(), " ", load))
	before := cpuTime(b)
	output, err := cmd.CombinedOutput()
	require.NoError(b, err, string(output))
	require.EqualValues(b, loadFiles, n.broker.Store().Marks().Appended/benchFileBytes)
	await(b, "the files are archived", func() bool {
		objects, err := archive.List(b.Context(), archive.NewDirectory(vfs.OS, dir+"/archive"))
		return err == nil && (reservedHours == 0 || len(objects) == loadFiles)
	})
	n.stop() // both Brokers have now flushed everything
	used := cpuTime(b) - before
	require.NoError(b, os.RemoveAll(dir))
	return float64(used.Microseconds()) / loadMessages
}

func BenchmarkArchiveCPU(b *testing.B) {
	for _, kind := range bodyKinds {
		for _, inFlight := range []int{1, 32} {
			b.Run(fmt.Sprint(kind, "/inflight=", inFlight), func(b *testing.B) {
				var none, archived []float64
				for load := fmt.Sprint(kind, " ", inFlight); b.Loop(); {
					none, archived = append(none, loadCPU(b, load, 0)), append(archived, loadCPU(b, load, 1000))
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(median(none), "none-µs/msg")
				b.ReportMetric(median(archived), "archived-µs/msg")
				b.ReportMetric(median(archived)/median(none), "archived/none")
			})
		}
	}
}

// put appends a message without a request.
func (n *node) put(topic string, queueID int, body []byte) {
	host := n.broker.Addr().(*net.TCPAddr).AddrPort()
	if _, err := n.broker.Store().Put(&message.Message{Topic: topic, QueueID: int32(queueID), Body: body, BornHost: host, StoreHost: host}); err != nil {
		n.t.Fatal(err)
	}
}

// deleteLog returns when retention has deleted the commit log before an offset.
func (n *node) deleteLog(b *testing.B, end int64) {
	n.clock.jump(time.Duration(n.cfg.FileReservedTime+1) * time.Hour)
	await(b, "the files are deleted", func() bool { return n.logStart() >= end })
}

// readCold restarts the Broker with an empty page cache, and returns the MiB/s at which one consumer pulls each queue up to end.
func (n *node) readCold(dir string, end int64) (rate, mib float64) {
	n.stop()
	require.NoError(n.t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		f, err := os.Open(name)
		require.NoError(n.t, err)
		require.NoError(n.t, f.Sync())
		require.NoError(n.t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		return f.Close()
	}))
	n.run()
	c := dialLoopback(n.t, n.broker.Addr().String())
	testkit.Eventually(n.t, func() bool { return c.report().Archive.Known }, "the archive is listed")
	began, offsets := time.Now(), make([]int64, benchQueues)
	for slices.Min(offsets) < end {
		id := slices.Index(offsets, slices.Min(offsets))
		resp := c.pull(offsets[id], fmt.Sprint("queueId=", id, " maxMsgNums=", min(32, end-offsets[id])))
		require.Equal(n.t, protocol.Success, resp.Code, resp.Remark)
		offsets[id], mib = c.number(resp, "nextBeginOffset"), mib+float64(len(resp.Body))/(1<<20)
	}
	return mib / time.Since(began).Seconds(), mib
}

func BenchmarkArchiveBacklog(b *testing.B) {
	const files = 8
	for _, kind := range bodyKinds {
		b.Run(kind, func(b *testing.B) {
			var fromLog, fromArchive, gets []float64
			for bodies := newBodies(kind); b.Loop(); {
				dir := b.TempDir()
				n := newDiskNode(b, dir, 1000)
				inBucket(&n.cfg)
				n.bucket.Objects = archive.NewDirectory(vfs.OS, dir+"/bucket")
				n.run()
				c := dialLoopback(b, n.broker.Addr().String())
				c.setTopic("T", "")
				sent := 0
				for ; n.broker.Store().Marks().Appended < files*benchFileBytes; sent++ {
					n.put("T", sent%benchQueues, bodies[sent%len(bodies)])
				}
				for range 3 * benchFileBytes >> 20 { // a start reads the last three files
					n.put("Filler", 0, make([]byte, 1<<20))
				}
				await(b, "the files are archived", func() bool { return len(n.objects()) == files+3 })
				end := int64(sent/benchQueues - 1)
				rate, _ := n.readCold(dir, end)
				fromLog = append(fromLog, rate)
				n.deleteLog(b, files*benchFileBytes)
				n.clock.ahead.Store(0)
				rate, mib := n.readCold(dir, end)
				fromArchive, gets = append(fromArchive, rate), append(gets, float64(n.bucket.gets.Load())/mib)
				n.stop()
				require.NoError(b, os.RemoveAll(dir))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(fromLog), "log-MiB/s")
			b.ReportMetric(median(fromArchive), "archive-MiB/s")
			b.ReportMetric(median(fromArchive)/median(fromLog), "archive/log")
			b.ReportMetric(median(gets), "GETs/MiB")
		})
	}
}

// BenchmarkArchiveManyQueues keeps one pull of each queue in flight, as a push consumer does. Each queue has one full block.
func BenchmarkArchiveManyQueues(b *testing.B) {
	const queues, messages, fileBytes = 1000, 928, 1 << 30
	dir, bodies, slow := b.TempDir(), newBodies("json"), &limitedBucket{getTime: 30 * time.Millisecond}
	n := newDiskNode(b, dir, 0)
	inBucket(&n.cfg)
	n.cfg.CommitLogFileSize, n.bucket.Objects = fileBytes, archive.NewDirectory(vfs.OS, dir+"/bucket")
	n.limit(slow)
	n.run()
	c := dialLoopback(b, n.broker.Addr().String())
	c.setTopic("T", "+reserve.time=1000")
	c.setQueues(queues)
	for i := range queues * messages {
		n.put("T", i%queues, bodies[i%len(bodies)])
	}
	for n.broker.Store().Marks().Appended <= fileBytes {
		n.put("Filler", 0, make([]byte, 1<<20))
	}
	n.deleteLog(b, fileBytes)
	for _, cacheMiB := range []int64{64, 16} { // the default, and that of a memory limit of 256 MiB
		b.Run(fmt.Sprint("cache=", cacheMiB), func(b *testing.B) {
			n.stop()
			n.cfg.ArchiveCacheBytes = cacheMiB << 20
			n.run()
			c := dialLoopback(b, n.broker.Addr().String())
			await(b, "the archive is listed", func() bool { return c.report().Archive.Known })
			slow.downloaded.Store(0)
			for b.Loop() {
				b.SetBytes(c.pullAtOnce(queues, messages))
			}
			b.ReportMetric(float64(slow.downloaded.Load())/float64(b.N)/float64(c.report().Archive.Bytes), "downloaded/stored")
		})
	}
}

// pullAtOnce reads the queues of T up to an offset, and returns their size.
func (c *client) pullAtOnce(queues int32, end int64) (size int64) {
	offsets := make([]int64, queues)
	request := func(id int32) {
		req := remotingtest.Request(protocol.PullMessage, fmt.Sprint("consumerGroup=G topic=T maxMsgNums=32 sysFlag=4 commitOffset=0 ",
			"suspendTimeoutMillis=0 subscription=* subVersion=0 expressionType=TAG queueId=", id, " queueOffset=", offsets[id]), "")
		req.Opaque = id
		c.conn.WriteFrame(req)
	}
	for id := range queues {
		request(id)
	}
	for left := queues; left > 0; {
		resp := c.conn.ReadFrame()
		if resp.Code != protocol.ServiceNotAvailable { // a client repeats a read that is still running
			require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
			offsets[resp.Opaque], size = c.number(resp, "nextBeginOffset"), size+int64(len(resp.Body))
		}
		if offsets[resp.Opaque] < end {
			request(resp.Opaque)
		} else {
			left--
		}
	}
	return size
}

// newYear returns a stopped Broker whose retention has deleted a year of hourly commit log files with 128 queues each.
func newYear(b *testing.B, reservedHours int64) *node {
	const files, queues, size = 8760, 128, 16 << 10
	n := newNode(b, inBucket, func(c *broker.Config) {
		c.CommitLogFileSize, c.ConsumeQueueFileSize = size, 20*10_000
		if c.ArchiveReservedTime = reservedHours; reservedHours == 0 {
			c.ArchiveURL = ""
		}
	})
	n.deps.Listen = func(network, _ string) (net.Listener, error) { return net.Listen(network, "127.0.0.1:0") }
	n.run()
	for i, body := 0, []byte(strings.Repeat("x", 30)); n.broker.Store().Marks().Appended <= files*size; i++ {
		n.put("T", i%queues, body)
	}
	n.deleteLog(b, files*size)
	n.stop()
	return n
}

func BenchmarkArchiveStart(b *testing.B) {
	nodes := map[string]*node{"none": newYear(b, 0), "year": newYear(b, 8760)}
	require.Len(b, nodes["year"].objects(), 8760)
	results := map[string][]float64{}
	add := func(unit string, value float64) { results[unit] = append(results[unit], value) }
	for b.Loop() {
		for name, n := range nodes {
			heap := testkit.HeapBytes()
			began, cpu := time.Now(), cpuTime(b)
			n.run()
			add(name+"-ready-ms", time.Since(began).Seconds()*1000)
			c := dialLoopback(b, n.broker.Addr().String())
			await(b, "the archive is listed", func() bool { r := c.report().Archive; return r == nil || r.Known })
			add(name+"-listed-ms", time.Since(began).Seconds()*1000)
			add(name+"-cpu-ms", (cpuTime(b)-cpu).Seconds()*1000)
			add(name+"-heap-MB", float64(testkit.HeapBytes()-heap)/1e6)
			n.stop()
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range results {
		b.ReportMetric(median(values), unit)
	}
	b.ReportMetric(median(results["year-ready-ms"])/median(results["none-ready-ms"]), "ready-year/none")
}
