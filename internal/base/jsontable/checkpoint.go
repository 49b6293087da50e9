// SPDX-License-Identifier: Apache-2.0

// checkpoint.go: when a large table appends to its journal, when it writes its whole file (a checkpoint), and how a
// start applies the journal that a crash has left. Java has no journal, and rewrites the file for each change.

package jsontable

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

const (
	// largeEntries is the size from which a table uses a journal and tracks its recent changes.
	largeEntries = 500
	// idlePerEntry, times the number of entries, is how long a table must be unchanged before a checkpoint. So rare
	// changes cause about the same rate of background writes at every size.
	idlePerEntry = time.Millisecond
	// maxJournalBytes is the size at which a change writes a checkpoint itself, because Save was not called.
	maxJournalBytes = 256 << 20
	// maxLoggedNames limits the names in the log message about an unapplied journal.
	maxLoggedNames = 20
)

// journalState is the state of a table's files. During a write, it is copied from and back to Records under Records.mu.
type journalState struct {
	base fingerprint // of the table's file
	// appendable means that the file and its backup both match base, so the journal applies to either, and that the
	// journal is intact up to end. After any failure it is false, because a later fsync would not write the lost pages.
	appendable bool
	exists     bool // there may be a journal on disk
	end        int64
	lastAppend time.Time
	keepAs     string // if not empty, the journal is damaged and gets this suffix instead of being deleted
}

// EnableJournal makes a large table append its changes to a journal instead of rewriting its file. The owner must call
// Save periodically, and CloseJournal at the end.
func (r *Records[T]) EnableJournal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.journaling = true
}

// CloseJournal writes the whole table to its file and deletes the journal. Later changes rewrite the file.
func (r *Records[T]) CloseJournal() error {
	r.mu.Lock()
	r.journaling = false
	r.mu.Unlock()
	if err := r.Save(); err != nil {
		return err
	}
	return r.Save() // a write that was in progress may have created a journal
}

// requestCheckpoint makes the next write a checkpoint. The caller holds r.mu.
func (r *Records[T]) requestCheckpoint() {
	r.checkpointWanted = true
	r.commits.next()
}

// checkpointDue reports whether changes have stopped, or the journal has outgrown the file. In the second case the cost
// of the checkpoint per change does not depend on the table's size. The caller holds r.mu.
func (r *Records[T]) checkpointDue() bool {
	j := &r.journal
	return j.exists && (!r.journaling || !j.appendable || j.end >= j.base.size ||
		r.file.Clock.Since(j.lastAppend) >= time.Duration(r.size())*idlePerEntry)
}

// append writes a batch to the journal. After a failure, only a checkpoint can save the table.
func (r *Records[T]) append(j *journalState, b *batch[T]) {
	record := journalRecord{Base: j.base.String(), Version: b.version, Extra: b.extra, Put: map[string]fastjson.Raw{}}
	for name, entry := range b.changed {
		if entry.value == nil {
			record.Deleted = append(record.Deleted, name)
		} else {
			record.Put[name] = entry.text[entry.valueAt:]
		}
	}
	record.ExtraPut = map[string]int64{}
	for name, value := range b.patch {
		if value == nil {
			record.ExtraDeleted = append(record.ExtraDeleted, name)
		} else {
			record.ExtraPut[name] = *value
		}
	}
	line, err := record.line()
	if err == nil {
		j.exists = true
		err = r.file.appendJournal(j.end, line)
	}
	if err != nil {
		r.file.Log.Warn().Err(err).Str("file", r.file.Path+JournalSuffix).Msg("failed to append to a metadata journal; writing the whole table instead")
		j.appendable = false
		return
	}
	j.end, j.lastAppend = j.end+int64(len(line)), r.file.Clock.Now()
}

// checkpoint writes the whole table and deletes the journal. A table with a journal is saved twice, so that the backup
// equals the file. Otherwise a corrupt file would lose all changes since the previous checkpoint.
func (r *Records[T]) checkpoint(j *journalState, b *batch[T]) error {
	j.appendable = false
	var written fingerprint
	print := func(file *bufio.Writer) error {
		written = fingerprint{}
		w := bufio.NewWriter(io.MultiWriter(file, &written))
		entries := Member{Name: r.member, Print: func(w *bufio.Writer) error { return writeEntries(w, b.texts) }}
		if err := Print(w, b.version, b.members, entries); err != nil {
			return err
		}
		return w.Flush()
	}
	if err := r.file.Save(print); err != nil {
		return err
	}
	// The journal of a bind-mounted file would be on another volume, which may not outlive the container.
	mirror := (b.large || j.exists) && !r.file.mounted
	if mirror {
		if err := r.file.Save(print); err != nil {
			return err
		}
	}
	if j.exists {
		if err := r.file.retireJournal(j.keepAs); err != nil {
			return fmt.Errorf("delete the journal of %s: %w", r.file.Path, err)
		}
	}
	*j = journalState{base: written, appendable: mirror}
	return nil
}

