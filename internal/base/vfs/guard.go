// SPDX-License-Identifier: Apache-2.0

// guard.go: converts memory faults on mapped files into errors. If a mapped page cannot be read, because of a bad
// sector, a removed disk or a truncated file, the process gets SIGBUS instead of an error.

package vfs

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"unsafe"
)

// ErrFault means that mapped bytes could not be read or written. It is usually wrapped by a Fault, which names the
// page.
var ErrFault = errors.New("I/O error on a memory-mapped page")

// Fault is the error for a page of a mapped file that could not be read or written.
type Fault struct {
	File       string
	Offset, To int64 // start and end of the page in the file
}

func (f *Fault) Error() string {
	return fmt.Sprintf("%s: byte %d: I/O error on this memory-mapped page", f.File, f.Offset)
}

// Unwrap returns ErrFault.
func (f *Fault) Unwrap() error { return ErrFault }

// Guard runs fn, which accesses memory-mapped bytes. A memory fault (SIGBUS) aborts fn and is returned as an error, so
// fn must release its resources with defer. Guard costs a few nanoseconds and covers only the calling goroutine.
func Guard(fn func() error) (err error) {
	was := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(was)
		if r := recover(); r != nil {
			fault, ok := r.(interface {
				runtime.Error
				Addr() uintptr
			})
			if !ok {
				panic(r)
			}
			if err = mappings.fault(fault.Addr()); err == nil {
				err = fmt.Errorf("%w (%w)", ErrFault, fault)
			}
		}
	}()
	return fn()
}

// Guarded reports whether the caller is running inside Guard.
func Guarded() bool {
	on := debug.SetPanicOnFault(true)
	debug.SetPanicOnFault(on)
	return on
}

// Touch reads one byte of each page of b. Call it inside Guard to verify that mapped bytes are readable before passing
// them on.
//
//go:noinline
func Touch(b []byte) (sum byte) {
	for at := 0; at < len(b); at += pageBytes {
		sum ^= b[at]
	}
	if len(b) > 0 {
		sum ^= b[len(b)-1]
	}
	return sum
}

var pageBytes = os.Getpagesize()

// mappings records the file of each mapping, so that a Fault can name it.
var mappings = mappingTable{files: map[*byte]mappedFile{}}

type mappingTable struct {
	mu    sync.Mutex
	files map[*byte]mappedFile // mapped files, keyed by the mapping's start address
}

type mappedFile struct {
	name string
	size int
}

func (t *mappingTable) add(b []byte, name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files[unsafe.SliceData(b)] = mappedFile{name, len(b)}
}

func (t *mappingTable) remove(b []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.files, unsafe.SliceData(b))
}

// fault returns the Fault for an address, or nil if no file is mapped there.
func (t *mappingTable) fault(addr uintptr) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for first, file := range t.files {
		if at := addr - uintptr(unsafe.Pointer(first)); at < uintptr(file.size) {
			page := int64(at) / int64(pageBytes) * int64(pageBytes)
			return &Fault{File: file.name, Offset: page, To: page + int64(pageBytes)}
		}
	}
	return nil
}
