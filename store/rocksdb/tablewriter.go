// SPDX-License-Identifier: Apache-2.0

// tablewriter.go: writes an SST file, with the block size of Apache RocketMQ's consume queues.

package rocksdb

import (
	"bytes"
	"cmp"

	"rocketd/internal/base/vfs"
)

const (
	dataBlockBytes  = 32 << 10
	restartInterval = 16
)

type blockWriter struct {
	entries, restarts, lastKey []byte
	count                      int
}

func (b *blockWriter) restart() {
	b.restarts, b.lastKey = le.AppendUint32(b.restarts, uint32(len(b.entries))), b.lastKey[:0]
}

func (b *blockWriter) add(key, value []byte) {
	if b.count%restartInterval == 0 {
		b.restart()
	}
	shared := 0
	for shared < min(len(key), len(b.lastKey)) && key[shared] == b.lastKey[shared] {
		shared++
	}
	b.entries = appendVarints(b.entries, uint64(shared), uint64(len(key)-shared), uint64(len(value)))
	b.entries = append(append(b.entries, key[shared:]...), value...)
	b.lastKey = append(b.lastKey[:0], key...)
	b.count++
}

// finish returns the block, which is valid until the next entry is added.
func (b *blockWriter) finish() []byte {
	block := le.AppendUint32(append(b.entries, b.restarts...), uint32(len(b.restarts)/4))
	b.entries, b.restarts, b.count = block[:0], b.restarts[:0], 0
	return block
}

type tableWriter struct {
	out                  vfs.File
	number, size, count  uint64
	keyBytes, valueBytes int    // RocksDB divides by their sum
	first, last          []byte // internal keys
	data, index          blockWriter
	compress             func([]byte) (byte, []byte)
	err                  error // the first error
}

func (t *tableWriter) lastUserKey() []byte { return t.last[:len(t.last)-keyTrailerBytes] }

func (t *tableWriter) add(key, value []byte) error {
	if len(t.data.entries) >= dataBlockBytes {
		t.flushData()
	}
	t.last = le.AppendUint64(append(t.last[:0], key...), kindPut)
	if t.count++; t.count == 1 {
		t.first = bytes.Clone(t.last)
	}
	t.data.add(t.last, value)
	t.keyBytes, t.valueBytes = t.keyBytes+len(t.last), t.valueBytes+len(value)
	return t.err
}

func (t *tableWriter) flushData() {
	block, compression := t.data.finish(), byte(uncompressed)
	if t.compress != nil {
		compression, block = t.compress(block)
	}
	t.index.restart()
	t.index.entries = append(appendString(append(t.index.entries, 0), t.lastUserKey()), t.writeBlock(block, compression)...)
}

// writeBlock returns the encoded handle.
func (t *tableWriter) writeBlock(block []byte, compression byte) []byte {
	h := appendVarints(nil, t.size, uint64(len(block)))
	block = append(block, compression)
	t.write(le.AppendUint32(block, checksum(block)))
	return h
}

func (t *tableWriter) write(b []byte) {
	if t.err == nil {
		_, t.err = t.out.WriteAt(b, int64(t.size))
	}
	t.size += uint64(len(b))
}

func (t *tableWriter) close() error {
	t.flushData()
	var properties, metaindex blockWriter
	properties.add([]byte(propertyIndexType), []byte(binarySearchIndex))
	properties.add([]byte("rocksdb.data.size"), appendVarints(nil, t.size))
	properties.add([]byte(propertyIndexUserKeys), []byte(propertyTrue))
	properties.add([]byte(propertyIndexDeltas), []byte(propertyTrue))
	properties.add([]byte("rocksdb.num.entries"), appendVarints(nil, t.count))
	properties.add([]byte("rocksdb.raw.key.size"), appendVarints(nil, uint64(t.keyBytes)))
	properties.add([]byte("rocksdb.raw.value.size"), appendVarints(nil, uint64(t.valueBytes)))
	index := t.writeBlock(t.index.finish(), uncompressed)
	metaindex.add([]byte(blockProperties), t.writeBlock(properties.finish(), uncompressed))
	footer := [footerVersionAt]byte{checksumCRC32C}
	copy(footer[1:], append(t.writeBlock(metaindex.finish(), uncompressed), index...))
	t.write(le.AppendUint64(le.AppendUint32(footer[:], formatVersion), tableMagic))
	return cmp.Or(t.err, t.out.Sync(), t.out.Close())
}
