// SPDX-License-Identifier: Apache-2.0

package rocksdb

import (
	"bytes"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/store/rocksdb/compression"
)

// The conformance module compares this package with RocksDB itself.

const (
	sampleTable, sampleWAL, sampleManifest = "/db/000002.sst", "/db/000003.log", "/db/" + manifestName
	sampleContents                         = "c=new d=4 "
)

var (
	sampleFiles = []string{sampleTable, sampleWAL, sampleManifest, "/db/CURRENT"}
	// sampleBatch deletes a and the range [b, d), and then puts c.
	sampleBatch = append(le.AppendUint32(le.AppendUint64(nil, 1), 3), "\x00\x01a\x0f\x01b\x01d\x01\x01c\x03new"...)
)

func sample(t testing.TB) *vfs.Mem {
	fsys := vfs.NewMem()
	require.NoError(t, Write(fsys, "/db", map[string]map[string][]byte{Default: {"a": make([]byte, 200), "b": {'2'}, "c": {'3'}, "d": {'4'}}}))
	require.NoError(t, vfs.WriteFile(fsys, sampleWAL, appendRecord(nil, sampleBatch)))
	return fsys
}

func sampleFile(t testing.TB, name string) []byte {
	b, err := vfs.ReadFile(sample(t), name)
	require.NoError(t, err)
	return b
}

func dump(fsys vfs.FS) (text string, err error) {
	db, err := Open(fsys, "/db")
	if err != nil {
		return "", err
	}
	defer db.Close()
	db.Decompress = compression.Decompress
	err = db.Scan(Default, nil, func(key, value []byte) error {
		text += fmt.Sprintf("%s=%s ", key, value)
		return nil
	})
	return text, err
}

// dumpWith reads the sample with one file replaced.
func dumpWith(t testing.TB, name string, contents []byte) (string, error) {
	fsys := sample(t)
	require.NoError(t, vfs.WriteFile(fsys, name, contents))
	return dump(fsys)
}

func TestDamageNamesTheFile(t *testing.T) {
	for _, name := range sampleFiles {
		good := sampleFile(t, name)
		for i := range good {
			bad := bytes.Clone(good)
			bad[i] ^= 0x40
			if text, err := dumpWith(t, name, bad); text != sampleContents { // the footer's padding has no effect
				require.ErrorContains(t, err, name, "byte %d", i)
			}
			if name == sampleTable || name == sampleManifest {
				_, err := dumpWith(t, name, good[:i])
				require.ErrorContains(t, err, name, "%d bytes", i)
			}
		}
	}
}

