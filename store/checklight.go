// SPDX-License-Identifier: Apache-2.0

// checklight.go: checks light queues. After a clean shutdown their files are compared with the commit log like those of
// other consume queues. After a crash the files are incomplete, and only the snapshot's checksum is verified.

package store

import (
	"errors"
	"io/fs"
	"path"
	"strings"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// hadLightQueues reports whether rocketd or Java has run on a store with light queues. `rocketd store` may be used
// without the Broker's configuration.
func hadLightQueues(fsys vfs.FS, root string) bool {
	if exists, _ := vfs.Exists(fsys, path.Join(root, lightSnapshotName)); exists {
		return true
	}
	exists, _ := vfs.Exists(fsys, path.Join(root, "config", "lmqConsumerOffset.json"))
	return exists
}

func (c *checker) isLight(topic string) bool {
	return c.light && strings.HasPrefix(topic, message.LMQPrefix)
}

func (c *checker) checkLightQueued(v *message.View) {
	if isLightDeletion(v) {
		for name := range deletedLightQueues(v.Body) {
			if q := c.queues[queueKey{topic: name}]; q != nil && q.files == nil {
				delete(c.queues, queueKey{topic: name})
			} else if q != nil {
				q.deleted, q.pending = true, nil
			}
		}
	}
	eachLightQueue(v, func(name string, offset int64) { c.checkEntry(queueKey{topic: strings.Clone(name)}, offset, v) })
}

// skipLightQueue ends the check of a light queue whose files the next start completes or removes.
func (c *checker) skipLightQueue(q *checkedQueue) error {
	if q.files == nil {
		return nil
	}
	err := q.files.close()
	q.files = nil
	return err
}

func (c *checker) checkLightSnapshot() error {
	name := path.Join(c.root, lightSnapshotName)
	b, err := vfs.ReadFile(c.fs, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := openLightSnapshot(b); err != nil {
		c.reportDamage(name, -1, "%v; the next start rebuilds them from the commit log", err)
	}
	return nil
}
