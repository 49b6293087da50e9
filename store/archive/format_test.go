// SPDX-License-Identifier: Apache-2.0

// format_test.go: the object and the catalog of format version 1, and damaged copies of them. The tests that need a Broker are in
// broker/retentiontest.

package archive

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// The files in testdata/v1 must never be rewritten: archives in this format exist for years. The object has the offsets 10 to 15
// of each of goldenQueues, in two blocks each.
const (
	goldenFirst, goldenEnd = 10, 16
	goldenMs               = 1_700_000_000_000
	goldenCatalog          = "/store/" + catalogFile
)

var goldenQueues = []queueKey{{"Orders", 0}, {"Orders", 3}, {"Payments", 1}}

func goldenBody(queue int, offset int64) string {
	return fmt.Sprint("message ", offset, " of queue ", queue)
}
func goldenPhy(queue int, offset int64) int64 { return offset*1000 + int64(queue)*200 }

func golden(t testing.TB, pattern string) (name string, data []byte) {
	names, err := filepath.Glob(filepath.Join("testdata", "v1", pattern))
	require.NoError(t, err)
	require.Len(t, names, 1)
	data, err = os.ReadFile(names[0])
	require.NoError(t, err)
	return filepath.Base(names[0]), data
}

// laterLog is a commit log that begins after the golden object.
type laterLog struct{ Log }

func (laterLog) Bounds() Bounds {
	return Bounds{Start: 1 << 20, End: 1 << 20, Durable: 1 << 20, FileBytes: 1 << 20}
}

func (laterLog) SharesPartition(string) bool { return false }

func (laterLog) Queue(topic string, id int32) Queue {
	return Queue{Topic: topic, ID: id, First: goldenEnd, LogStart: 1 << 20}
}

type countedReads struct {
	Objects
	reads atomic.Int64
}

func (c *countedReads) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	c.reads.Add(1)
	return c.Objects.ReadAt(ctx, name, p, offset)
}

// goldenDisk has the golden object, and a catalog unless that is nil.
func goldenDisk(t *testing.T, catalog []byte) *vfs.Mem {
	disk := vfs.NewMem()
	name, data := golden(t, "*"+objectSuffix)
	require.NoError(t, vfs.MkdirAllSync(disk, "/store/"+DefaultDir, "/bucket"))
	require.NoError(t, vfs.WriteFile(disk, "/bucket/"+name, data))
	if catalog != nil {
		require.NoError(t, vfs.WriteFile(disk, goldenCatalog, catalog))
	}
	return disk
}

// openListed returns an Archive after its first listing, and how many reads of objects that took.
func openListed(t *testing.T, disk vfs.FS) (*Archive, int64) {
	objects := &countedReads{Objects: NewDirectory(disk, "/bucket")}
	a := New(Config{Root: "/store", Bucket: objects, CacheBytes: 4 << 20}, Deps{
		Clock: clockwork.NewFakeClockAt(time.UnixMilli(goldenMs).Add(time.Hour)), IsMaster: func() bool { return true },
		Policy: func(string) Policy { return Policy{} }, Consumed: func(string) map[int32]int64 { return nil },
		PolicyVersion: func() string { return "" },
	})
	t.Cleanup(a.cache.close)
	a.Open(laterLog{}, disk)
	a.Lead()
	a.loadCatalog(t.Context())
	require.NoError(t, a.list(t.Context()))
	return a, objects.reads.Load()
}

func requireGoldenMessages(t *testing.T, a *Archive) {
	for i, key := range goldenQueues {
		require.EqualValues(t, goldenFirst, a.Retained(key.topic, key.id))
		for offset := int64(goldenFirst); offset < goldenEnd; offset++ {
			rec, err := a.RecordAt(key.topic, key.id, offset)
			require.NoError(t, err)
			var m message.Message
			require.NoError(t, message.DecodeRecord(rec, &m))
			require.Equal(t, goldenBody(i, offset), string(m.Body))

			byID, err := a.Record(goldenPhy(i, offset))
			require.NoError(t, err)
			require.Equal(t, rec, byID)

			byTime, err := a.OffsetByTime(laterLog{}.Queue(key.topic, key.id), goldenMs+offset+1)
			require.NoError(t, err)
			require.Equal(t, offset+1, byTime)
		}
	}
}

func TestFormatVersion1Opens(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	a, reads := openListed(t, goldenDisk(t, catalog))
	require.Zero(t, reads, "the catalog describes the object")
	require.EqualValues(t, 1, a.Report().Objects, "the catalog's other object is removed")
	requireGoldenMessages(t, a)

	a, reads = openListed(t, goldenDisk(t, nil))
	require.EqualValues(t, 1, reads)
	requireGoldenMessages(t, a)
}

