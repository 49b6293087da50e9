// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"flag"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

const (
	syntheticFileBytes = 1 << 30
	syntheticMessages  = 8000 // of each queue in each file
	syntheticFileMs    = 300_000
)

// synthetic returns the object of one commit log file.
func synthetic(file int64, queues int32) (objectName, *index) {
	r, x := rand.New(rand.NewPCG(uint64(file), 0)), &index{blocks: make([]block, 0, queues)}
	name := objectName{lastPhy: (file+1)*syntheticFileBytes - 1, lastMs: goldenMs + (file+1)*syntheticFileMs - 1, hours: 10_000}
	for id := range queues {
		x.blocks = append(x.blocks, block{
			queueKey: queueKey{"Orders", id}, first: file * syntheticMessages, end: (file + 1) * syntheticMessages, records: syntheticMessages,
			firstMs: goldenMs + file*syntheticFileMs + r.Int64N(5000), lastMs: name.lastMs - r.Int64N(5000),
			firstPhy: file*syntheticFileBytes + r.Int64N(1<<24), lastPhy: name.lastPhy,
		})
	}
	return name, x
}

func TestPagedSpansBehaveAsASlice(t *testing.T) {
	var c catalog
	c.init()
	disk, r := vfs.NewMem(), rand.New(rand.NewPCG(1, 1))
	c.pages.fs, c.pages.name, c.pages.memoryBytes = disk, "/pages", pageMemoryBytes-2000
	var want []span
	for files := range slices.Chunk(r.Perm(750), 250) {
		for _, file := range files {
			name, x := synthetic(int64(file), 1)
			c.add(name, 1, x)
			b := x.blocks[0]
			want = append(want, span{object: c.objects[name], first: b.first, firstMs: b.firstMs, lastMs: b.lastMs, count: syntheticMessages})
		}
		c.remove(slices.DeleteFunc(c.all(0), func(*object) bool { return r.IntN(8) > 0 }))
		want = slices.DeleteFunc(want, func(s span) bool { return s.object.removed })
		slices.SortFunc(want, func(a, b span) int { return cmp.Compare(a.first, b.first) })
		q, from := c.queues[queueKey{"Orders", 0}], r.IntN(len(want)/2)
		require.Equal(t, len(want), q.len())
		spans, i := q.since(want[from].phy()), from
		for s := range spans.all() {
			found, _ := spanAt(spans, s.first+1)
			require.True(t, *s == want[i] && found == want[i], "span %d", i)
			i++
		}
		require.Len(t, want, i)
	}
	require.NoError(t, c.pages.err())
	require.NoError(t, c.pages.file.Zero(0, c.pages.fileBytes))
	require.Len(t, c.uncovered(Extent{Topic: "Orders", First: want[500].first, End: want[500].end()}, maxOffset), 1, "a damaged page covers nothing")
	require.ErrorContains(t, c.pages.err(), "restart the Broker")
}

func TestLargeManifestListsOnlyItsChanges(t *testing.T) {
	a := &Archive{objects: NewDirectory(vfs.NewMem(), "/bucket")}
	var earlier *manifest
	for i, from := range []int64{0, 10, 20, maxManifestChanges} {
		m := &manifest{name: metaName{epoch: "000000-0000000001-0000000000000001", sequence: int64(i)}}
		m.Version, m.Store = manifestVersion, "store"
		for file := range int64(maxManifestChanges + 1) {
			m.objects = append(m.objects, objectName{lastPhy: from + file})
		}
		require.NoError(t, a.putManifest(t.Context(), m, earlier, nil))
		require.Equal(t, i == 1 || i == 2, m.Base != "")
		contents, err := ReadContents(t.Context(), a.objects)
		require.NoError(t, err)
		require.Equal(t, m.objects, contents.history)
		earlier = m
	}
}

const largeObjects, largeQueues = 100_000, 128

// largeLog begins after the synthetic objects.
type largeLog struct{ Log }

func (largeLog) Bounds() Bounds {
	return Bounds{Start: largeObjects * syntheticFileBytes, End: largeObjects * syntheticFileBytes, FileBytes: syntheticFileBytes}
}

func (l largeLog) Queue(topic string, id int32) Queue {
	return Queue{Topic: topic, ID: id, First: largeObjects * syntheticMessages, LogStart: l.Bounds().Start}
}

// largeBucket also lists the synthetic objects.
type largeBucket struct{ Objects }

func (b largeBucket) List(ctx context.Context, after string) ([]Info, error) {
	infos, err := b.Objects.List(ctx, after)
	for file := int64(0); file < largeObjects && after < metaPrefix; file++ {
		name, _ := synthetic(file, 0)
		infos = append(infos, Info{name.String(), 1})
	}
	return infos, err
}

