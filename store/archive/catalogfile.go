// SPDX-License-Identifier: Apache-2.0

// catalogfile.go: archive.catalog, the journal of the catalog. It saves a start from reading the index of every object. A failed
// write is logged and retried; lostcatalog.go handles the entries that the file still lacks at a start.

package archive

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"

	"rocketd/internal/base/vfs"
)

// The kinds of entries.
const (
	entryAdded    = 'A' // with the object's size and summary
	entryVerified = 'V'
	entryRemoved  = 'R'
	entryForeign  = 'F'
	entryExpected = 'E'
	entryCovered  = 'C'
)

const (
	entryHeadBytes = 8 // length and checksum
	// minDeadEntries keeps a small file from being rewritten often.
	minDeadEntries = 1000
	// maxUnwrittenBytes limits the memory for the entries of failed appends.
	maxUnwrittenBytes = 8 << 20
)

type entry struct {
	kind byte
	name objectName
	data []byte
}

func addedEntry(name objectName, size int64, summary *index) entry {
	return entry{entryAdded, name, summary.appendTo(binary.BigEndian.AppendUint64(nil, uint64(size)))}
}

func (e entry) appendTo(buf []byte) []byte {
	name := e.name.String()
	body := slices.Concat([]byte{e.kind, byte(len(name))}, []byte(name), e.data)
	buf = binary.BigEndian.AppendUint32(buf, uint32(len(body)))
	return append(binary.BigEndian.AppendUint32(buf, checksum(body)), body...)
}

type catalogLog struct {
	fs   vfs.FS
	name string

	mu        sync.Mutex
	size      int64  // of the valid entries
	removed   int    // entries of that kind
	unwritten []byte // the entries of failed appends
	dropped   bool   // the file lacks entries until the next start has listed the objects
}

// scan visits the entries up to the first invalid one, and returns their size. visit must not retain their data.
func (l *catalogLog) scan(visit func(entry) error) (size int64, err error) {
	f, err := l.fs.Open(l.name, vfs.ReadOnly)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // the file was only read
	total, err := f.Size()
	r := bufio.NewReaderSize(io.NewSectionReader(f, 0, total), 64<<10)
	var head [entryHeadBytes]byte
	var body []byte
	for err == nil && total-size >= entryHeadBytes {
		_, err = io.ReadFull(r, head[:])
		length := int64(binary.BigEndian.Uint32(head[:]))
		if err != nil || length < 2 || length > total-size-entryHeadBytes {
			break
		}
		body = slices.Grow(body[:0], int(length))[:length]
		_, err = io.ReadFull(r, body)
		if err != nil || checksum(body) != binary.BigEndian.Uint32(head[4:]) || int(body[1]) > len(body)-2 {
			break
		}
		nameEnd := 2 + int(body[1])
		if name, ok := parseName(string(body[2:nameEnd])); ok {
			err = visit(entry{body[0], name, body[nameEnd:]})
		}
		size += entryHeadBytes + length
	}
	return size, err
}

func (l *catalogLog) append(entries []entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	buf := l.unwritten
	for _, e := range entries {
		if buf = e.appendTo(buf); e.kind == entryRemoved {
			l.removed++
		}
	}
	l.unwritten = buf
	err := l.writeUnwritten()
	if len(l.unwritten) > maxUnwrittenBytes {
		l.unwritten, l.dropped = nil, true
	}
	return err
}

func (l *catalogLog) writeUnwritten() error {
	buf := l.unwritten
	f, err := l.fs.Open(l.name, vfs.Create)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(buf, l.size)
	if err = errors.Join(err, f.Truncate(l.size+int64(len(buf))), f.Sync(), f.Close()); err != nil {
		return err
	}
	l.unwritten = nil
	if l.size += int64(len(buf)); l.size == int64(len(buf)) {
		return l.fs.SyncDir(path.Dir(l.name))
	}
	return nil
}

// flush retries the failed appends, and returns the size of the file with all entries.
func (l *catalogLog) flush() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unwritten) > 0 {
		_ = l.writeUnwritten() // the first failure was logged
	}
	if l.dropped {
		return incompleteSize
	}
	return l.size + int64(len(l.unwritten))
}

// endsWithZero is false if the file's last byte cannot be read.
func (l *catalogLog) endsWithZero() bool {
	f, err := l.fs.Open(l.name, vfs.ReadOnly)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // the file was only read
	size, err := f.Size()
	if err != nil || size == 0 {
		return false
	}
	var b [1]byte
	n, _ := f.ReadAt(b[:], size-1)
	return n == 1 && b[0] == 0
}

// lacksEntries reports whether an append has failed, and has not succeeded since.
func (l *catalogLog) lacksEntries() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unwritten) > 0 || l.dropped
}

// compact rewrites the file with the entries to keep, once more objects have been removed than are left.
func (l *catalogLog) compact(left int, keep func(entry) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.removed < max(left, minDeadEntries) {
		return nil
	}
	temporary := l.name + ".tmp"
	f, err := l.fs.Open(temporary, vfs.Truncate)
	if err != nil {
		return err
	}
	w, size := bufio.NewWriterSize(io.NewOffsetWriter(f, 0), 64<<10), 0
	_, err = l.scan(func(e entry) error {
		if !keep(e) {
			return nil
		}
		n, err := w.Write(e.appendTo(nil))
		size += n
		return err
	})
	if err = errors.Join(err, w.Flush(), f.Sync(), f.Close()); err == nil {
		err = l.fs.Rename(temporary, l.name)
	}
	if err != nil {
		return errors.Join(err, l.fs.Remove(temporary))
	}
	l.size, l.removed = int64(size), 0
	return l.fs.SyncDir(path.Dir(l.name))
}

