// SPDX-License-Identifier: Apache-2.0

// Package rocksdb reads and creates the RocksDB databases of Apache RocketMQ, so that a store can be converted. It is
// not a storage engine. It supports what Apache RocketMQ writes: block-based tables of format version 5 with CRC-32C,
// in bytewise order. Anything else, and any damage, is an error that names the file.
//
// Tables are streamed. Only range deletions and the newest value of each key in the write-ahead log (WAL) stay in
// memory, which is less than RocksDB's memtables held.
package rocksdb

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/base/vfs"
)

// Default is the column family that every database has.
const Default = "default"

// openAttempts limits how often Open starts again because a running RocksDB has flushed or compacted meanwhile.
const openAttempts = 20

// DB is a read-only snapshot of a database. It is not safe for concurrent use.
type DB struct {
	// OnKey, if set, is called before a scan visits a key. Its error ends the scan.
	OnKey func() error
	// Decompress must be set before the first scan of a database with compressed tables.
	Decompress func(kind byte, block []byte) ([]byte, error)

	manifest *file
	families map[string]*family
	wals     map[uint64]*file // by file number
	files    []*file          // all open files
	cache    tableCache
}

// file is an open file with the size that it had in the snapshot.
type file struct {
	vfs.File
	db   *DB
	name string
	size int64
	torn bool // readLog has ignored an incomplete end
}

func (f *file) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot read RocksDB file %s: %w", f.name, err)
}

func (f *file) read(b []byte, offset int64) error {
	_, err := io.ReadFull(io.NewSectionReader(f, offset, int64(len(b))), b)
	return err
}

// Open opens the database in dir. It keeps the files open, so a running RocksDB may delete them afterwards. The error
// matches fs.ErrNotExist only if dir has no database. Damage inside a table or WAL is reported by the scan that reads
// it.
func Open(fsys vfs.FS, dir string) (*DB, error) {
	for range openAttempts {
		before, err := currentManifest(fsys, dir)
		if err != nil {
			return nil, err
		}
		db := &DB{wals: map[uint64]*file{}}
		err = db.open(fsys, dir, before.name)
		// RocksDB changes the manifest before it deletes a file, so no file was missed if the manifest is the same.
		after, _ := currentManifest(fsys, dir) // the next attempt reports an error
		if err == nil && after == before {
			return db, nil
		}
		db.Close()
		if after == before {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the RocksDB database %s changed during each of %d attempts to open it", dir, openAttempts)
}

type manifestVersion struct {
	name string
	size int64
}

func currentManifest(fsys vfs.FS, dir string) (manifestVersion, error) {
	current := file{name: path.Join(dir, "CURRENT")}
	text, err := vfs.ReadFile(fsys, current.name)
	if err != nil {
		return manifestVersion{}, current.wrap(err)
	}
	name := strings.TrimSuffix(string(text), "\n")
	if number, ok := strings.CutPrefix(name, "MANIFEST-"); !ok || number == "" || strings.Trim(number, "0123456789") != "" {
		return manifestVersion{}, current.wrap(errors.New("it does not name a manifest"))
	}
	name = path.Join(dir, name)
	info, _ := fsys.Stat(name) // opening the file reports an error
	return manifestVersion{name, info.Size}, nil
}

func tableName(dir string, number uint64) string {
	return path.Join(dir, fmt.Sprintf("%06d.sst", number))
}

func (db *DB) open(fsys vfs.FS, dir, manifestPath string) error {
	manifest, err := db.openFile(fsys, manifestPath)
	if err != nil {
		return err
	}
	db.manifest = manifest
	if db.families, err = readManifest(manifest); err != nil {
		return manifest.wrap(err)
	}
	for _, name := range db.Families() {
		for _, t := range db.families[name].tables {
			if t.file, err = db.openFile(fsys, tableName(dir, t.number)); err != nil {
				return err
			}
			if uint64(t.size) != t.listedSize {
				return t.wrap(fmt.Errorf("it has %d bytes, but the manifest says %d", t.size, t.listedSize))
			}
		}
	}
	return db.openWALs(fsys, dir)
}

// openWALs opens the newest WAL first. The older ones are then complete, even beside a running RocksDB.
func (db *DB) openWALs(fsys vfs.FS, dir string) error {
	infos, err := fsys.List(dir)
	for _, info := range slices.Backward(infos) {
		digits, isWAL := strings.CutSuffix(info.Name, ".log")
		number, parseErr := strconv.ParseUint(digits, 10, 64)
		if !isWAL || parseErr != nil || info.Dir {
			continue
		}
		f, err := db.openFile(fsys, path.Join(dir, info.Name))
		if err == nil {
			db.wals[number] = f
		} else if !errors.Is(err, errMissing) { // RocksDB deletes a WAL some time after the flush
			return err
		}
	}
	// RocksDB creates IDENTITY, which Writer does not, and always has a WAL.
	if len(db.wals) == 0 && slices.ContainsFunc(infos, func(info vfs.Info) bool { return info.Name == "IDENTITY" }) {
		return fmt.Errorf("the write-ahead log %s/*.log is missing: %s", dir, walRemedy)
	}
	return err
}

const walRemedy = "restore it from a backup, or start and stop Apache RocketMQ once, which continues without the lost changes"

// CheckClosed returns an error if the manifest ends within a record, which is damage unless RocksDB runs or was killed.
func (db *DB) CheckClosed() error {
	if db.manifest.torn {
		return db.manifest.wrap(errTruncatedManifest)
	}
	return nil
}

// errMissing replaces fs.ErrNotExist, which would make a damaged database look like none.
var errMissing = errors.New("the file is missing")

func (db *DB) openFile(fsys vfs.FS, name string) (f *file, err error) {
	f = &file{db: db, name: name}
	if f.File, err = fsys.Open(name, vfs.ReadOnly); errors.Is(err, fs.ErrNotExist) {
		return nil, f.wrap(errMissing)
	} else if err != nil {
		return nil, f.wrap(err)
	}
	db.files = append(db.files, f)
	f.size, err = f.Size()
	return f, f.wrap(err)
}

// Close closes the files.
func (db *DB) Close() {
	for _, f := range db.files {
		_ = f.Close() // the file is read-only
	}
	db.files = nil
}

// Families returns the names of the column families, sorted.
func (db *DB) Families() []string { return slices.Sorted(maps.Keys(db.families)) }
