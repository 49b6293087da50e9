// SPDX-License-Identifier: Apache-2.0

// wal.go: reads the unflushed writes of a column family from the WALs. RocksDB: WriteBatch.

package rocksdb

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// batchHeaderBytes is the size of sequence:8 count:4.
const batchHeaderBytes = 12

// familyOperations maps the operations that have a column family id to those of the default family.
var familyOperations = map[uint64]uint64{4: kindDelete, 5: kindPut, 14: kindRangeDelete}

// readWALs returns the newest entry of each key, sorted, and the range deletions.
func (db *DB) readWALs(f *family) (entries []*entry, deletions []span, err error) {
	newest := map[string]*entry{}
	add := func(e entry) {
		if e.kind == kindRangeDelete {
			deletions = append(deletions, span{bytes.Clone(e.key), bytes.Clone(e.value), e.sequence})
			return
		}
		kept := newest[string(e.key)]
		if kept == nil {
			kept = &entry{key: slices.Clip(bytes.Clone(e.key))}
			newest[string(e.key)] = kept
		}
		kept.value, kept.sequence, kept.kind = append(kept.value[:0], e.value...), e.sequence, e.kind
	}
	for _, number := range slices.Sorted(maps.Keys(db.wals)) {
		if wal := db.wals[number]; number >= f.oldestWAL {
			if err := readLog(wal, func(batch []byte) error { return parseBatch(batch, f.id, add) }); err != nil {
				return nil, nil, fmt.Errorf("%w; %s", wal.wrap(err), walRemedy)
			}
		}
	}
	return slices.SortedFunc(maps.Values(newest), func(a, b *entry) int { return bytes.Compare(a.key, b.key) }), deletions, nil
}

func parseBatch(batch []byte, familyID uint64, visit func(entry)) error {
	if len(batch) < batchHeaderBytes {
		return errMalformed
	}
	d, count := decoder{rest: batch[batchHeaderBytes:]}, uint64(0)
	for ; d.more(); count++ {
		operation, id := d.varint(), uint64(0)
		if plain, ok := familyOperations[operation]; ok {
			operation, id = plain, d.varint()
		}
		e := entry{sequence: le.Uint64(batch) + count, kind: byte(operation)}
		switch operation {
		case kindDelete:
			e.key = d.string()
		case kindPut, kindRangeDelete:
			e.key, e.value = d.string(), d.string()
		default:
			d.fail(fmt.Errorf("unsupported operation %d", operation))
		}
		if id == familyID && d.err == nil {
			visit(e)
		}
	}
	if count != uint64(le.Uint32(batch[8:])) {
		d.fail(errMalformed)
	}
	return d.err
}
