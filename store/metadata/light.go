// SPDX-License-Identifier: Apache-2.0

// light.go: metadata with enableLmq=true. Topics and consumer groups whose names begin with %LMQ% exist without being
// created, and all offsets are in lmqConsumerOffset.json. Java: LmqTopicConfigManager, LmqSubscriptionGroupManager,
// LmqConsumerOffsetManager.

package metadata

import (
	"bufio"
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"strings"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

const (
	offsetsFileName = "consumerOffset.json"
	// LightOffsetsFile replaces consumerOffset.json with enableLmq=true.
	LightOffsetsFile = "lmqConsumerOffset.json"
	// lightMember has the offsets of the groups whose names begin with %LMQ%, without queue ids.
	lightMember = "lmqOffsetTable"
	// replacedSuffix marks an offsets file that a newer one with the other name has replaced.
	replacedSuffix = ".replaced"
	// copyTrailer ends the copy that CopyForDowngrade writes. It is white space, so it disappears when any Broker rewrites
	// the file; earlier releases would preserve a JSON member.
	copyTrailer = "\n\t\t\t\n"

	// maxFetchTime is how long a slave is assumed to need at most to fetch its master's offsets, and rememberDeletions
	// how long until it has applied them.
	maxFetchTime      = 3 * time.Second
	rememberDeletions = time.Minute
)

func isLight(name string) bool { return strings.HasPrefix(name, message.LMQPrefix) }

// EnableLightQueues makes every valid light queue name a topic with one queue. Call it before the table is used.
func (t *Topics) EnableLightQueues() { t.light = true }

// Get returns a topic's configuration, which the caller must not change.
func (t *Topics) Get(name string) (*protocol.TopicConfig, bool) {
	if t.light && isLight(name) && store.CheckLightQueueName(name) == nil {
		return protocol.NewTopicConfig(name, 1, 1, protocol.PermRead|protocol.PermWrite), true
	}
	return t.Records.Get(name)
}

// EnableLightQueues makes every valid light queue name a group with default settings. Call it before the table is used.
func (g *Groups) EnableLightQueues() { g.light = true }

// Get returns a group's configuration, which the caller must not change.
func (g *Groups) Get(name string) (*protocol.GroupConfig, bool) {
	group, ok := g.Records.Get(name)
	if !ok && g.light && isLight(name) && store.CheckLightQueueName(name) == nil {
		return protocol.NewGroupConfig(name), true
	}
	return group, ok
}

// parseLightKey splits "topic@group" for a light queue, whose name may contain '@', as MQTT client ids do.
func parseLightKey(name string) offsetKey {
	at := strings.Index(name, "@"+message.LMQPrefix)
	if at < 0 {
		at = strings.LastIndexByte(strings.TrimSuffix(name, "@broadcast"), '@')
	}
	if at < 0 {
		topic, group, _ := strings.Cut(name, "@")
		return offsetKey{topic: topic, group: group}
	}
	return offsetKey{topic: name[:at], group: name[at+1:]}
}

// mergeLight moves the offsets of lmqOffsetTable into offsetTable.
func (f *offsetsFile) mergeLight() {
	for name, offset := range f.LightTable {
		if f.OffsetTable == nil {
			f.OffsetTable = map[string]map[int32]int64{}
		}
		if f.OffsetTable[name] == nil {
			f.OffsetTable[name] = map[int32]int64{}
		}
		f.OffsetTable[name][0] = offset
	}
}

func (o *Offsets) inLightFile() bool { return filepath.Base(o.Path) == LightOffsetsFile }

// withoutLightGroups yields a shard's offsets without those that lmqOffsetTable represents completely.
func withoutLightGroups(s *offsetShard) offsetSeq {
	return func(yield func(offsetKey, map[int32]int64) bool) {
		for key, queues := range s.withStartOffsets(s.stored) {
			if _, ok := queues[0]; (!ok || len(queues) > 1 || !isLight(key.group)) && !yield(key, queues) {
				return
			}
		}
	}
}

// printLight writes lmqOffsetTable.
func (o *Offsets) printLight(w *bufio.Writer) error {
	offsets := map[string]int64{}
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.RLock()
		for key, queues := range s.withStartOffsets(s.stored) {
			if !isLight(key.group) {
				continue
			}
			if offset, ok := queues[0]; ok {
				offsets[key.topic+"@"+key.group] = offset
			}
		}
		s.mu.RUnlock()
	}
	text, err := fastjson.Marshal(offsets)
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

// DeleteLightQueues deletes all offsets of these light queues.
func (o *Offsets) DeleteLightQueues(names map[string]bool) {
	if o.slaveMode.Load() {
		now := wallClock.Now()
		o.mu.Lock()
		maps.DeleteFunc(o.deleted, func(_ string, at time.Time) bool { return now.Sub(at) > rememberDeletions })
		if o.deleted == nil {
			o.deleted = map[string]time.Time{}
		}
		for name := range names {
			o.deleted[name] = now
		}
		o.mu.Unlock()
	}
	for name := range names {
		o.dropPlainOf(name)
	}
	o.dropLight(func(t *compactTable) { t.deleteLight(names) })
}

// WatchLightQueues sets a function that is called when a group gets its first offset in a light queue, or a lower one.
// It runs under a lock of the table, so it must not use the table. Call it before the table is used.
func (o *Offsets) WatchLightQueues(movedBack func(group, topic string)) {
	for i := range o.shards {
		o.shards[i].stored.movedBack = movedBack
	}
}

// dropDeleted removes from the master's offsets those that may be older than the deletion of their light queue. After a
// failover they would skip the messages of a new queue with that name.
func (o *Offsets) dropDeleted(master *Committed) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.deleted) > 0 {
		for _, table := range [...]queueTable{master.table, master.pulled, master.moved} {
			maps.DeleteFunc(table, func(key offsetKey, _ map[int32]int64) bool {
				at, deleted := o.deleted[key.topic]
				return deleted && master.read.Sub(at) < maxFetchTime
			})
		}
	}
}

