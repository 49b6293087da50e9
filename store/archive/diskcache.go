// SPDX-License-Identifier: Apache-2.0

// diskcache.go: keeps the blocks that the cache evicts before their consumer has finished them, each in a temporary file. Without
// it, reading more queues than the cache has blocks would download a block for each pull (BenchmarkArchiveManyQueues).
//
// The files only borrow free space: retention does not count them, and they are deleted when the space is needed. They are never
// fsynced, and any failure is a cache miss.

package archive

import (
	"errors"
	"path"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

const (
	cacheDir = "archive.cache" // in the store's root directory
	// maxDiskCacheBytes is enough for about 8,000 queues.
	maxDiskCacheBytes = 8 << 30
	// pieceBytes is the size at which a piece ends. It covers a pull of 32 messages of 1 KiB about twice.
	pieceBytes = 64 << 10
	// diskCacheTTL is how long an unused block stays.
	diskCacheTTL = 10 * time.Minute
)

// piece is the unit in which a block is read from its file. It consists of whole records.
type piece struct {
	at, size     int64
	end, lastPhy int64 // the queue offset after its last record, and that record's commit log offset
	crc          uint32
}

type cachedFile struct {
	name   string
	bytes  int64
	pieces []piece
	usedAt time.Time // diskCache.mu guards it
}

type diskCache struct {
	fs         vfs.FS
	clock      clockwork.Clock
	dir        string
	spareBytes func() int64 // are left free for the next commit log file

	bytes, lastID atomic.Int64

	mu          sync.Mutex
	files       map[partKey]*cachedFile
	pausedUntil time.Time
}

func (a *Archive) openDiskCache() {
	d := &a.cache.disk
	d.fs, d.clock, d.dir, d.files = a.fs, a.deps.Clock, path.Join(a.cfg.Root, cacheDir), map[partKey]*cachedFile{}
	d.spareBytes = func() int64 { return a.log.Bounds().FileBytes }
}

// CachedBytes returns the disk space that the cache and the reserve borrow in the store's root directory. a may be nil.
func (a *Archive) CachedBytes() int64 {
	if a == nil {
		return 0
	}
	return a.cache.disk.bytes.Load() + a.reserve.bytes.Load()
}

// DropCache gives the cache's space back, because a write of the store has lacked it.
func (a *Archive) DropCache() { a.cache.disk.pause() }

// limit returns half of the space that would be spare without the cache. The last tenth of the partition is not spare: without it,
// other Brokers there reject sends, and Kubernetes evicts pods.
func (d *diskCache) limit() int64 {
	usage, err := d.fs.Usage(path.Dir(d.dir))
	if err != nil {
		return 0
	}
	return min((usage.Free+d.bytes.Load()-max(d.spareBytes(), usage.Total/10))/2, maxDiskCacheBytes)
}

func splitIntoPieces(r *records) (pieces []piece) {
	var at int64
	for i, start := range r.starts {
		rec := r.at(i)
		if end := int64(start) + int64(len(rec)); end-at >= pieceBytes || i == len(r.starts)-1 {
			pieces = append(pieces, piece{
				at: at, size: end - at, end: message.RecordQueueOffset(rec) + 1, lastPhy: message.RecordPhyOffset(rec), crc: checksum(r.data[at:end]),
			})
			at = end
		}
	}
	return pieces
}

// put stores a block if there is room. It evicts none, because consumers take turns, and would need the oldest next. A block that
// one pull consumes is not worth a file.
func (d *diskCache) put(key partKey, r *records) {
	size, now := int64(len(r.data)), d.clock.Now()
	if size <= pieceBytes/2 || d.bytes.Load()+size > d.limit() || !d.admit(key, nil, now) {
		return
	}
	file := &cachedFile{name: path.Join(d.dir, strconv.FormatInt(d.lastID.Add(1), 10)), bytes: size, pieces: splitIntoPieces(r), usedAt: now}
	d.bytes.Add(size)
	if d.write(file.name, r.data) != nil || !d.admit(key, file, now) {
		d.remove(file)
	}
}

// admit reports whether the cache takes a block, and adds its file unless that is nil.
func (d *diskCache) admit(key partKey, file *cachedFile, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[key] != nil || now.Before(d.pausedUntil) {
		return false
	}
	if file != nil {
		d.files[key] = file
	}
	return true
}

func (d *diskCache) write(name string, data []byte) error {
	if err := d.fs.MkdirAll(d.dir); err != nil {
		return err
	}
	f, err := d.fs.Open(name, vfs.Truncate)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	return errors.Join(err, f.Close())
}

// read returns the records of a block's first wanted piece, or else of its last. It returns nil if the block is not cached.
func (d *diskCache) read(key partKey, wanted func(piece) bool) (r *records, isLast bool) {
	now := d.clock.Now()
	d.mu.Lock()
	file := d.files[key]
	if file != nil {
		file.usedAt = now
	}
	d.mu.Unlock()
	if file == nil {
		return nil, false
	}
	i := slices.IndexFunc(file.pieces, wanted)
	if i < 0 {
		i = len(file.pieces) - 1
	}
	r = &records{data: make([]byte, file.pieces[i].size)}
	if f, err := d.fs.Open(file.name, vfs.ReadOnly); err == nil {
		_, _ = f.ReadAt(r.data, file.pieces[i].at) // the checksum shows a failure
		_ = f.Close()
	}
	if checksum(r.data) != file.pieces[i].crc {
		d.drop(key)
		return nil, false
	}
	for at := 0; at < len(r.data); at += int(message.RecordSize(r.data[at:])) {
		r.starts = append(r.starts, int32(at))
	}
	return r, i == len(file.pieces)-1
}

func (d *diskCache) drop(key partKey) {
	d.mu.Lock()
	file := d.files[key]
	delete(d.files, key)
	d.mu.Unlock()
	if file != nil {
		d.remove(file)
	}
}

func (d *diskCache) remove(file *cachedFile) {
	_ = d.fs.Remove(file.name) // the next start removes the directory
	d.bytes.Add(-file.bytes)
}

// trim deletes the unused blocks, and those for which the disk no longer has room.
func (d *diskCache) trim() {
	if d.bytes.Load() > 0 {
		d.shrinkTo(d.limit())
	}
}

func (d *diskCache) shrinkTo(limit int64) {
	var dropped []partKey
	now := d.clock.Now()
	d.mu.Lock()
	for key, file := range d.files {
		if now.Sub(file.usedAt) >= diskCacheTTL || file.bytes > limit {
			dropped = append(dropped, key)
		} else {
			limit -= file.bytes
		}
	}
	d.mu.Unlock()
	for _, key := range dropped {
		d.drop(key)
	}
}

// pause deletes all blocks, and admits none for some time.
func (d *diskCache) pause() {
	until := d.clock.Now().Add(diskCacheTTL)
	d.mu.Lock()
	d.pausedUntil = until
	d.mu.Unlock()
	d.shrinkTo(0)
}
