// SPDX-License-Identifier: Apache-2.0

// reserve.go: holds back disk space for an archive on the commit log's partition. If another program fills that, retention can
// delete no file until its messages are archived, and their objects need space first.

package archive

import (
	"errors"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"rocketd/internal/base/vfs"
)

const (
	reserveFile = "reserve" // in cacheDir
	// reserveInterval is the time between two attempts to take the space.
	reserveInterval = time.Minute
	// reserveSlackBytes is for indexes, the catalog and the manifest.
	reserveSlackBytes = 64 << 10
)

type spaceReserve struct {
	bytes atomic.Int64
	at    time.Time // only Run uses it
}

// archivesLate reports whether a topic's messages are archived only when their commit log file is about to be deleted.
func (a *Archive) archivesLate(topic string) bool {
	p := a.deps.Policy(topic)
	return p.archives() && !p.outlives(a.deps.LocalHours())
}

// takeReserve allocates the size of one commit log file, but at most 4 % of the partition. Like the cache, it leaves the last tenth.
func (a *Archive) takeReserve() {
	r, bounds, now := &a.reserve, a.log.Bounds(), a.deps.Clock.Now()
	if a.shared() || r.bytes.Load() > 0 || bounds.Closed <= bounds.Start || now.Sub(r.at).Abs() < reserveInterval {
		return
	}
	r.at = now
	if !slices.ContainsFunc(a.log.Topics(), a.archivesLate) || !a.OnLogPartition() || !a.log.SharesPartition(a.cfg.Root) {
		return
	}
	usage, err := a.fs.Usage(a.cfg.Root)
	size := min(bounds.FileBytes+bounds.FileBytes/32+reserveSlackBytes, usage.Total/25)
	if err != nil || usage.Free-size <= usage.Total/10 || a.fs.MkdirAll(a.cache.disk.dir) != nil {
		return
	}
	f, err := a.fs.Open(path.Join(a.cache.disk.dir, reserveFile), vfs.Truncate)
	if err != nil {
		return
	}
	r.bytes.Store(size)
	if errors.Join(f.Truncate(size), f.Allocate(0, size), f.Close()) != nil {
		a.releaseReserve()
	}
}

func (a *Archive) releaseReserve() {
	if r := &a.reserve; r.bytes.Load() > 0 {
		_ = a.fs.Remove(path.Join(a.cache.disk.dir, reserveFile)) // takeReserve reuses a file that stays
		r.bytes.Store(0)
		r.at = a.deps.Clock.Now()
	}
}