// AdoptOtherFile must be called before Load. If enableLmq has changed, the offsets are in the file with the other name,
// which then becomes this table's file. If both exist, the more recent one is used.
func (o *Offsets) AdoptOtherFile() error {
	dir := filepath.Dir(o.Path)
	other := filepath.Join(dir, LightOffsetsFile)
	if o.inLightFile() {
		other = filepath.Join(dir, offsetsFileName)
	}
	theirs, err := o.ageOf(other)
	if err != nil || !theirs.exists {
		return err
	}
	ours, err := o.ageOf(o.Path)
	if err != nil || ours.exists && !theirs.supersedes(ours) {
		return err
	}
	if err := applyDeletions(&jsontable.File{Path: other, FS: o.FS, Clock: o.Clock, Log: o.Log}); err != nil {
		return err
	}
	o.Log.Warn().Str("from", other).Str("to", o.Path).Msg("enableLmq has changed: renaming the file with the consumer offsets")
	for _, move := range [][2]string{
		{o.Path + jsontable.BackupSuffix, o.Path + jsontable.BackupSuffix + replacedSuffix}, {o.Path, o.Path + replacedSuffix},
		{other, o.Path}, {other + jsontable.BackupSuffix, o.Path + jsontable.BackupSuffix},
	} {
		if err := o.FS.Rename(move[0], move[1]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return o.FS.SyncDir(dir)
}

// offsetsAge tells how recent an offsets file is.
type offsetsAge struct {
	exists                bool
	isCopy                bool // unchanged since CopyForDowngrade wrote it
	modifiedMs, versionMs int64
}

// supersedes compares the data versions too, because a copy of the store has arbitrary modification times.
func (a offsetsAge) supersedes(b offsetsAge) bool {
	if a.isCopy || b.isCopy {
		return b.isCopy
	}
	return a.modifiedMs > b.modifiedMs && a.versionMs >= b.versionMs
}

// ageOf examines a file, or its backup if only that is readable.
func (o *Offsets) ageOf(name string) (age offsetsAge, err error) {
	for _, file := range []string{name, name + jsontable.BackupSuffix} {
		info, err := o.FS.Stat(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return age, err
		}
		var content struct {
			DataVersion protocol.DataVersion `json:"dataVersion"`
		}
		isCopy := false
		unreadable := jsontable.Read(o.FS, file, func(text []byte) error {
			isCopy = filepath.Base(name) == offsetsFileName && bytes.HasSuffix(text, []byte(copyTrailer))
			return fastjson.Unmarshal(text, &content)
		})
		age = offsetsAge{exists: true, isCopy: isCopy, modifiedMs: info.ModTimeMs, versionMs: content.DataVersion.TimestampMs}
		if unreadable == nil {
			break
		}
	}
	return age, nil
}

// CopyForDowngrade copies lmqConsumerOffset.json to consumerOffset.json, the only file that releases without light queues
// and Java without enableLmq read. It must not run concurrently with Save. A failure is only logged, because this Broker
// does not need the copy.
func (o *Offsets) CopyForDowngrade() {
	if !o.inLightFile() {
		return
	}
	name := filepath.Join(filepath.Dir(o.Path), offsetsFileName)
	if err := o.copyTo(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn().Err(err).Str("file", name).Msg("failed to update the copy of the consumer offsets; before a downgrade, start once with enableLmq=false")
	}
}

func (o *Offsets) copyTo(name string) error {
	text, err := vfs.ReadFile(o.FS, o.Path)
	if err != nil {
		return err
	}
	text = append(bytes.TrimSpace(text), copyTrailer...)
	switch old, _ := vfs.ReadFile(o.FS, name); { // an unreadable file is replaced
	case bytes.Equal(old, text):
		return nil
	case len(old) > 0 && !bytes.HasSuffix(old, []byte(copyTrailer)):
		if err := vfs.WriteFileLike(o.FS, name+replacedSuffix, name, old); err != nil {
			return err
		}
	}
	return vfs.WriteFileLike(o.FS, name, o.Path, text)
}