// loadCatalog reads the file. The first listing then compares the newest objects with the commit log again.
func (a *Archive) loadCatalog(ctx context.Context) {
	a.file.mu.Lock()
	defer a.file.mu.Unlock()
	removed := a.listing.removed
	var blocks []block
	size, err := a.file.scan(func(e entry) error {
		switch {
		case e.kind == entryAdded && len(e.data) > 8:
			if summary, err := decodeIndexInto(blocks, e.data[8:]); err == nil {
				blocks = summary.blocks
				a.catalog.add(e.name, int64(binary.BigEndian.Uint64(e.data)), summary)
				delete(removed, e.name)
			}
		case e.kind == entryVerified:
			a.catalog.setVerified(e.name)
			delete(a.listing.foreign, e.name)
		case e.kind == entryRemoved:
			removed[e.name] = true
			a.file.removed++
			a.catalog.update(func() { delete(a.catalog.expected, e.name) })
		case e.kind == entryExpected:
			a.catalog.update(func() { a.catalog.expected[e.name] = true })
		case e.kind == entryCovered:
			a.catalog.update(func() { delete(a.catalog.expected, e.name) })
		case e.kind == entryForeign:
			a.listing.foreign[e.name] = true
		}
		return ctx.Err()
	})
	if a.file.size = size; err != nil && ctx.Err() == nil {
		a.deps.Log.Warn().Err(err).Str("file", a.file.name).Msg("failed to read the catalog of the archive; rebuilding it from the objects")
	}
	a.catalog.remove(slices.DeleteFunc(a.catalog.all(0), func(o *object) bool { return !removed[o.name] }))
	if ctx.Err() == nil {
		a.noteDamagedCatalog()
	}
	intact := a.catalogIsIntact()
	a.catalog.update(func() { a.catalog.loaded, a.catalog.intact = true, intact })
}

func (c *catalog) setVerified(name objectName) {
	c.update(func() {
		if o := c.objects[name]; o != nil {
			o.verified = true
		}
	})
}

func (a *Archive) save(entries ...entry) {
	if len(entries) == 0 {
		return
	}
	err := a.file.append(entries)
	if vfs.Full(err) {
		a.releaseReserve()
	}
	a.logSaveError(err)
	a.noteCatalogSize()
}

func (a *Archive) logSaveError(err error) {
	if err != nil {
		a.deps.Log.Warn().Err(err).Str("file", a.file.name).Msg("failed to write the catalog of the archive; retrying")
	}
}

// forget removes objects from the catalog.
func (a *Archive) forget(objects []*object) {
	a.catalog.remove(objects)
	var entries []entry
	var names []objectName
	for _, o := range objects {
		a.listing.removed[o.name] = true
		entries, names = append(entries, entry{kind: entryRemoved, name: o.name}), append(names, o.name)
	}
	a.dropCovered(names)
	a.save(entries...)
}

// expect records that objects must exist, although their index has not been read.
func (a *Archive) expect(names []objectName) {
	var entries []entry
	c := &a.catalog
	c.update(func() {
		for _, name := range names {
			if c.objects[name] == nil && !c.expected[name] {
				c.expected[name] = true
				c.version++
				entries = append(entries, entry{kind: entryExpected, name: name})
			}
		}
	})
	a.save(entries...)
}

// markCovered stops expecting an object whose messages other objects have. Unlike a removed one, it can replace them later.
func (a *Archive) markCovered(name objectName) {
	if c := &a.catalog; c.expected[name] {
		c.update(func() {
			delete(c.expected, name)
			c.version++
		})
		a.save(entry{kind: entryCovered, name: name})
	}
}

// giveUp forgets objects, whether they are known or only expected.
func (a *Archive) giveUp(names nameSet) {
	var known []*object
	var entries []entry
	c := &a.catalog
	c.update(func() {
		for _, name := range names {
			if o := c.objects[name]; o != nil {
				known = append(known, o)
			} else if c.expected[name] {
				delete(c.expected, name)
				c.version++
				a.listing.removed[name] = true
				entries = append(entries, entry{kind: entryRemoved, name: name})
			}
		}
	})
	a.save(entries...)
	a.forget(known)
}

// compactCatalog drops the entries of removed objects, unless the manifest still lists them.
func (a *Archive) compactCatalog(left int) {
	listed := historyOf(a.owner.head.Load(), nil)
	a.logSaveError(a.file.compact(left, func(e entry) bool {
		o, _ := a.catalog.get(e.name)
		switch {
		case e.kind == entryExpected:
			return a.catalog.expected[e.name]
		case e.kind != entryRemoved:
			return o != nil
		case !listed.has(e.name):
			delete(a.listing.removed, e.name)
		}
		return a.listing.removed[e.name]
	}))
	a.noteCatalogSize()
}
