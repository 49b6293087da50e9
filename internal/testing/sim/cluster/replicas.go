// SPDX-License-Identifier: Apache-2.0

// replicas.go: compares the disks of a replica group after its Brokers have stopped. That finds a replica that would lose
// messages as master, even if it is never elected.

package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/sim/history"
	"rocketd/protocol/message"
	"rocketd/store/layout"
)

func (c *cluster) commitLogDir(h *host) string {
	if c.plan.Mode == history.DLedger {
		return path.Join(storeDir, "dledger-"+dledgerID(h), "data")
	}
	return path.Join(storeDir, "commitlog")
}

// compareCommitLogs compares the bytes before end in each file that several replicas have.
func (c *cluster) compareCommitLogs(replicas []*host, end int64) error {
	seen := map[string][]byte{}
	for _, h := range replicas {
		files, err := h.disk.files.List(c.commitLogDir(h))
		if err != nil {
			return fmt.Errorf("%s: %w", h.name, err)
		}
		for _, file := range files {
			base, err := strconv.ParseInt(file.Name, 10, 64)
			if err != nil || base >= end {
				continue
			}
			data, err := vfs.ReadFile(h.disk.files, path.Join(c.commitLogDir(h), file.Name))
			if err != nil {
				return fmt.Errorf("%s: %w", h.name, err)
			}
			data = data[:min(int64(len(data)), end-base)]
			if other, ok := seen[file.Name]; !ok {
				seen[file.Name] = data
				c.result.Paths[pathTimerRoll] += bytes.Count(data, []byte(message.PropTimerRollTimes))
			} else if !bytes.Equal(data, other) {
				return fmt.Errorf("the commit log of %s differs from another replica's at offset %d", h.name, base+commonPrefix(data, other))
			}
		}
	}
	return nil
}

// truncatedSince reports whether a backup of h has records that h has since removed from the end of its commit log.
func (c *cluster) truncatedSince(h *host, backup disk) bool {
	live := h.disk.files.Clone()                     // without the disk's faults and delays
	files, _ := backup.files.List(c.commitLogDir(h)) // none before the first message
	kept, _ := live.List(c.commitLogDir(h))
	for _, file := range files {
		if len(kept) > 0 && file.Name < kept[0].Name {
			continue // expired
		}
		name := path.Join(c.commitLogDir(h), file.Name)
		saved, _ := vfs.ReadFile(backup.files, name)
		current, _ := vfs.ReadFile(live, name)
		if !bytes.HasPrefix(current, bytes.TrimRight(saved, "\x00")) {
			return true
		}
	}
	return false
}

func commonPrefix(a, b []byte) (n int64) {
	for n < int64(min(len(a), len(b))) && a[n] == b[n] {
		n++
	}
	return n
}

// compareQueues compares the consume queue entries of the records before end that all replicas have.
func (c *cluster) compareQueues(replicas []*host, end int64) error {
	var start int64
	for _, h := range replicas {
		files, err := h.disk.files.List(c.commitLogDir(h))
		if err != nil || len(files) == 0 {
			return err
		}
		base, _ := strconv.ParseInt(files[0].Name, 10, 64)
		start = max(start, base)
	}
	entries := make([]map[int64]string, len(replicas))
	for i, h := range replicas {
		entries[i] = map[int64]string{}
		if err := readQueues(h.disk.files, storeDir+"/consumequeue", entries[i]); err != nil {
			return fmt.Errorf("%s: %w", h.name, err)
		}
	}
	for i, h := range replicas {
		next := (i + 1) % len(replicas)
		for _, at := range slices.Sorted(maps.Keys(entries[i])) {
			if at >= start && at < end && entries[i][at] != entries[next][at] {
				return fmt.Errorf("the record at offset %d is %q on %s, but %q on %s", at, entries[i][at], h.name, entries[next][at], replicas[next].name)
			}
		}
	}
	return nil
}

// readQueues adds the queue and queue offset of each record in the consume queues below dir, by commit log offset. It omits
// light queues, which share their records.
func readQueues(files *vfs.Mem, dir string, entries map[int64]string) error {
	children, err := files.List(dir)
	if errors.Is(err, fs.ErrNotExist) || strings.HasPrefix(path.Base(dir), message.LMQPrefix) {
		return nil
	}
	for _, child := range children {
		name := path.Join(dir, child.Name)
		if child.Dir {
			err = errors.Join(err, readQueues(files, name, entries))
			continue
		}
		base, _ := strconv.ParseInt(child.Name, 10, 64)
		data, readErr := vfs.ReadFile(files, name)
		err = errors.Join(err, readErr)
		for at := 0; at+layout.EntryBytes <= len(data); at += layout.EntryBytes {
			if size := binary.BigEndian.Uint32(data[at+8:]); size > 0 && size != layout.BlankSize {
				entries[int64(binary.BigEndian.Uint64(data[at:]))] = fmt.Sprint(dir, "@", (base+int64(at))/layout.EntryBytes)
			}
		}
	}
	return err
}
