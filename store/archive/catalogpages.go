// SPDX-License-Identifier: Apache-2.0

// catalogpages.go: encodes spans in about 12 bytes each, and keeps those of a large archive in the temporary file
// archive.pages. 100,000 objects of 128 queues would otherwise take 512 MB (BenchmarkLargeCatalog).

package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"rocketd/internal/base/vfs"
)

const (
	// pageMemoryBytes is how many bytes of pages stay in memory. More do while the file cannot be written.
	pageMemoryBytes = 8 << 20
	// pageSlotBytes is the unit of space in the file.
	pageSlotBytes = 256
	cachedPages   = 1021 // a prime, because the queues create their pages in turn
)

// page is a run of a queue's spans. Only start changes.
type page struct {
	start, count int // start is the position of first in its queue
	first, last  span

	data   []byte // nil if it is in the file
	at     int64
	size   int
	crc    uint32
	number uint32
}

func (p *page) slots() int { return (p.size + pageSlotBytes - 1) / pageSlotBytes }

type decodedPage struct {
	page  *page
	spans []span
}

// pageStore is guarded by catalog.mu. Its reads need only the read lock.
type pageStore struct {
	objects []*object // by object.number
	unused  []uint32  // the numbers of removed objects

	fs          vfs.FS // nil keeps all pages in memory
	name        string
	file        vfs.File
	fileBytes   int64
	free        map[int][]int64 // positions in the file, by their number of slots
	memoryBytes int
	written     uint32
	buf         []byte

	cache   []atomic.Pointer[decodedPage]
	failure atomic.Pointer[error]
}

func (ps *pageStore) register(o *object) {
	if n := len(ps.unused); n > 0 {
		o.number, ps.unused = ps.unused[n-1], ps.unused[:n-1]
		ps.objects[o.number] = o
		return
	}
	o.number, ps.objects = uint32(len(ps.objects)), append(ps.objects, o)
}

// unregister frees the number of an object that no page has any more.
func (ps *pageStore) unregister(o *object) {
	ps.objects[o.number], ps.unused = nil, append(ps.unused, o.number)
}

func (ps *pageStore) write(spans []span) *page {
	if ps.cache == nil {
		ps.cache, ps.free = make([]atomic.Pointer[decodedPage], cachedPages), map[int][]int64{}
	}
	data := ps.buf[:0]
	for i := 1; i < len(spans); i++ {
		s, previous, o := &spans[i], &spans[i-1], spans[i].object
		for _, v := range [...]int64{
			int64(o.number) - int64(previous.object.number), s.first - previous.end(), s.firstMs - o.firstMs, o.name.lastMs - s.lastMs,
			int64(s.count), int64(s.pos),
		} {
			data = binary.AppendVarint(data, v)
		}
	}
	ps.buf = data
	ps.written++
	p := &page{count: len(spans), first: spans[0], last: spans[len(spans)-1], size: len(data), crc: checksum(data), number: ps.written}
	if p.size == 0 || ps.memoryBytes+p.size <= pageMemoryBytes || ps.fs == nil || ps.spill(p, data) != nil {
		p.data = append([]byte{}, data...)
		ps.memoryBytes += p.size
	}
	return p
}

func (ps *pageStore) spill(p *page, data []byte) error {
	if ps.file == nil {
		file, err := ps.fs.Open(ps.name, vfs.Truncate)
		if err != nil {
			return err
		}
		ps.file = file
	}
	free := ps.free[p.slots()]
	p.at = ps.fileBytes
	if len(free) > 0 {
		p.at, free = free[len(free)-1], free[:len(free)-1]
	}
	if _, err := ps.file.WriteAt(data, p.at); err != nil {
		return err
	}
	ps.free[p.slots()], ps.fileBytes = free, max(ps.fileBytes, p.at+int64(p.slots()*pageSlotBytes))
	return nil
}

func (ps *pageStore) release(p *page) {
	if p.data != nil {
		ps.memoryBytes -= p.size
	} else {
		ps.free[p.slots()] = append(ps.free[p.slots()], p.at)
	}
}

// read decodes a page into buf. If the file fails, it returns copies of the first span, and err reports that from then on.
func (ps *pageStore) read(p *page, buf []span) []span {
	data := p.data
	if data == nil {
		data = make([]byte, p.size)
		if _, err := ps.file.ReadAt(data, p.at); err != nil || checksum(data) != p.crc {
			err = errors.Join(fmt.Errorf("%s is unreadable at byte %d; restart the Broker to rebuild it", ps.name, p.at), err)
			ps.failure.Store(&err)
		}
	}
	if ps.err() != nil {
		return slices.Repeat([]span{p.first}, p.count)
	}
	spans := append(slices.Grow(buf[:0], p.count), p.first)
	for len(data) > 0 {
		var v [6]int64
		for i := range v {
			value, n := binary.Varint(data)
			v[i], data = value, data[n:]
		}
		previous := &spans[len(spans)-1]
		o := ps.objects[int64(previous.object.number)+v[0]]
		spans = append(spans, span{
			object: o, first: previous.end() + v[1], firstMs: o.firstMs + v[2], lastMs: o.name.lastMs - v[3], count: uint32(v[4]), pos: uint32(v[5]),
		})
	}
	return spans
}

// cached returns a page's spans, which must not be modified.
func (ps *pageStore) cached(p *page) []span {
	slot := &ps.cache[p.number%cachedPages]
	decoded := slot.Load()
	if decoded == nil || decoded.page != p {
		decoded = &decodedPage{p, ps.read(p, nil)}
		slot.Store(decoded)
	}
	return decoded.spans
}

// err must be checked after spans were read, and before a message is served or deleted on their basis. It needs no lock.
func (ps *pageStore) err() error {
	if err := ps.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// close removes the file. After a failure, the next start does.
func (ps *pageStore) close() {
	if ps.file != nil {
		_, _ = ps.file.Close(), ps.fs.Remove(ps.name)
	}
}