func TestOnlyAMissingCurrentMeansNoDatabase(t *testing.T) {
	for _, name := range []string{sampleTable, sampleManifest} {
		fsys := sample(t)
		require.NoError(t, fsys.Remove(name))
		_, err := dump(fsys)
		require.ErrorContains(t, err, name)
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
	_, err := dump(vfs.NewMem())
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestUnknownFormatsAreNamed(t *testing.T) {
	table := sampleFile(t, sampleTable)
	table[len(table)-footerBytes+footerVersionAt] = 6
	_, err := dumpWith(t, sampleTable, table)
	require.ErrorContains(t, err, sampleTable+": unsupported format version 6")
	_, err = dumpWith(t, sampleWAL, appendRecord(nil, append(bytes.Clone(sampleBatch), 2)))
	require.ErrorContains(t, err, "unsupported operation 2")
	_, err = compression.Decompress(6, []byte{1, 0})
	require.ErrorContains(t, err, "unsupported compression type 6")
	_, err = compression.Decompress(compression.Zstd, appendVarints(nil, 100<<20))
	require.ErrorContains(t, err, "invalid uncompressed size")
}

func TestAnIncompleteLastRecordIsIgnored(t *testing.T) {
	first := appendRecord(nil, sampleBatch)
	both := appendRecord(bytes.Clone(first), bytes.Repeat([]byte{1}, 2*logBlockBytes))
	for _, wal := range [][]byte{both[:len(first)+3], both[:len(first)+30], both[:logBlockBytes], both[:len(both)-1], slices.Concat(first, make([]byte, 50_000))} {
		text, err := dumpWith(t, sampleWAL, wal)
		require.NoError(t, err)
		require.Equal(t, sampleContents, text)
	}
	_, err := dumpWith(t, sampleWAL, slices.Concat(make([]byte, logBlockBytes), first))
	require.ErrorContains(t, err, "overwritten with zeros")
}

// flushingFS replaces the database just before a file is opened, as a flush and compaction of a running RocksDB do.
type flushingFS struct {
	vfs.FS
	before string
	after  vfs.FS
}

func (f *flushingFS) Open(name string, flag vfs.Flag) (vfs.File, error) {
	if name == f.before {
		f.FS = f.after
	}
	return f.FS.Open(name, flag)
}

func TestOpenStartsAgainAfterAFlush(t *testing.T) {
	flushed := vfs.NewMem()
	require.NoError(t, Write(flushed, "/db", map[string]map[string][]byte{Default: {"c": []byte("new"), "d": {'4'}}, "other": nil}))
	for _, name := range sampleFiles {
		text, err := dump(&flushingFS{sample(t), name, flushed})
		require.NoError(t, err, name)
		require.Equal(t, sampleContents, text, name)
	}
}

func TestScansNestAcrossBlocks(t *testing.T) {
	fsys, values := vfs.NewMem(), map[string][]byte{}
	for i := range 1000 {
		values[string([]byte{0xfc + byte(i>>8), byte(i)})] = []byte(strings.Repeat(fmt.Sprint(i), 100))
	}
	require.NoError(t, Write(fsys, "/db", map[string]map[string][]byte{"f": values}))
	db, err := Open(fsys, "/db")
	require.NoError(t, err)
	defer db.Close()
	for prefix, want := range map[string]int{"": 1000, "\xfd": 256, "\xfd\xff": 1, "\xff": 232, "a": 0} {
		require.NoError(t, db.Scan("f", []byte(prefix), func(key, value []byte) error {
			other := []byte{0xfc, key[1]}
			got, _, err := db.Get("f", other)
			require.Equal(t, values[string(other)], got)
			require.Equal(t, values[string(key)], value)
			want--
			return err
		}))
		require.Zero(t, want, "%q", prefix)
	}
}

func TestAFailedWriteLeavesNoDatabase(t *testing.T) {
	fsys := vfs.NewMem()
	w, err := Create(fsys, "/db")
	require.NoError(t, err)
	require.NoError(t, w.Put(Default, []byte("b"), nil))
	require.Error(t, w.Put(Default, []byte("a"), nil))
	require.ErrorContains(t, w.Close(), "not above the previous key")
	fsys.SetCapacity(1)
	require.ErrorIs(t, Write(fsys, "/db", map[string]map[string][]byte{Default: {"a": nil}}), syscall.ENOSPC)
	_, err = dump(fsys)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorContains(t, Write(sample(t), "/db", nil), "already has")
}

// FuzzRead uses its input as a file and, with a valid checksum, as a record and as each kind of block.
func FuzzRead(f *testing.F) {
	for i, name := range sampleFiles {
		f.Add(byte(i), sampleFile(f, name))
	}
	var w blockWriter
	w.add(le.AppendUint64([]byte("a"), kindRangeDelete), []byte("z"))
	w.add(le.AppendUint64([]byte("ab"), kindPut), make([]byte, 100))
	block := w.finish()
	f.Add(byte(compression.None), block)
	f.Add(byte(compression.Snappy), snappy.Encode(nil, block))
	f.Add(byte(compression.Zstd), zstd.EncodeTo(appendVarints(nil, uint64(len(block))), block))
	kind, compressed := compression.CompressLZ4(bytes.Repeat(block, 10))
	f.Add(kind, compressed)
	f.Add(byte(1), sampleBatch)
	f.Add(byte(2), []byte("\x03\x09\x67\x01\x02\x10\x0812345678\x0812345678\x00\x00\x01"))
	original := sample(f)
	f.Fuzz(func(t *testing.T, kind byte, data []byte) {
		fsys, name := original.Clone(), sampleFiles[int(kind)%len(sampleFiles)]
		for _, contents := range [][]byte{data, appendRecord(nil, data)} {
			require.NoError(t, vfs.WriteFile(fsys, name, contents))
			if _, err := dump(fsys); err != nil {
				require.ErrorContains(t, err, "/db/")
			}
		}
		block, h := append(bytes.Clone(data), kind), handle{0, uint64(len(data))}
		require.NoError(t, vfs.WriteFile(fsys, name, le.AppendUint32(block, checksum(block))))
		opened, err := (&DB{Decompress: compression.Decompress}).openFile(fsys, name)
		require.NoError(t, err)
		fuzzed := &table{file: opened, index: h, to: []byte{0xff}}
		deletions, _ := fuzzed.readRangeDeletions(h)
		newDeletedRanges(deletions).covers(&entry{key: data})
		for _, cache := range []tableCache{{}, {tables: map[*table]*cachedTable{fuzzed: {index: []indexEntry{{nil, h}}}}}} {
			for next, ok := fuzzed.seek(&cache, nil), true; ok; {
				ok, _ = next(new(entry))
			}
		}
	})
}
