// SPDX-License-Identifier: Apache-2.0

// dledger.go: replays the log of Apache RocketMQ's DLedger controller. Java: DLedgerControllerStateMachine,
// EventSerializer, ReplicasInfoManager.applyEvent.

package controller

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

const (
	entryHeaderBytes = 48
	entryMagic       = 1
	fileEndMagic     = 0xFFFFFFFF
	maxEntryBytes    = 1 << 20
)

// The types of Java's events.
const (
	eventAlterSyncStateSet = 1
	eventApplyBrokerID     = 2
	eventElectMaster       = 3
	eventRead              = 4
	eventCleanBrokerData   = 5
	eventUpdateAddress     = 6
)

// event has the members of all event types.
type event struct {
	ClusterName      string  `json:"clusterName"`
	BrokerName       string  `json:"brokerName"`
	BrokerAddr       string  `json:"brokerAddress"`
	BrokerID         int64   `json:"brokerId"`
	NewBrokerID      int64   `json:"newBrokerId"`
	NewSyncStateSet  []int64 `json:"newSyncStateSet"`
	NewMasterElected bool    `json:"newMasterElected"`
	NewMasterID      int64   `json:"newMasterBrokerId"`
	IDsToClean       []int64 `json:"brokerIdSetToClean"`
}

// replay is the state after the entries read so far.
type replay struct {
	entries, term int64
	groups        map[string]*group
}

// replayDLedger reads all entries in dir, committed or not: the longest log of all members could have become the
// leader's. Without entries the result's Term is 0.
func replayDLedger(fsys vfs.FS, dir string) (takeover, error) {
	files, err := fsys.List(filepath.Join(dir, "data"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return takeover{}, err
	}
	r := replay{groups: map[string]*group{}}
	for _, info := range files {
		if _, err := strconv.ParseUint(info.Name, 10, 64); err != nil {
			continue
		}
		file := filepath.Join(dir, "data", info.Name)
		if err := r.readFile(fsys, file); err != nil {
			return takeover{}, fmt.Errorf("%s: entry %d: %w", file, r.entries, err)
		}
	}
	if committed := committedIndex(fsys, dir); committed >= r.entries {
		return takeover{}, fmt.Errorf("%s: the log has %d entries, but entry %d was committed", dir, r.entries, committed)
	}
	return takeover{Term: r.term, Index: r.entries, Groups: slices.Collect(maps.Values(r.groups))}, nil
}

// committedIndex returns the index in DLedger's checkpoint, or -1.
func committedIndex(fsys vfs.FS, dir string) int64 {
	text, _ := vfs.ReadFile(fsys, filepath.Join(dir, "checkpoint")) // the file is optional
	properties, _ := compat.ParseProperties(text)
	for _, p := range properties {
		if index, err := strconv.ParseInt(p.Value, 10, 64); err == nil && p.Key == "committedIndex" {
			return index
		}
	}
	return -1
}

func (r *replay) readFile(fsys vfs.FS, name string) (err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	in := bufio.NewReader(io.NewSectionReader(f, 0, size))
	for {
		start, err := in.Peek(4)
		if errors.Is(err, io.EOF) || err == nil && slices.Contains([]uint32{0, fileEndMagic}, binary.BigEndian.Uint32(start)) {
			return nil
		}
		if err := r.readEntry(in); err != nil {
			return err
		}
	}
}

func (r *replay) readEntry(in io.Reader) error {
	var header [entryHeaderBytes]byte
	if _, err := io.ReadFull(in, header[:]); err != nil {
		return err
	}
	be := binary.BigEndian
	index, term, bodyBytes := int64(be.Uint64(header[8:])), int64(be.Uint64(header[16:])), be.Uint32(header[44:])
	switch {
	case be.Uint32(header[:]) != entryMagic || bodyBytes > maxEntryBytes || be.Uint32(header[4:]) != entryHeaderBytes+bodyBytes:
		return errors.New("the header is damaged")
	case index != r.entries || term < r.term:
		return fmt.Errorf("found entry %d of term %d instead, so entries are missing", index, term)
	}
	body := make([]byte, bodyBytes)
	if _, err := io.ReadFull(in, body); err != nil {
		return err
	}
	if len(body) >= 2 { // a new leader appends an empty entry
		var e event
		if err := fastjson.Unmarshal(body[2:], &e); err != nil {
			return err
		}
		if err := r.apply(be.Uint16(body), e); err != nil {
			return err
		}
	}
	r.entries, r.term = r.entries+1, term
	return nil
}

func (r *replay) apply(kind uint16, e event) error {
	g := r.groups[e.BrokerName]
	if g == nil {
		g = newGroup(e.BrokerName)
	}
	switch kind {
	case eventApplyBrokerID:
		if !g.has(e.NewBrokerID) {
			g.add(e.ClusterName, e.NewBrokerID, replica{Addr: e.BrokerAddr})
		}
	case eventUpdateAddress:
		g.setAddr(e.BrokerID, e.BrokerAddr)
	case eventAlterSyncStateSet:
		g.setSyncStateSet(e.NewSyncStateSet)
	case eventElectMaster:
		if !e.NewMasterElected {
			e.NewMasterID = 0
		}
		g.setMaster(e.NewMasterID)
	case eventCleanBrokerData:
		if g.remove(e.IDsToClean); len(g.SyncStateSet) == 0 { // Java then starts the group anew
			clear(g.Replicas)
		}
	case eventRead:
	default:
		return fmt.Errorf("unknown event type %d", kind)
	}
	if r.groups[g.Name] = g; !g.exists() {
		delete(r.groups, g.Name)
	}
	return nil
}
