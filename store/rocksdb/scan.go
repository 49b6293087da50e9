// SPDX-License-Identifier: Apache-2.0

// scan.go: merges the tables and WALs of a column family. Of each key, the entry with the highest sequence number wins.

package rocksdb

import (
	"bytes"
	"errors"
	"slices"

	"rocketd/internal/base/minheap"
)

// Stop is returned by a visit function to end a scan without an error.
var Stop = errors.New("stop the scan") //nolint:staticcheck // not a failure, like fs.SkipAll

type family struct {
	id, oldestWAL uint64
	tables        []*table // sorted by their first key

	loaded    bool // the first scan has set the following fields
	unflushed []*entry
	deleted   deletedRanges
}

func (db *DB) load(f *family) error {
	if f.loaded {
		return nil
	}
	unflushed, deletions, err := db.readWALs(f)
	if err != nil {
		return err
	}
	for _, t := range f.tables {
		more, err := t.readMetadata()
		if err != nil {
			return t.wrap(err)
		}
		deletions = append(deletions, more...)
	}
	f.loaded, f.unflushed, f.deleted = true, unflushed, newDeletedRanges(deletions)
	return nil
}

// source stores its next entry in e, or returns false at the end or after an error.
type source func(e *entry) (bool, error)

func (f *family) seekUnflushed(from []byte) source {
	i, _ := slices.BinarySearchFunc(f.unflushed, from, func(e *entry, key []byte) int { return bytes.Compare(e.key, key) })
	return func(e *entry) (bool, error) {
		if i == len(f.unflushed) {
			return false, nil
		}
		*e, i = *f.unflushed[i], i+1
		return true, nil
	}
}

type cursor struct {
	entry
	next source
}

type cursorOrder struct{ minheap.Unindexed[cursor] }

func (cursorOrder) Less(a, b *cursor) bool {
	order := bytes.Compare(a.key, b.key)
	return order < 0 || order == 0 && a.sequence > b.sequence
}

// merger has the next entry at the top of its heap.
type merger struct {
	heap minheap.Heap[cursor, cursorOrder]
}

func (m *merger) add(next source) error {
	c := cursor{next: next}
	ok, err := next(&c.entry)
	if ok {
		m.heap.Push(c)
	}
	return err
}

func (m *merger) advance() error {
	ok, err := m.heap[0].next(&m.heap[0].entry)
	if !ok {
		m.heap.Pop()
	} else if len(m.heap) > 1 {
		m.heap.Fix(0)
	}
	return err
}

// ScanRange visits the keys in [from, to) in ascending order. A nil bound is no bound, and a missing column family is
// empty. visit must neither modify nor keep its arguments, but may start another scan. Its error ends the scan.
func (db *DB) ScanRange(family string, from, to []byte, visit func(key, value []byte) error) error {
	f := db.families[family]
	if f == nil {
		return nil
	}
	if err := db.load(f); err != nil {
		return err
	}
	beforeEnd := func(key []byte) bool { return to == nil || bytes.Compare(key, to) < 0 }
	var m merger
	var previous []byte
	tables, first := f.tables, true
	err := m.add(f.seekUnflushed(from))
	for err == nil {
		// A table joins when the scan reaches its first key, so only overlapping tables are read at the same time.
		if len(tables) > 0 && (len(m.heap) == 0 || bytes.Compare(tables[0].from, m.heap[0].key) <= 0) {
			if t := tables[0]; beforeEnd(t.from) && bytes.Compare(t.to, from) > 0 {
				err = m.add(t.seek(&db.cache, from))
			}
			tables = tables[1:]
			continue
		}
		if len(m.heap) == 0 || !beforeEnd(m.heap[0].key) {
			return nil
		}
		if e := &m.heap[0].entry; first || !bytes.Equal(e.key, previous) {
			previous, first = append(previous[:0], e.key...), false
			if e.kind == kindPut && !f.deleted.covers(e) {
				if db.OnKey != nil {
					err = db.OnKey()
				}
				if err == nil {
					err = visit(e.key, e.value)
				}
			}
		}
		if err == nil {
			err = m.advance()
		}
	}
	if errors.Is(err, Stop) {
		return nil
	}
	return err
}

// Scan visits the keys that start with prefix, as ScanRange does.
func (db *DB) Scan(family string, prefix []byte, visit func(key, value []byte) error) error {
	for i, b := range slices.Backward(prefix) {
		if b < 0xff {
			return db.ScanRange(family, prefix, append(prefix[:i:i], b+1), visit)
		}
	}
	return db.ScanRange(family, prefix, nil, visit)
}

// Get returns a copy of a key's value.
func (db *DB) Get(family string, key []byte) (value []byte, found bool, err error) {
	err = db.ScanRange(family, key, append(slices.Clip(key), 0), func(_, v []byte) error {
		value, found = bytes.Clone(v), true
		return Stop
	})
	return value, found, err
}
