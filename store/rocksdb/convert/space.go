// SPDX-License-Identifier: Apache-2.0

// space.go: checks before the commit that there is disk space for everything that is written after it.

package convert

import (
	"errors"
	"fmt"
	"path"
	"syscall"
)

// reserve counts disk space that the store takes after the conversion.
func (c *conversion) reserve(bytes int64) {
	c.Bytes += bytes
	c.laterBytes += bytes
}

func (c *conversion) checkSpace() error {
	for _, name := range c.retired {
		if c.onOtherDevice(name) { // it is copied to the archive
			c.reserve(c.sizeOf(name))
		}
	}
	unwritten := c.laterBytes
	if c.DryRunBytes > 0 {
		unwritten = c.Bytes
	}
	err := c.requireSpace("", unwritten)
	if c.onOtherDevice(queueDir) {
		err = errors.Join(err, c.requireSpace(queueDir, c.Bytes-c.laterBytes))
	}
	return err
}

func (c *conversion) requireSpace(dir string, bytes int64) error {
	if u, err := c.FS.Usage(c.path(dir)); err == nil && u.Total > 0 && u.Free < bytes {
		return fmt.Errorf("%s needs %d MiB more: %w", c.path(dir), (bytes-u.Free)>>20+1, syscall.ENOSPC)
	}
	return nil
}

func (c *conversion) onOtherDevice(name string) bool {
	root, rootErr := c.FS.Stat(c.path(""))
	info, err := c.FS.Stat(c.path(name))
	c.check(rootErr)
	c.check(err)
	return err == nil && info.ID.Device != root.ID.Device
}

// sizeOf returns the size of a file or of a directory's files, including their holes.
func (c *conversion) sizeOf(name string) (bytes int64) {
	info, err := c.FS.Stat(c.path(name))
	if c.check(err); !info.Dir || info.Name == "lost+found" {
		return inBlocks(info.Size)
	}
	infos, err := c.FS.List(c.path(name))
	c.check(err)
	for _, info := range infos {
		bytes += c.sizeOf(path.Join(name, info.Name))
	}
	return bytes
}
