// SPDX-License-Identifier: Apache-2.0

// lossrestore.go: keeps the losses of a restore across changes of the elected master, because a broadcast consumer may return
// only later. The master saves and replicates them; a slave holds its copy unused until it is elected. The possible loss of
// each election stays in memory: saved, it would rewind every consumer that changes its client id.

package offsetreset

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"

	"rocketd/compat/fastjson"
)

// restoreSnapshot caches the encoded table, because slaves poll it for days, and it can have megabytes.
type restoreSnapshot struct {
	mu      sync.Mutex
	mark    string // of the table when it was encoded
	text    []byte // nil on a slave
	version string // of text, or on a slave of its copy; empty if there is none
}

func versionOf(text []byte) string { return fmt.Sprintf("%x", sha256.Sum256(text)) }

// NoteRestore follows MessagesLost on an elected master whose store was restored.
func (t *Tracker) NoteRestore() {
	l := t.loss
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restoredAt = l.count
	l.changed()
}

// TakeOverRestores applies the saved losses of restores on a newly elected master.
func (t *Tracker) TakeOverRestores() {
	l := t.loss
	l.mu.Lock()
	defer l.mu.Unlock()
	if saved := l.restoreCopy; saved.Elected {
		l.load(saved)
		l.restoredAt, l.restoreCopy = saved.Count, lossFile{}
	}
}

// ForgetRestores drops the saved losses of restores, because this Broker's role is fixed, or Java has served the consumers.
func (t *Tracker) ForgetRestores() { t.loss.setRestoreCopy(lossFile{}) }

// SnapshotRestores returns an elected master's losses of restores, or nil.
func (t *Tracker) SnapshotRestores() ([]byte, error) {
	l, s := t.loss, &t.loss.restoreSnapshot
	s.mu.Lock()
	defer s.mu.Unlock()
	l.mu.Lock()
	restored, mark := l.restoredAt > 0, l.Mark()
	l.mu.Unlock()
	if !restored {
		if s.text != nil {
			s.text, s.version = nil, ""
		}
		return nil, nil
	}
	if s.text == nil || s.mark != mark {
		text, err := fastjson.Marshal(l.content())
		if err != nil {
			return nil, err
		}
		s.mark, s.text, s.version = mark, text, versionOf(text)
	}
	return s.text, nil
}

// RestoresVersion identifies the last result of SnapshotRestores, or on a slave the last argument of FollowRestores.
func (t *Tracker) RestoresVersion() string {
	s := &t.loss.restoreSnapshot
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.version
}

// FollowRestores replaces a slave's copy of its master's table.
func (t *Tracker) FollowRestores(snapshot []byte, _ int64) error {
	var content lossFile
	if err := fastjson.Unmarshal(snapshot, &content); err != nil {
		return err
	}
	s := &t.loss.restoreSnapshot
	s.mu.Lock()
	defer s.mu.Unlock()
	t.loss.setRestoreCopy(content)
	if s.version = ""; content.Elected {
		s.version = versionOf(snapshot)
	}
	return nil
}

func (l *loss) setRestoreCopy(content lossFile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if content.Elected || l.restoreCopy.Elected {
		l.restoreCopy = content
		l.Changed()
	}
}

// restoreEnds returns the logEnds up to the latest restore. It requires mu, as do the following methods.
func (l *loss) restoreEnds() []int64 {
	return l.logEnds[:max(len(l.logEnds)-(l.count-l.restoredAt), 0)]
}

// awaitsRestoreRewind reports whether r has had no valid offset since the latest restore.
func (l *loss) awaitsRestoreRewind(r queueReader) bool {
	return l.seen[r] < l.restoredAt && len(l.restoreEnds()) > 0
}

// expireRestores stops saving the table once no consumer needs it for a restore.
func (l *loss) expireRestores() {
	if l.restoredAt > 0 && len(l.restoreEnds()) == 0 && !l.hasReplays() {
		l.changed()
		l.restoredAt = 0
	}
}

// restoreContent returns the table without the losses since the latest restore.
func (l *loss) restoreContent() lossFile {
	content := lossFile{Elected: true, Count: l.restoredAt, LogEnds: slices.Clone(l.restoreEnds()), Readers: l.readers()}
	if len(content.LogEnds) == 0 {
		content.Readers = slices.DeleteFunc(content.Readers, func(r lossReader) bool { return r.Replay == nil })
	}
	for i := range content.Readers {
		content.Readers[i].Seen = min(content.Readers[i].Seen, l.restoredAt)
	}
	return content
}