// recoverJournal applies the journal, if there is one, to the table that was loaded from contents with this fingerprint.
func (r *Records[T]) recoverJournal(loaded fingerprint) error {
	f := r.file
	r.journal = journalState{base: loaded}
	j, err := ReadJournal(f.FS, f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		r.journal.appendable = r.size() >= largeEntries && f.hasContents(f.Path, loaded) && f.hasContents(f.Path+BackupSuffix, loaded)
		return nil
	}
	if err != nil {
		return err
	}
	path, now := f.Path+JournalSuffix, strconv.FormatInt(f.Clock.Now().UnixMilli(), 10)
	if j.extra == nil && len(j.patch) > 0 {
		j.extra = r.extraText()
	}
	j.extra = j.patch.applyTo(j.extra)
	changes, err := r.missingChanges(j)
	switch {
	case err != nil:
	case loaded.size > 0 && j.appliesTo(loaded):
		err = r.replay(j, changes)
	case loaded.size == 0 || len(changes) > 0 || j.Damaged > 0 || j.extra != nil && !r.hasExtra(j.extra):
		// Applying the journal could undo newer changes, or restore an entry that was deleted since. If the file is
		// missing, no checkpoint may follow, because it would hide the loss from a master that can restore the file.
		if err := f.retireJournal(UnappliedSuffix + now); err != nil {
			return fmt.Errorf("failed to rename the outdated journal %s: %w", path, err)
		}
		names := slices.Sorted(maps.Keys(changes))
		f.Log.Warn().Str("file", f.Path).Str("kept", path+UnappliedSuffix+now).Int("entries", len(names)).Strs("names", names[:min(len(names), maxLoggedNames)]).
			Msg("a metadata journal was not applied, because another program changed or removed the table's file after a crash; repeat the journal's changes if you still need them")
		return nil
	}
	if err != nil {
		return fmt.Errorf("journal %s: %w", path, err)
	}
	switch r.journal.exists = true; {
	case j.Damaged > 0:
		r.journal.keepAs = DamagedSuffix + now
		f.Log.Warn().Str("file", path).Str("kept", path+r.journal.keepAs).Int("records", j.Damaged).Msg("a metadata journal has corrupt records; their changes are lost, and the other records were applied")
	case j.Torn:
		f.Log.Warn().Str("file", path).Msg("ignoring the incomplete last record of a metadata journal, which a crash during a change leaves")
	}
	if err := r.Save(); err != nil { // a full disk must not prevent the start
		f.Log.Warn().Err(err).Str("file", f.Path).Msg("failed to write the changes of a metadata journal to the table's file; retrying")
	}
	return nil
}

func (f *File) hasContents(path string, want fingerprint) bool {
	text, err := vfs.ReadFile(f.FS, path)
	return err == nil && fingerprintOf(text) == want
}

// missingChanges returns the journal's entries that differ from the table's. A deleted entry has no value.
func (r *Records[T]) missingChanges(j *Journal) (map[string]record[T], error) {
	changes := map[string]record[T]{}
	for name, text := range j.Entries {
		var entry record[T]
		if text != nil {
			var err error
			if entry, err = r.decodeEntry(name, text); err != nil {
				return nil, err
			}
		}
		if !sameText(entry.text, r.entries[name].text) {
			changes[name] = entry
		}
	}
	return changes, nil
}

func sameText(a, b []byte) bool {
	return bytes.Equal(withoutIndentation(bytes.Clone(a)), withoutIndentation(bytes.Clone(b)))
}

func (r *Records[T]) hasExtra(text fastjson.Raw) bool { return sameText(text, r.extraText()) }

func (r *Records[T]) replay(j *Journal, changes map[string]record[T]) error {
	if j.extra != nil && r.extra != "" {
		if err := r.adopt(j.extra); err != nil {
			return err
		}
		r.setExtra(r.rest, j.extra)
	}
	for name, entry := range changes {
		if entry.value == nil {
			delete(r.entries, name)
			r.live.Delete(name)
		} else {
			r.entries[name] = entry
			r.live.Store(name, entry.value)
		}
	}
	if j.base != "" {
		r.version, r.liveVersion, r.unsorted = j.version, j.version, true
	}
	r.recent = recentChanges{from: r.version.Counter}
	return nil
}
