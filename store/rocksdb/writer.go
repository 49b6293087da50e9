// SPDX-License-Identifier: Apache-2.0

// writer.go: creates a database from sorted keys. The files are private to their owner, because users have clear-text
// passwords.

package rocksdb

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"

	"rocketd/internal/base/vfs"
)

const (
	tableBytes   = 64 << 20
	manifestName = "MANIFEST-000001"
	writtenLevel = 1 // the first level whose tables do not overlap
)

// Writer creates a database, which exists only after Close has succeeded.
type Writer struct {
	// Compress, if set before the first Put, compresses the data blocks.
	Compress func(block []byte) (kind byte, out []byte)

	fs       vfs.FS
	dir      string
	families []*familyWriter // by id
	nextFile uint64
	manifest []byte
	err      error // the first error
}

type familyWriter struct {
	name  string
	table *tableWriter // nil before the first key
}

// Create starts a database in dir, with Default and the given column families.
func Create(fsys vfs.FS, dir string, families ...string) (*Writer, error) {
	if exists, err := vfs.Exists(fsys, path.Join(dir, "CURRENT")); err != nil {
		return nil, err
	} else if exists {
		return nil, fmt.Errorf("%s already has a RocksDB database", dir)
	}
	if err := vfs.MkdirAllSync(fsys, dir); err != nil {
		return nil, err
	}
	w := &Writer{fs: fsys, dir: dir, nextFile: 2}
	for _, name := range append([]string{Default}, families...) {
		if w.familyID(name) >= 0 {
			continue
		}
		record := appendString(appendVarints(nil, tagOldestWAL, 0, tagComparator), []byte(comparator))
		if id := uint64(len(w.families)); id > 0 {
			record = appendString(appendVarints(record, tagMaxFamily, id, tagFamily, id, tagAddFamily), []byte(name))
		}
		w.manifest, w.families = appendRecord(w.manifest, record), append(w.families, &familyWriter{name: name})
	}
	return w, nil
}

func (w *Writer) familyID(name string) int {
	return slices.IndexFunc(w.families, func(f *familyWriter) bool { return f.name == name })
}

// Put adds a key, which must be above the previous key of its column family.
func (w *Writer) Put(family string, key, value []byte) error {
	if w.err == nil {
		w.err = w.put(family, key, value)
	}
	return w.err
}

func (w *Writer) put(family string, key, value []byte) error {
	id := w.familyID(family)
	if id < 0 {
		return fmt.Errorf("%s has no column family %q", w.dir, family)
	}
	f := w.families[id]
	if f.table != nil && bytes.Compare(key, f.table.lastUserKey()) <= 0 {
		return fmt.Errorf("%s: key %q is not above the previous key", w.dir, key)
	}
	if f.table == nil || f.table.size >= tableBytes {
		if err := w.finishTable(id); err != nil {
			return err
		}
		out, err := w.fs.Open(tableName(w.dir, w.nextFile), vfs.Private)
		if err != nil {
			return err
		}
		f.table = &tableWriter{out: out, number: w.nextFile, compress: w.Compress}
		w.nextFile++
	}
	return f.table.add(key, value)
}

func (w *Writer) finishTable(id int) error {
	t := w.families[id].table
	if t == nil {
		return nil
	}
	w.families[id].table = nil
	err := t.close()
	record := appendVarints(nil, tagFamily, uint64(id), tagAddTable, writtenLevel, t.number, t.size)
	record = appendString(appendString(record, t.first), t.last)
	w.manifest = appendRecord(w.manifest, appendVarints(record, 0, 0, tableTagEnd)) // all sequence numbers are 0
	return err
}

// Close closes the files and, unless Put has failed, makes the database durable.
func (w *Writer) Close() error {
	for id := range w.families {
		w.err = cmp.Or(w.err, w.finishTable(id))
	}
	if w.err != nil {
		return w.err
	}
	manifest := appendRecord(w.manifest, appendVarints(nil, tagNextFile, w.nextFile, tagLastSequence, 0))
	if err := vfs.WriteFileAtomic(w.fs, path.Join(w.dir, manifestName), manifest); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(w.fs, path.Join(w.dir, "CURRENT"), []byte(manifestName+"\n"))
}

// Write creates a database from the keys and values of each column family.
func Write(fsys vfs.FS, dir string, families map[string]map[string][]byte) error {
	names := slices.Sorted(maps.Keys(families))
	w, err := Create(fsys, dir, names...)
	if err != nil {
		return err
	}
	for _, name := range names {
		for _, key := range slices.Sorted(maps.Keys(families[name])) {
			_ = w.Put(name, []byte(key), families[name][key]) // Close returns the error
		}
	}
	return w.Close()
}