// BenchmarkLargeCatalog starts an archive of 100,000 objects of 128 queues, writes its manifest, deletes the oldest objects, and
// then looks up random offsets. It must leave 96 MiB of a limit of 256 MiB to the rest of the Broker.
func BenchmarkLargeCatalog(b *testing.B) {
	const limitBytes = 160 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limitBytes * 4 / 5))
	root := b.TempDir()
	journal := catalogLog{fs: vfs.OS, name: filepath.Join(root, catalogFile)}
	var entries []entry
	for file := range int64(largeObjects) {
		name, x := synthetic(file, largeQueues)
		if entries = append(entries, addedEntry(name, 1, x)); len(entries) == 1000 {
			require.NoError(b, journal.append(entries))
			entries = nil
		}
	}
	clock := clockwork.NewFakeClockAt(time.UnixMilli(goldenMs).Add(10_000 * time.Hour))
	a := New(Config{Root: root, Bucket: largeBucket{NewDirectory(vfs.OS, b.TempDir())}, Explicit: true}, Deps{
		Clock: clock, IsMaster: func() bool { return true }, CheckCurrent: func() error { return nil }, Random: rand.Int64,
		Policy: func(string) Policy { return Policy{} }, PolicyVersion: func() string { return "" }, Consumed: func(string) map[int32]int64 { return nil },
		Tombstones: func() map[string]int64 { return nil }, Metadata: func(context.Context) (map[string][]byte, error) { return nil, nil },
	})
	defer a.cache.close()
	defer a.catalog.pages.close()
	began := time.Now()
	a.Open(largeLog{}, vfs.OS)
	a.Lead()
	a.loadCatalog(b.Context())
	require.NoError(b, a.begin(b.Context()))
	started := time.Now()
	clock.Advance(time.Hour)
	stall := longestLookupDuring(a, func() { require.NoError(b, a.expire(b.Context())) })
	expired := time.Now()
	require.NoError(b, a.publish(b.Context()))
	require.Len(b, a.owner.head.Load().objects, largeObjects-12)
	for b.Loop() {
		if o, _, err := a.find(largeLog{}.Queue("Orders", rand.Int32N(largeQueues)), (12+rand.Int64N(largeObjects-12))*syntheticMessages); o == nil {
			b.Fatal("no object has the offset: ", err)
		}
	}
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.HeapAlloc>>20), "live-MiB")
	b.ReportMetric(float64(memory.Sys>>20), "peak-MiB")
	b.ReportMetric(float64((journal.size+a.catalog.pages.fileBytes)>>20), "disk-MiB")
	b.ReportMetric(started.Sub(began).Seconds(), "start-s")
	b.ReportMetric(expired.Sub(started).Seconds(), "expiry-s")
	b.ReportMetric(stall.Seconds()/expired.Sub(started).Seconds(), "stall/expiry")
	require.Less(b, memory.Sys-memory.HeapReleased, uint64(limitBytes))
}

// longestLookupDuring returns how long a pull of a live queue waits for the catalog at most while work runs.
func longestLookupDuring(a *Archive, work func()) time.Duration {
	done, result := make(chan struct{}), make(chan time.Duration, 1)
	go func() {
		var longest time.Duration
		for {
			select {
			case <-done:
				result <- longest
				return
			case <-time.After(100 * time.Microsecond):
				began := time.Now()
				a.catalog.has(largeLog{}.Queue("Orders", 0))
				longest = max(longest, time.Since(began))
			}
		}
	}()
	work()
	close(done)
	return <-result
}

var largeDir = flag.String("archive.dir", "", "the directory into which BenchmarkWriteLargeArchive writes 2 GB")

// BenchmarkWriteLargeArchive writes 100,000 objects with one message of each of 128 queues. A Broker that is restored from them
// shows the memory use of the whole process (docs/internals/testing/benchmark-method.md).
func BenchmarkWriteLargeArchive(b *testing.B) {
	if *largeDir == "" {
		b.Skip("needs -archive.dir")
	}
	require.NoError(b, os.MkdirAll(*largeDir, 0o755))
	host, startMs := netip.MustParseAddrPort("127.0.0.1:10911"), time.Now().UnixMilli()-largeObjects*syntheticFileMs
	records := make([][]byte, largeQueues)
	for id := range records {
		record, err := message.AppendRecord(nil, &message.Message{Topic: "Orders", QueueID: int32(id), Body: []byte("m"), BornHost: host, StoreHost: host})
		require.NoError(b, err)
		records[id] = record
	}
	for file := range int64(largeObjects) {
		to := newMemorySpool()
		w := &writer{spool: to, encoder: noCodec{}, name: objectName{class: class{hours: 10_000}, lastPhy: -1}}
		for id, record := range records {
			message.PatchRecord(record, file, file*syntheticFileBytes+int64(id)<<20, startMs+file*syntheticFileMs+int64(id)*1000)
			if err := w.add(queueKey{"Orders", int32(id)}, file, file+1, record); err != nil {
				b.Fatal(err)
			}
		}
		size, err := w.finish()
		require.NoError(b, err)
		data := make([]byte, size)
		_, err = to.content().ReadAt(data, 0)
		require.NoError(b, err)
		require.NoError(b, os.WriteFile(filepath.Join(*largeDir, w.name.String()), data, 0o644))
	}
}

// Two masters can archive the same messages, so that the object that begins last is not the one that ends last.
func TestOffsetByTimeWithOverlappingObjects(t *testing.T) {
	a, _ := openListed(t, goldenDisk(t, nil))
	key := goldenQueues[0]
	const offset = goldenFirst + 1
	phy, storeMs := goldenPhy(0, offset), int64(goldenMs+offset)
	inner := block{queueKey: key, first: offset, end: offset + 1, firstMs: storeMs, lastMs: storeMs, firstPhy: phy, lastPhy: phy}
	a.catalog.add(objectName{lastPhy: phy, lastMs: storeMs}, 1, &index{blocks: []block{inner}})
	found, err := a.OffsetByTime(laterLog{}.Queue(key.topic, key.id), goldenMs+goldenEnd)
	require.NoError(t, err)
	require.EqualValues(t, goldenEnd, found)
}
