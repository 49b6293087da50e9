// SPDX-License-Identifier: Apache-2.0

// fenced.go: fences off changes to files whose paths may suddenly refer to another owner's files, for example after a
// volume is mounted over their directory.

package vfs

// Fenced returns a file system that calls the ownership check own before it changes a file by path. If the check
// returns an error, the change fails with that error.
func Fenced(fsys FS, own func() error) FS { return fenced{fsys, own} }

type fenced struct {
	FS
	checkOwner func() error
}

func (f fenced) Open(name string, flag Flag) (File, error) {
	if flag != ReadOnly {
		if err := f.checkOwner(); err != nil {
			return nil, err
		}
	}
	return f.FS.Open(name, flag)
}

func (f fenced) WriteFileAt(name string, p []byte, off int64) error {
	if err := f.checkOwner(); err != nil {
		return err
	}
	return f.FS.WriteFileAt(name, p, off)
}

func (f fenced) Remove(name string) error {
	if err := f.checkOwner(); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

func (f fenced) Rename(from, to string) error {
	if err := f.checkOwner(); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}
