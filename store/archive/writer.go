// SPDX-License-Identifier: Apache-2.0

// writer.go: compresses blocks into the spool of one object.

package archive

import (
	"math"

	"rocketd/protocol/message"
)

const (
	// maxObjectRecords limits the filters, which are read as a whole, to 4 MiB.
	maxObjectRecords = 2 << 20
	sampleBytes      = 32 << 10
)

type writer struct {
	spool   *spool
	encoder Encoder
	name    objectName
	index   index
	filters []byte
	buf     []byte
}

func newWriter(to *spool, rule class) *writer {
	return &writer{spool: to, encoder: codec.NewEncoder(), name: objectName{class: rule, lastPhy: -1}}
}

// add writes the records of a queue's offsets from first to end as one block.
func (w *writer) add(queue queueKey, first, end int64, records []byte) error {
	stored := w.compress(records)
	b := block{queueKey: queue, first: first, end: end, size: int64(len(stored)), rawSize: int64(len(records)), crc: checksum(stored),
		firstMs: math.MaxInt64, firstPhy: message.RecordPhyOffset(records)}
	var last []byte
	for rest := records; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
		storeMs := max(message.RecordStoreTimestamp(rest), 0)
		b.firstMs, b.lastMs, b.records, last = min(b.firstMs, storeMs), max(b.lastMs, storeMs), b.records+1, rest
	}
	if b.lastPhy = message.RecordPhyOffset(last); b.lastPhy > w.name.lastPhy {
		w.name.lastPhy, w.name.recordCRC = b.lastPhy, checksum(last[:message.PeekBytes])
	}
	w.name.lastMs = max(w.name.lastMs, b.lastMs)
	w.filters = append(w.filters, make([]byte, b.records*filterBytesPerRecord)...)
	filter := bloom(w.filters[w.index.filterBytes:])
	for rest := records; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
		filter.add(message.RecordPhyOffset(rest))
	}
	_, err := w.spool.Write(stored)
	w.index.add(b)
	return err
}

// compress returns the bytes to store. A sample shows whether the bodies are already compressed, as clients do above 4 KiB.
// Storing those blocks as they are saves two thirds of the CPU time of their archiving (BenchmarkArchiveCPU).
func (w *writer) compress(records []byte) []byte {
	if len(records) >= 4*sampleBytes {
		w.buf = w.encoder.EncodeAll(records[len(records)/2:][:sampleBytes], w.buf[:0])
		if len(w.buf) > sampleBytes*3/4 {
			return records
		}
	}
	if w.buf = w.encoder.EncodeAll(records, w.buf[:0]); len(w.buf) >= len(records) {
		return records
	}
	return w.buf
}

func (w *writer) full() bool {
	return w.index.filtersAt >= w.spool.maxBytes || w.index.filterBytes >= maxObjectRecords*filterBytesPerRecord
}

// finish completes the object and w.name, and returns its size.
func (w *writer) finish() (int64, error) {
	w.index.filterCRC = checksum(w.filters)
	encoded := w.index.appendTo(nil)
	w.name.indexCRC = checksum(encoded)
	tail := appendFooter(append(w.filters, encoded...), encoded)
	_, err := w.spool.Write(tail)
	return w.index.filtersAt + int64(len(tail)), err
}
