// SPDX-License-Identifier: Apache-2.0

// Package jsontable persists small metadata tables as JSON files that Apache RocketMQ can also read and write.
//
// file.go: loads and atomically replaces a table's file; copies.go chooses between file and backup. Java:
// ConfigManager. Deviation: a damaged file is renamed, whereas Java deletes it.
package jsontable

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

const (
	writingSuffix = ".tmp"

	// maxFileBytes limits the size of a table file that is read into memory.
	maxFileBytes = 1 << 30
)

// File is a table's file on disk, together with a backup of the previous version (.bak).
type File struct {
	Path  string
	FS    vfs.FS
	Clock clockwork.Clock
	Log   zerolog.Logger

	// Dispensable lets startup continue with an empty table if both copies are damaged.
	Dispensable bool

	// Holds, if set, is called before new contents replace the old ones. It blocks until all data that the new contents
	// depend on is durable; an error aborts the save.
	Holds func() error

	backupChecked bool // the backup file has been checked for damage, which the first save does
	mounted       bool // a save has found that the file is bind-mounted
}

// Load passes the newest readable contents to decode, which must leave the table unchanged if it fails. If no file
// exists, the table is new. If neither copy is readable, both are left in place, so that the next start fails too.
func (f *File) Load(decode func(text []byte) error) error {
	mainErr := Read(f.FS, f.Path, decode)
	if mainErr == nil {
		return nil
	}
	backupErr := Read(f.FS, f.Path+BackupSuffix, decode)
	missing := errors.Is(mainErr, fs.ErrNotExist)
	switch Choose(mainErr, backupErr) {
	case Backup:
		if missing {
			f.Log.Warn().Str("file", f.Path).Msg("metadata file is missing; loading the backup file instead")
			return nil
		}
		return f.setAside(f.Path, "loading the backup file instead", mainErr)
	case New:
		if missing {
			return nil
		}
		return f.setAside(f.Path, "starting without the metadata that it held", mainErr)
	}
	if f.Dispensable && !isIOError(mainErr) && !isIOError(backupErr) {
		return errors.Join(f.discard(f.Path, mainErr), f.discard(f.Path+BackupSuffix, backupErr))
	}
	return fmt.Errorf("table file %s cannot be read (%w), and neither can its backup (%w): restore one of them, or remove both to start with an empty table",
		f.Path, mainErr, backupErr)
}

// isIOError reports whether reading a copy failed with an I/O error, so that its contents may be intact.
func isIOError(err error) bool {
	var access *fs.PathError
	return errors.As(err, &access) && !errors.Is(err, fs.ErrNotExist)
}

func (f *File) discard(path string, cause error) error {
	if errors.Is(cause, fs.ErrNotExist) {
		return nil
	}
	return f.setAside(path, "starting without the metadata that it held", cause)
}

// Read reads one copy of a table and passes it to decode, unless it is too large or obviously damaged.
func Read(fsys vfs.FS, path string, decode func(text []byte) error) error {
	if info, err := fsys.Stat(path); err == nil && info.Size > maxFileBytes {
		return fmt.Errorf("the file has %d bytes, which exceeds the size limit of a table file", info.Size)
	}
	text, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return err
	}
	if err := checkText(text); err != nil {
		return err
	}
	return decode(text)
}

// setAside renames a damaged file, which keeps it for inspection.
func (f *File) setAside(path, fallback string, cause error) error {
	aside := path + DamagedSuffix + strconv.FormatInt(f.Clock.Now().UnixMilli(), 10)
	err := f.FS.Rename(path, aside)
	if errors.Is(err, syscall.EBUSY) { // a bind-mounted file cannot be renamed, so move its contents instead
		if errors.Is(cause, errEmpty) {
			return nil
		}
		err = f.moveContents(path, aside)
	}
	if err != nil {
		return fmt.Errorf("failed to rename the corrupt metadata file %s (%w): %w", path, cause, err)
	}
	f.Log.Warn().Str("file", path).Str("kept", aside).Err(cause).Msg("metadata file is corrupt and was renamed; " + fallback)
	return f.FS.SyncDir(filepath.Dir(path))
}

// moveContents copies a file that cannot be renamed, and then empties it.
func (f *File) moveContents(from, to string) error {
	text, err := vfs.ReadFile(f.FS, from)
	if err != nil {
		return err
	}
	err = f.write(to, func(w *bufio.Writer) error {
		_, err := w.Write(text)
		return err
	})
	if err != nil {
		return err
	}
	if err := f.FS.SyncDir(filepath.Dir(to)); err != nil {
		return err
	}
	return vfs.WriteFile(f.FS, from, nil)
}

// keepDamagedBackup sets a damaged backup aside for inspection before the first save would overwrite it.
func (f *File) keepDamagedBackup() error {
	if f.backupChecked {
		return nil
	}
	backup := f.Path + BackupSuffix
	err := Read(f.FS, backup, func(text []byte) error {
		var members map[string]fastjson.Raw
		return fastjson.Unmarshal(text, &members)
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		if err := f.setAside(backup, "it was only the backup, and the main file is intact", err); err != nil {
			return err
		}
	}
	f.backupChecked = true
	return nil
}

// Save replaces the file with the output of print and preserves its permissions. At every moment the file or its backup
// holds the complete old or new contents.
func (f *File) Save(print func(w *bufio.Writer) error) error {
	if err := f.replace(print); err != nil {
		return fmt.Errorf("save table file %s: %w", f.Path, err)
	}
	return nil
}

func (f *File) replace(print func(w *bufio.Writer) error) error {
	dir := filepath.Dir(f.Path)
	if err := vfs.MkdirAllSync(f.FS, dir); err != nil {
		return err
	}
	next := f.Path + writingSuffix
	err := f.write(next, print)
	if err == nil && f.Holds != nil {
		err = f.Holds()
	}
	if err != nil {
		_ = f.FS.Remove(next) // a leftover temporary file may be read-only and would block the next save
		return err
	}
	if err := f.keepDamagedBackup(); err != nil {
		return err
	}
	err = f.FS.Rename(f.Path, f.Path+BackupSuffix)
	if errors.Is(err, syscall.EBUSY) {
		f.mounted = true
		return f.replaceMounted(next)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := f.FS.Rename(next, f.Path); err != nil {
		return err
	}
	return f.FS.SyncDir(dir)
}

// replaceMounted handles a file that is bind-mounted into a container and cannot be renamed. If that file is empty, it
// is useless as a backup, so the new contents become the backup first.
func (f *File) replaceMounted(next string) error {
	text, err := vfs.ReadFile(f.FS, next)
	if err != nil {
		return err
	}
	if info, err := f.FS.Stat(f.Path); err != nil || info.Size > 0 {
		return vfs.Edit(f.FS, f.Path, func([]byte) []byte { return text })
	}
	if err := f.FS.Rename(next, f.Path+BackupSuffix); err != nil {
		return err
	}
	if err := f.FS.SyncDir(filepath.Dir(f.Path)); err != nil {
		return err
	}
	return vfs.WriteFile(f.FS, f.Path, text)
}

func (f *File) write(path string, print func(w *bufio.Writer) error) (err error) {
	out, err := f.FS.Open(path, vfs.Truncate)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if err := f.FS.CopyMode(f.Path, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	w := bufio.NewWriterSize(&appender{to: out}, 64<<10)
	if err := print(w); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return out.Sync()
}

// appender writes a vfs.File sequentially.
type appender struct {
	to  vfs.File
	end int64
}

func (a *appender) Write(p []byte) (int, error) {
	n, err := a.to.WriteAt(p, a.end)
	a.end += int64(n)
	return n, err
}
