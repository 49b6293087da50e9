// SPDX-License-Identifier: Apache-2.0

// Package pending holds the scheduled messages, open transactions and unacknowledged pops that Apache RocketMQ kept in
// RocksDB, from the conversion of a store until the Broker has imported them. The import needs the recovered commit log,
// and partly a master, so the conversion only validates each column family and copies it to a database in Dir.
package pending

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"rocketd/internal/base/vfs"
	"rocketd/store/rocksdb"
)

// Dir is relative to the store's root.
const Dir = "rocksdb.pending"

// The column families.
const (
	Timers       = "timer"
	Transactions = "trans"
	Pops         = "popState"
)

// List returns the databases of a column family that await their import. There are several if Apache RocketMQ has used
// the store again before an import.
func List(fsys vfs.FS, root, family string) (dirs []string, err error) {
	infos, err := fsys.List(path.Join(root, Dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, info := range infos {
		if !strings.HasPrefix(info.Name, family+"-") {
			continue
		}
		dir := path.Join(root, Dir, info.Name)
		if exists, err := vfs.Exists(fsys, path.Join(dir, "CURRENT")); err != nil {
			return nil, err
		} else if exists {
			dirs = append(dirs, dir)
		}
	}
	return dirs, err
}

// NextName returns an unused name for a database, relative to root.
func NextName(fsys vfs.FS, root, family string) (string, error) {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s/%s-%d", Dir, family, n)
		if exists, err := vfs.Exists(fsys, path.Join(root, name)); err != nil || !exists {
			return name, err
		}
	}
}

// Origin is what Copy records about the Broker, in the default column family beside Timers.
type Origin struct {
	FileTimerNext int64 // the queue offset in config/timercheck, which the import changes
	Replica       bool  // Java may have run as a slave
}

// Copy creates a database in dir from one column family of db.
func Copy(db *rocksdb.DB, family string, origin Origin, fsys vfs.FS, dir string) error {
	w, err := rocksdb.Create(fsys, dir, family)
	if err != nil {
		return err
	}
	err = db.Scan(family, nil, func(key, value []byte) error { return w.Put(family, key, value) })
	if err == nil && family == Timers {
		err = w.Put(rocksdb.Default, []byte(fileTimerNextKey), be.AppendUint64(nil, uint64(origin.FileTimerNext)))
		if err == nil && origin.Replica {
			err = w.Put(rocksdb.Default, []byte(replicaKey), nil)
		}
	}
	return cmp.Or(err, w.Close())
}

// Read opens the database in dir and decodes it.
func Read[T any](fsys vfs.FS, dir string, decode func(*rocksdb.DB) (T, error)) (state T, err error) {
	db, err := rocksdb.Open(fsys, dir)
	if err != nil {
		return state, err
	}
	defer db.Close()
	if state, err = decode(db); err != nil {
		err = fmt.Errorf("%s: %w", dir, err)
	}
	return state, err
}

// Remove durably removes imported databases.
func Remove(fsys vfs.FS, dirs ...string) error {
	for _, dir := range dirs {
		if err := fsys.Remove(path.Join(dir, "CURRENT")); err != nil {
			return err
		}
		if err := fsys.SyncDir(dir); err != nil {
			return err
		}
		if err := vfs.RemoveAll(fsys, dir); err != nil {
			return err
		}
		_ = fsys.Remove(path.Dir(dir)) // fails unless this was the last database
	}
	return nil
}
