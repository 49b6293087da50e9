// SPDX-License-Identifier: Apache-2.0

// spool.go: where an object is built before its upload. That is a file, or memory if the disk is full, because only the upload
// lets retention free space.

package archive

import (
	"bytes"
	"io"
	"path"

	"rocketd/internal/base/vfs"
)

const (
	// maxObjectBytes limits the temporary file, which may share a nearly full disk with the commit log.
	maxObjectBytes = 256 << 20
	// maxMemoryObjectBytes fits into a Broker with a memory limit of 256 MiB.
	maxMemoryObjectBytes = 8 << 20
)

// spool takes the bytes of one object.
type spool struct {
	io.Writer
	maxBytes int64
	content  func() io.ReaderAt
	discard  func()
}

func newMemorySpool() *spool {
	buf := new(bytes.Buffer)
	return &spool{Writer: buf, maxBytes: maxMemoryObjectBytes, content: func() io.ReaderAt { return bytes.NewReader(buf.Bytes()) }, discard: func() {}}
}

func newFileSpool(fsys vfs.FS, name string) (*spool, error) {
	if err := vfs.MkdirAllSync(fsys, path.Dir(name)); err != nil {
		return nil, err
	}
	f, err := fsys.Open(name, vfs.Truncate)
	if err != nil {
		return nil, err
	}
	return &spool{
		Writer: io.NewOffsetWriter(f, 0), maxBytes: maxObjectBytes,
		content: func() io.ReaderAt { return spooled{f, name} },
		discard: func() { _, _ = f.Close(), fsys.Remove(name) }, // Put may have closed and renamed it
	}, nil
}

// hasRoomForSpool reports whether a file in the store would leave space for the next commit log file.
func (a *Archive) hasRoomForSpool() bool {
	usage, err := a.fs.Usage(a.cfg.Root)
	fileBytes := a.log.Bounds().FileBytes
	return err != nil || usage.Free >= fileBytes+min(fileBytes, maxObjectBytes)
}