func TestTornOrDamagedCatalogIsRepaired(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for at := range catalog {
		flipped := slices.Clone(catalog)
		flipped[at] ^= 0x10
		for _, damaged := range [][]byte{catalog[:at], flipped, slices.Concat(catalog[:at], make([]byte, 64))} {
			disk := goldenDisk(t, damaged)
			openListed(t, disk)
			a, reads := openListed(t, disk)
			require.Zero(t, reads, "the first start has repaired the damage at byte %d", at)
			for _, key := range goldenQueues {
				require.EqualValues(t, goldenFirst, a.Retained(key.topic, key.id), "damage at byte %d", at)
			}
		}
	}
}

func TestCatalogIsCompactedAfterManyObjectsHaveExpired(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	disk := goldenDisk(t, catalog)
	a, _ := openListed(t, disk)
	var entries []entry
	for i := range int64(minDeadEntries) {
		summary := &index{blocks: []block{{queueKey: queueKey{"Old", 0}, first: i, end: i + 1, firstPhy: i, lastPhy: i, records: 1}}}
		entries = append(entries, addedEntry(objectName{lastPhy: i, hours: 1}, 100, summary))
	}
	a.save(entries...)

	a, _ = openListed(t, disk)
	require.EqualValues(t, minDeadEntries+1, a.Report().Objects)
	require.NoError(t, a.expire(t.Context()))
	compacted, err := vfs.ReadFile(disk, goldenCatalog)
	require.NoError(t, err)
	require.Less(t, len(compacted), len(catalog))

	a, reads := openListed(t, disk)
	require.Zero(t, reads)
	require.EqualValues(t, 1, a.Report().Objects)
	requireGoldenMessages(t, a)
}

func TestEveryDamagedByteOfAnObjectIsDetected(t *testing.T) {
	name, data := golden(t, "*"+objectSuffix)
	walk := func() error {
		return Walk(t.Context(), oneObject{data: data}, Stored{Info: Info{name, int64(len(data))}}, func(*message.View) {})
	}
	require.NoError(t, walk())
	for at := range data {
		data[at] ^= 1
		require.ErrorIs(t, walk(), errDamaged, "byte %d", at)
		data[at] ^= 1
	}
}

// oneObject panics on a read beyond its data.
type oneObject struct {
	Objects
	data []byte
}

func (o oneObject) ReadAt(_ context.Context, _ string, p []byte, offset int64) error {
	copy(p, slices.Clip(o.data)[offset:offset+int64(len(p))])
	return nil
}

// FuzzIndex checks that an index is either rejected, or survives encoding and describes only bytes of its object.
func FuzzIndex(f *testing.F) {
	text, data := golden(f, "*"+objectSuffix)
	name, _ := parseName(text)
	x, err := readIndex(f.Context(), oneObject{data: data}, name, int64(len(data)))
	require.NoError(f, err)
	long := index{blocks: []block{{queueKey: queueKey{strings.Repeat("T", tailBytes), 0}, end: 1, records: 1}}}
	f.Add(x.appendTo(nil), uint16(x.filtersAt+x.filterBytes))
	f.Add(x.summary().appendTo(nil), uint16(0))
	f.Add(long.appendTo(nil), uint16(filterBytesPerRecord))
	f.Add(data, uint16(0))
	f.Add([]byte{}, uint16(0))
	f.Fuzz(func(t *testing.T, encoded []byte, before uint16) {
		_, _ = readIndex(t.Context(), oneObject{data: encoded}, name, int64(len(encoded))) // as a whole object, it must not panic
		decoded, err := decodeIndex(encoded)
		if err != nil {
			require.ErrorIs(t, err, errDamaged)
			return
		}
		again, err := decodeIndex(decoded.appendTo(nil))
		require.NoError(t, err)
		require.Equal(t, decoded, again)

		object := appendFooter(append(make([]byte, before), encoded...), encoded)
		x, err := readIndex(t.Context(), oneObject{data: object}, objectName{indexCRC: checksum(encoded)}, int64(len(object)))
		if err != nil {
			require.ErrorIs(t, err, errDamaged)
			return
		}
		for _, b := range x.blocks {
			require.LessOrEqual(t, b.at+b.size, x.filtersAt)
			require.LessOrEqual(t, x.filtersAt+b.filterAt+b.records*filterBytesPerRecord, int64(before))
		}
	})
}
