// SPDX-License-Identifier: Apache-2.0

// logpaths.go: spreads the commit log over several directories. storePathCommitLog lists the writable ones, and
// readOnlyCommitLogStorePaths those that get no new segments. Java: MultiPathMappedFileQueue.

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"rocketd/internal/base/vfs"
)

// pathSeparator separates the paths in a configuration value, as in Java.
const pathSeparator = ","

type logPaths struct {
	write []string                 // directories for new segments, sorted
	read  []string                 // read-only directories
	full  atomic.Pointer[[]string] // the writable directories above diskSpaceCleanForciblyRatio
}

func splitPaths(text string) []string {
	var dirs []string
	for dir := range strings.SplitSeq(text, pathSeparator) {
		if dir = strings.TrimSpace(dir); dir != "" {
			dirs = append(dirs, path.Clean(dir))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// LogPaths returns the directories of storePathCommitLog or storePathDLedgerCommitLog, or the default directory.
func (c *Config) LogPaths() []string {
	if !c.DLedger {
		return c.plainLogPaths()
	}
	if dirs := splitPaths(c.StorePathDLedgerCommitLog); len(dirs) > 0 {
		return dirs
	}
	return []string{path.Join(c.dledgerDir(), "data")}
}

func (c *Config) plainLogPaths() []string {
	if dirs := splitPaths(c.StorePathCommitLog); len(dirs) > 0 {
		return dirs
	}
	return []string{path.Join(c.StorePathRootDir, "commitlog")}
}

func newLogPaths(c *Config) *logPaths {
	p := &logPaths{read: splitPaths(c.ReadOnlyCommitLogStorePaths)}
	for _, dir := range c.LogPaths() {
		if !slices.Contains(p.read, dir) {
			p.write = append(p.write, dir)
		}
	}
	p.full.Store(new([]string))
	return p
}

// first returns the first writable directory, which error messages name as the location of the commit log.
func (p *logPaths) first() string { return p.write[0] }

func (p *logPaths) all() []string { return slices.Concat(p.write, p.read) }

// dirFor picks the directory for a new segment round-robin, skipping nearly full directories unless all are.
func (p *logPaths) dirFor(base, fileSize int64) string {
	full := *p.full.Load()
	dirs := slices.DeleteFunc(slices.Clone(p.write), func(dir string) bool { return slices.Contains(full, dir) })
	if len(dirs) == 0 {
		dirs = p.write
	}
	return dirs[base/fileSize%int64(len(dirs))]
}

// usage returns the disk usage of the least full writable directory.
func (p *logPaths) usage(of func(dir string) (vfs.Usage, error)) (least vfs.Usage, dir string, err error) {
	for _, d := range p.write {
		u, uerr := of(d)
		if uerr != nil {
			err = errors.Join(err, uerr)
			continue
		}
		if dir == "" || u.UsedRatio() < least.UsedRatio() {
			least, dir = u, d
		}
	}
	if dir != "" {
		err = nil
	}
	return least, dir, err
}

// markFull records the directories whose disk usage exceeds limit.
func (p *logPaths) markFull(usage func(dir string) (vfs.Usage, error), limit float64) {
	full := new([]string)
	for _, d := range p.write {
		if u, err := usage(d); err == nil && u.UsedRatio() > limit {
			*full = append(*full, d)
		}
	}
	p.full.Store(full)
}

// syncDirs fsyncs all directories, which makes segment creations and deletions durable. A read-only directory may be
// missing.
func (p *logPaths) syncDirs(fsys vfs.FS) error {
	for _, dir := range p.all() {
		if err := fsys.SyncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (c *Config) validatePaths() error {
	if len(newLogPaths(c).write) == 0 {
		return fmt.Errorf("storePathCommitLog=%s and readOnlyCommitLogStorePaths=%s leave no path for new files", c.StorePathCommitLog, c.ReadOnlyCommitLogStorePaths)
	}
	return nil
}
