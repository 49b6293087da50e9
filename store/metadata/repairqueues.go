// SPDX-License-Identifier: Apache-2.0

// repairqueues.go: makes tombstones, offsets and the rebuilt queues agree after an offline repair. A start of rocketd
// would do the same, but Apache RocketMQ would serve deleted messages and skip new ones.

package metadata

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/base/jsontable"
	"rocketd/protocol/message"
	"rocketd/store"
)

// repairedFile returns a table's file, and whether it is readable. The check after the repair reports one that is not.
func repairedFile(dir store.RepairDir, base string) (f *jsontable.File, readable bool) {
	f = &jsontable.File{Path: path.Join(dir.Root, "config", base), FS: dir.FS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop()}
	_, err := tableFiles[base].read(dir.FS, f.Path)
	return f, err == nil
}

// dropDeletedQueues removes the queues of deleted topics that the repair has rebuilt.
func dropDeletedQueues(dir store.RepairDir, s *store.Store) error {
	f, readable := repairedFile(dir, "topics.json")
	if !readable {
		return nil
	}
	topics := NewTopics(f)
	err := topics.Load()
	for topic, end := range topics.Removed() {
		err = errors.Join(err, s.DropBefore(topic, end))
	}
	return err
}

// lowerOffsets corrects only the more recent of the two offsets files, because a save would make the other supersede it.
func lowerOffsets(dir store.RepairDir, s *store.Store) error {
	f, readable := repairedFile(dir, offsetsFileName)
	lightFile, lightReadable := repairedFile(dir, LightOffsetsFile)
	offsets := NewOffsets(f)
	plain, plainErr := offsets.ageOf(f.Path)
	light, lightErr := offsets.ageOf(lightFile.Path)
	if light.exists && !plain.supersedes(light) {
		offsets, readable = NewOffsets(lightFile), lightReadable
	}
	if err := errors.Join(plainErr, lightErr); err != nil || !readable {
		return err
	}
	if err := offsets.Load(); err != nil {
		return err
	}
	if plain.isCopy {
		defer offsets.CopyForDowngrade()
	}
	lowered, example := offsets.Lower(func(topic string, queueID int32) int64 {
		_, end, _ := s.QueueRange(topic, queueID)
		if strings.HasPrefix(topic, message.ReviveTopicPrefix) {
			end-- // the revive service commits the last processed offset
		}
		return end
	})
	if len(lowered) == 0 {
		return nil
	}
	text := fmt.Sprintf("%d offsets lowered to the end of their queue, such as %s", len(lowered), example)
	dir.Say(store.Finding{File: offsets.Path, Offset: -1, Text: text})
	return offsets.Save()
}

func lowerDelays(dir store.RepairDir, s *store.Store) error {
	f, readable := repairedFile(dir, "delayOffset.json")
	if !readable {
		return nil
	}
	delays := NewDelays(f)
	err := delays.Load()
	for level, offset := range delays.All() {
		if _, end, _ := s.QueueRange(message.ScheduleTopic, level-1); offset > end {
			dir.Say(store.Finding{File: f.Path, Offset: -1, Text: fmt.Sprintf("delay level %d lowered from %d to %d, the end of its queue", level, offset, end)})
			delays.Put(level, end)
			err = errors.Join(err, delays.Save())
		}
	}
	return err
}
