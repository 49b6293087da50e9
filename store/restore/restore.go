// SPDX-License-Identifier: Apache-2.0

// Package restore creates a Broker's store from its archive alone. The messages stay in the archive: the store gets the
// metadata, the ends of the queues, and a commit log that begins after the last archived record. Java has no equivalent.
//
// restore.go: `rocketd archive restore`.
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/archive"
	"rocketd/store/layout"
)

// ErrUnreadable means that Report.Unreadable has stopped a restore.
var ErrUnreadable = errors.New("objects are missing or unreadable")

// Options configure a restore.
type Options struct {
	Config      store.Config
	Deps        store.Deps
	DropMissing bool // continue without the missing objects
	Progress    archive.Progress
}

// Report says what was restored, and what was not.
type Report struct {
	Topics     []Topic // those that have had messages, sorted
	Groups     int     // with offsets
	Unreadable []error // one for each object
}

// Topic describes a restored topic.
type Topic struct {
	Name     string
	Messages int64
	LastMs   int64 // the store time of the newest one
	// Unarchived counts the offsets without a message, from each queue's first archived one to its last saved end.
	Unarchived int64
	Guessed    bool // the archive lacks its configuration
}

// FromArchive creates a store in an empty directory. The store does not own the archive until a takeover.
func FromArchive(ctx context.Context, c *archive.Contents, o Options) (r Report, err error) {
	fsys, root := o.Deps.FS, o.Config.StorePathRootDir
	if err := CheckEmpty(fsys, o.Config); err != nil {
		return r, err
	}
	var m archivedTables
	if err := m.decode(c); err != nil {
		return r, err
	}
	if err := layout.BeginRestore(fsys, root); err != nil {
		return r, err
	}
	var queues []archive.QueueSummary
	if queues, r.Unreadable, err = c.BuildCatalog(ctx, fsys, root, o.Progress); err != nil {
		return r, err
	}
	if slices.ContainsFunc(r.Unreadable, func(err error) bool { return !o.DropMissing || !errors.Is(err, fs.ErrNotExist) }) {
		return r, ErrUnreadable
	}
	r.Topics = m.addQueues(queues)
	r.Groups = m.limitOffsets()
	if err = createStore(o, c.LogEnd, m.ends); err == nil {
		err = m.write(fsys, path.Join(root, "config"), c.Metadata)
	}
	if err == nil {
		err = c.Attach(fsys, root)
	}
	if err != nil {
		return r, fmt.Errorf("%w; %s: %w", err, root, layout.ErrIncompleteRestore)
	}
	return r, layout.FinishRestore(fsys, root)
}

// CheckEmpty fails if a restore would mix its files with those of another store.
func CheckEmpty(fsys vfs.FS, cfg store.Config) error {
	logPaths := cfg.LogPaths()
	for _, dir := range append([]string{cfg.StorePathRootDir}, logPaths...) {
		files, err := fsys.List(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, f := range files {
			allowed := f.Name == "lost+found" || f.Name == layout.RestoringFile || archive.MayPrecedeRestore(f.Name)
			if !allowed && !slices.Contains(logPaths, path.Join(dir, f.Name)) {
				remedy := cmp.Or(layout.CheckRestore(fsys, cfg.StorePathRootDir), errors.New("stop the Broker and move its store away"))
				return fmt.Errorf("%s is not empty, but has %s: %w", dir, f.Name, remedy)
			}
		}
	}
	return nil
}

type archivedTables struct {
	topicsFile
	offsetsFile
	ends offsetTable
}

func (m *archivedTables) decode(c *archive.Contents) error {
	m.Topics, m.Offsets, m.ends = map[string]*protocol.TopicConfig{}, offsetTable{}, offsetTable{}
	for kind, into := range map[string]any{kindTopics: &m.topicsFile, kindOffsets: &m.offsetsFile, kindQueues: &m.ends} {
		if data, ok := c.Metadata[kind]; ok {
			if err := fastjson.Unmarshal(data, into); err != nil {
				return fmt.Errorf("the archive's metadata %s is malformed: %w", kind, err)
			}
		}
	}
	m.Removed = c.Deleted
	return nil
}

// addQueues raises the ends of the queues to their archived messages, and creates the topics that have no configuration.
func (m *archivedTables) addQueues(queues []archive.QueueSummary) (topics []Topic) {
	byName := map[string]Topic{}
	for _, q := range queues {
		t := byName[q.Topic]
		t.Messages, t.LastMs, t.Unarchived = t.Messages+q.Messages, max(t.LastMs, q.LastMs), t.Unarchived-q.First-q.Messages
		if m.Topics[q.Topic] == nil {
			t.Guessed, m.Topics[q.Topic] = true, protocol.NewTopicConfig(q.Topic, 1, 1, protocol.PermRead|protocol.PermWrite)
		}
		if cfg := m.Topics[q.Topic]; t.Guessed {
			cfg.ReadQueueNums, cfg.WriteQueueNums = q.ID+1, q.ID+1
			if q.ReserveHours > 0 {
				cfg.Attributes[attribute.ReserveTime] = strconv.FormatInt(q.ReserveHours, 10)
			}
		}
		m.ends.set(q.Topic, q.ID, max(m.ends[q.Topic][q.ID], q.End))
		byName[q.Topic] = t
	}
	for _, name := range slices.Sorted(maps.Keys(m.ends)) {
		t := byName[name]
		t.Name = name
		for _, end := range m.ends[name] {
			t.Unarchived += end
		}
		topics = append(topics, t)
	}
	return topics
}

// limitOffsets keeps the offsets within their queues, and returns the number of groups.
func (m *archivedTables) limitOffsets() int {
	groups := map[string]bool{}
	for key, offsets := range m.Offsets {
		topic, reader, _ := strings.Cut(key, "@")
		group, _, _ := strings.Cut(reader, "@")
		groups[group] = true
		for id, offset := range offsets {
			offsets[id] = min(offset, m.ends[topic][id])
		}
	}
	return len(groups)
}

func (m *archivedTables) write(fsys vfs.FS, dir string, saved map[string][]byte) error {
	files := map[string][]byte{kindGroups: []byte(`{"subscriptionGroupTable":{}}`)}
	maps.Copy(files, saved)
	err := errors.Join(encodeAll(files, map[string]any{kindTopics: m.topicsFile, kindOffsets: m.offsetsFile}), vfs.MkdirAllSync(fsys, dir))
	for _, kind := range []string{kindTopics, kindMappings, kindGroups, kindModes, kindNamespaces, kindOffsets} {
		if data, ok := files[kind]; ok && err == nil {
			err = vfs.WriteFileAtomic(fsys, path.Join(dir, kind+".json"), data)
		}
	}
	return err
}

// createStore writes one record, because neither a start nor a slave can find the offset of an empty commit log.
func createStore(o Options, logEnd int64, ends offsetTable) (err error) {
	o.Config.BrokerRole, o.Deps.Restoring = store.AsyncMaster, true
	s, err := store.Open(o.Config, o.Deps)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.StartAt(logEnd); err != nil {
		return err
	}
	if d := s.DLedger(); d != nil {
		if err := d.SetTerm(1, o.Config.DLedgerSelfID); err != nil {
			return err
		}
	}
	host := netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	first := &message.Message{
		Topic: message.SelfTestTopic, Body: []byte("restored from the archive"), BornHost: host, StoreHost: host, BornTimestampMs: o.Deps.Clock.Now().UnixMilli(),
	}
	if _, err := s.Put(first); err != nil {
		return err
	}
	return s.ExtendQueues(ends)
}
