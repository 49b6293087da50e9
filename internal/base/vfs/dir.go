// SPDX-License-Identifier: Apache-2.0

// dir.go: the interface for scanning many small files quickly. A directory stays open while names in it are resolved,
// and only the size and the start of each file are read.

package vfs

// Entry is a directory entry. A symbolic link is neither a directory nor a regular file.
type Entry struct {
	Name    string
	Dir     bool
	Regular bool
}

// Dir is an open directory.
type Dir interface {
	// Entries returns the entries, sorted by name. It may be called only once.
	Entries() ([]Entry, error)
	// OpenDir opens a subdirectory.
	OpenDir(name string) (Dir, error)
	// Head reads the start of a file in the directory into p.
	Head(name string, p []byte) (Head, error)
	// Sync fsyncs the directory, which makes creations, removals and renames in it durable. It returns
	// errors.ErrUnsupported if the file system cannot do that.
	Sync() error
	Close() error
}

// Head describes a read of the first bytes of a file (Dir.Head).
type Head struct {
	N    int   // number of bytes read
	Size int64 // size of the file
	// Rest is false if only zeros follow the bytes read. If it is true, data may follow.
	Rest bool
}
