// SPDX-License-Identifier: Apache-2.0

// manifest.go: replays the manifest, whose records add and remove column families and tables. RocksDB: VersionEdit.

package rocksdb

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

const comparator = "leveldb.BytewiseComparator"

var errTruncatedManifest = errors.New("the manifest is truncated")

// The fields of a manifest record.
const (
	tagComparator    = 1
	tagOldestWAL     = 2
	tagNextFile      = 3
	tagLastSequence  = 4
	tagCompactCursor = 5
	tagDeleteTable   = 6
	tagPreviousWAL   = 9
	tagMinWALToKeep  = 10
	tagAddTable      = 103
	tagFamily        = 200
	tagAddFamily     = 201
	tagDropFamily    = 202
	tagMaxFamily     = 203
	tagAtomicGroup   = 300
	tagIgnorableBit  = 1 << 13

	// The optional fields of tagAddTable.
	tableTagEnd         = 1
	tableTagRequiredBit = 1 << 6
)

// edit is a manifest record.
type edit struct {
	family, oldestWAL uint64
	newFamily         string
	drop, hasNextFile bool
	leftInGroup       uint64 // the number of further records that take effect together with this one
	deleted           []uint64
	added             []*table
}

func parseEdit(record []byte) (edit, error) {
	var e edit
	d := decoder{rest: record}
	for d.more() {
		switch tag := d.varint(); tag {
		case tagComparator:
			if name := d.string(); string(name) != comparator {
				d.fail(fmt.Errorf("unsupported comparator %.64q", name))
			}
		case tagOldestWAL:
			e.oldestWAL = d.varint()
		case tagNextFile:
			e.hasNextFile = d.varint() > 0
		case tagLastSequence, tagPreviousWAL, tagMinWALToKeep, tagMaxFamily:
			d.varint()
		case tagCompactCursor:
			d.varint()
			d.string()
		case tagDeleteTable:
			d.varint() // level
			e.deleted = append(e.deleted, d.varint())
		case tagAddTable:
			e.added = append(e.added, parseAddedTable(&d))
		case tagFamily:
			e.family = d.varint()
		case tagAddFamily:
			e.newFamily = string(d.string())
		case tagDropFamily:
			e.drop = true
		case tagAtomicGroup:
			e.leftInGroup = d.varint()
		default:
			if tag&tagIgnorableBit == 0 {
				d.fail(fmt.Errorf("unsupported manifest field %d", tag))
			}
			d.string()
		}
	}
	return e, d.err
}

func parseAddedTable(d *decoder) *table {
	d.varint() // level
	t := &table{number: d.varint(), listedSize: d.varint()}
	var first, last entry
	if !first.setInternalKey(d.string()) || !last.setInternalKey(d.string()) {
		d.fail(errMalformed)
	}
	t.from, t.to = bytes.Clone(first.key), bytes.Clone(last.key)
	if last.kind != kindRangeDelete { // the end of a range is already exclusive
		t.to = append(t.to, 0)
	}
	d.varint() // the lowest and highest sequence numbers
	d.varint()
	for tag := d.varint(); tag != tableTagEnd && d.err == nil; tag = d.varint() {
		if tag&tableTagRequiredBit != 0 {
			d.fail(fmt.Errorf("unsupported table field %d", tag))
		}
		d.string()
	}
	return t
}

// listedFamily is a column family during the replay.
type listedFamily struct {
	name      string
	oldestWAL uint64
	tables    map[uint64]*table
}

func (e *edit) apply(families map[uint64]*listedFamily) error {
	if e.newFamily != "" {
		families[e.family] = &listedFamily{name: e.newFamily, tables: map[uint64]*table{}}
	}
	f := families[e.family]
	if f == nil {
		return fmt.Errorf("unknown column family %d", e.family)
	}
	f.oldestWAL = max(f.oldestWAL, e.oldestWAL)
	for _, number := range e.deleted {
		delete(f.tables, number)
	}
	for _, t := range e.added {
		f.tables[t.number] = t
	}
	if e.drop {
		delete(families, e.family)
	}
	return nil
}

func readManifest(manifest *file) (map[string]*family, error) {
	listed := map[uint64]*listedFamily{0: {name: Default, tables: map[uint64]*table{}}}
	var group []edit
	complete := false
	err := readLog(manifest, func(record []byte) error {
		e, err := parseEdit(record)
		if group = append(group, e); err != nil || e.leftInGroup > 0 {
			return err
		}
		for _, e := range group {
			if err := e.apply(listed); err != nil {
				return err
			}
			complete = complete || e.hasNextFile
		}
		group = group[:0]
		return nil
	})
	if err != nil {
		return nil, err
	} else if !complete {
		return nil, errTruncatedManifest
	}
	manifest.torn = manifest.torn || len(group) > 0
	families := map[string]*family{}
	for id, f := range listed {
		tables := slices.SortedFunc(maps.Values(f.tables), func(a, b *table) int {
			return cmp.Or(bytes.Compare(a.from, b.from), cmp.Compare(a.number, b.number))
		})
		families[f.name] = &family{id: id, oldestWAL: f.oldestWAL, tables: tables}
	}
	return families, nil
}
