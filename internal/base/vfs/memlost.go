// SPDX-License-Identifier: Apache-2.0

// memlost.go: models pages that a failed Sync did not write. As in Linux they are marked clean, so they may be evicted
// at any time.

package vfs

import (
	"bytes"
	"syscall"
)

func (n *memNode) drop(page int64) {
	at := page * memPage
	onDisk := make([]byte, min(memPage, n.data.length-at))
	copy(onDisk, n.lost[page])
	delete(n.lost, page)
	delete(n.undo, page)
	if n.pinned[page] {
		if n.evicted == nil {
			n.evicted = map[int64][]byte{}
		}
		n.evicted[page] = onDisk
		return
	}
	n.data.write(onDisk, at)
}

// contents returns a copy of the file's data as a read sees it. Pages pinned by Mapping.Hold may show other data.
func (n *memNode) contents() *memData {
	data := n.data.clone()
	for page, onDisk := range n.evicted {
		data.write(onDisk, page*memPage)
	}
	return data
}

// writeEvicted applies a write to pages that were evicted from the simulated page cache while a mapping pinned them.
func (n *memNode) writeEvicted(off int64, p []byte) {
	all := n.contents().flatten()
	copy(all[off:], p)
	for page := range n.evicted {
		at := page * memPage
		onDisk := all[at:min(at+memPage, int64(len(all)))]
		if n.evicted[page] = onDisk; bytes.Equal(onDisk, n.data.flat[at:at+int64(len(onDisk))]) {
			delete(n.evicted, page)
		}
	}
}

// Renew evicts and rewrites the pages that an earlier Sync failed to write. As on ext4, a plain write does not make
// such pages durable unless their blocks are freed first.
func (f *memFile) Renew(off, n int64, spare string) error {
	if err := f.m.inject(Op{Kind: "renew", Name: f.name, Off: off, N: n}); err != nil {
		return err
	}
	if !f.writable {
		return f.fail("renew", syscall.EBADF)
	}
	f.m.mu.Lock()
	var pages []int64
	for _, page := range sortedKeys(f.n.lost) {
		if at := page * memPage; at+memPage > off && at < min(off+n, f.n.size) {
			pages = append(pages, page)
		}
	}
	if len(pages) == 0 {
		f.m.mu.Unlock()
		return nil
	}
	all := f.n.contents().flatten()[:f.n.size]
	f.m.mu.Unlock()
	from, to := pages[0]*memPage, min((pages[len(pages)-1]+1)*memPage, int64(len(all)))
	return withSpare(f.m, spare, f.name, from, all[from:to], func() error {
		f.m.mu.Lock()
		for _, page := range pages {
			f.n.drop(page)
		}
		f.m.mu.Unlock()
		_, err := f.WriteAt(all[from:to], from)
		return err
	})
}
