// SPDX-License-Identifier: Apache-2.0

// dledgerlayout.go: checks that the configuration and the files agree on whether the commit log is a DLedger log, and
// whose it is. Recovery would otherwise take the commit log for empty or damaged, and delete the consume queues.

package store

import (
	"encoding/binary"
	"fmt"
	"path"
	"slices"
	"strings"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

const (
	enableDLedgerRemedy = "set enableDLegerCommitLog=true with dLegerGroup, dLegerPeers and dLegerSelfId, as in the configuration that wrote the store"
	plainFilesRemedy    = "if the store never used DLedger, remove that key. If it was converted to DLedger, let the Java Broker run until these files " +
		"have expired (fileReservedTime), or move them away to discard their messages. Java never deletes the last one, so move that away in any case"
)

// dledgerMembers returns the ids of the DLedger members that have files in the store.
func dledgerMembers(fsys vfs.FS, root string) (ids []string, err error) {
	infos, err := fsys.List(root)
	for _, info := range infos {
		// not only directories: it may be a symbolic link to one
		if id, ok := strings.CutPrefix(info.Name, dledgerDirPrefix); ok {
			if used, err := filesExist(fsys, path.Join(root, info.Name)); err != nil && info.Dir {
				return nil, err
			} else if used {
				ids = append(ids, id)
			}
		}
	}
	return ids, err
}

// withDetectedDLedger lets the offline tools work on a DLedger store without its configuration file.
func withDetectedDLedger(fsys vfs.FS, cfg Config) Config {
	if ids, _ := dledgerMembers(fsys, cfg.StorePathRootDir); !cfg.DLedger && len(ids) == 1 { // checkFraming reports an error
		cfg.DLedger, cfg.DLedgerSelfID = true, ids[0]
	}
	return cfg
}

// checkFraming returns an error if the store has a commit log that the configuration does not describe. It modifies
// nothing.
func checkFraming(fsys vfs.FS, cfg *Config) error {
	ids, err := dledgerMembers(fsys, cfg.StorePathRootDir)
	if err != nil {
		return err
	}
	if len(ids) > 0 {
		dir := path.Join(cfg.StorePathRootDir, dledgerDirPrefix+ids[0])
		switch {
		case !cfg.DLedger:
			return fmt.Errorf("%s holds a DLedger commit log, but enableDLegerCommitLog is not set: %s", dir, enableDLedgerRemedy)
		case !slices.Contains(ids, cfg.DLedgerSelfID):
			return fmt.Errorf("%s holds the commit log of the DLedger member %s, but dLegerSelfId=%s: set dLegerSelfId=%[2]s, or mount the store of %[3]s",
				dir, ids[0], cfg.DLedgerSelfID)
		}
	}
	dirs := newLogPaths(cfg).all()
	if cfg.DLedger {
		dirs = append(dirs, slices.DeleteFunc(cfg.plainLogPaths(), func(dir string) bool { return slices.Contains(dirs, dir) })...)
	}
	files, err := findOffsetFiles(fsys, dirs)
	if err != nil {
		return err
	}
	for _, f := range files {
		if f.offset < 0 {
			continue
		}
		switch head := readHead(fsys, f.name()); {
		case cfg.DLedger && startsWithRecord(head):
			return fmt.Errorf("%s is a plain commit log file, but enableDLegerCommitLog=true: %s", f.name(), plainFilesRemedy)
		case cfg.DLedger:
		case binary.BigEndian.Uint32(head) == frameMagic && !startsWithRecord(head):
			return fmt.Errorf("%s is a DLedger commit log file, but enableDLegerCommitLog is not set: %s", f.name(), enableDLedgerRemedy)
		default:
			return nil // a plain commit log: its first file is enough
		}
	}
	return nil
}

// readHead returns the first bytes of a segment, or zeros if they cannot be read. Recovery reports such a file.
func readHead(fsys vfs.FS, name string) []byte {
	head := make([]byte, message.FillerBytes)
	if f, err := fsys.Open(name, vfs.ReadOnly); err == nil {
		_, _ = f.ReadAt(head, 0)
		_ = f.Close() // opened read-only
	}
	return head
}
