// SPDX-License-Identifier: Apache-2.0

//go:build unix

// flock_unix.go: directory locks with flock(2). A POSIX record lock would need a descriptor that is open for writing.

package dirlock

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// tryLock returns false only for a conflicting lock. Other errors mean that the file system has no such locks.
func tryLock(f *os.File, exclusive bool) bool {
	how := unix.LOCK_SH
	if exclusive {
		how = unix.LOCK_EX
	}
	return !errors.Is(unix.Flock(int(f.Fd()), how|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// unlock does not rely on Close, because a child process shares the descriptor between fork and exec.
func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }
