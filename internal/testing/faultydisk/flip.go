// SPDX-License-Identifier: Apache-2.0

// flip.go: silent damage, which no read reports as an error.

package faultydisk

import (
	"bytes"
	"fmt"
	"path"

	"rocketd/internal/base/vfs"
)

// FlipBit changes one bit in the last byte of the first occurrence of text in the files of dir. A final 1 becomes a 9.
func FlipBit(fsys vfs.FS, dir, text string) error {
	files, err := fsys.List(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		name := path.Join(dir, file.Name)
		data, err := vfs.ReadFile(fsys, name)
		if err != nil {
			return err
		}
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			at += len(text) - 1
			return fsys.WriteFileAt(name, []byte{data[at] ^ 8}, int64(at))
		}
	}
	return fmt.Errorf("no file in %s contains %q", dir, text)
}
