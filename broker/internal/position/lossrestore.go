// SPDX-License-Identifier: Apache-2.0

// lossrestore.go: keeps the losses of a restore across changes of the elected master, because a broadcast consumer may return
// only later. The master saves and replicates them; a slave holds its copy unused until it is elected. The possible loss of
// each election stays in memory: saved, it would rewind every consumer that changes its client id.

package position

import (
	"cmp"
	"slices"
)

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
func (t *Tracker) ForgetRestores() {
	t.loss.mu.Lock()
	defer t.loss.mu.Unlock()
	t.loss.setRestoreCopy(lossFile{})
}

// setRestoreCopy requires mu, as do the following methods.
func (l *loss) setRestoreCopy(content lossFile) {
	if !content.Elected {
		content = lossFile{}
	}
	old := l.restoreCopy
	sameReader := func(a, b lossReader) bool {
		return compareReaders(a, b) == 0 && a.Seen == b.Seen && slices.Equal(a.Replay, b.Replay)
	}
	if content.Count != old.Count || !slices.Equal(content.LogEnds, old.LogEnds) || !slices.EqualFunc(content.Readers, old.Readers, sameReader) {
		l.restoreCopy = content
		l.Changed()
	}
}

// restoreEnds returns the logEnds up to the latest restore.
func (l *loss) restoreEnds() []int64 {
	return l.logEnds[:max(len(l.logEnds)-(l.count-l.restoredAt), 0)]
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
	content := lossFile{Elected: true, Count: l.restoredAt, LogEnds: slices.Clone(l.restoreEnds())}
	for _, r := range l.readers() {
		if len(content.LogEnds) > 0 || r.Replay != nil {
			r.Seen = min(r.Seen, l.restoredAt)
			content.Readers = append(content.Readers, r)
		}
	}
	slices.SortFunc(content.Readers, compareReaders) // a slave saves its copy only if it has changed
	return content
}

func compareReaders(a, b lossReader) int {
	return cmp.Or(cmp.Compare(a.Reader, b.Reader), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
}
