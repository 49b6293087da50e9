// SPDX-License-Identifier: Apache-2.0

//go:build unix

// umask_unix.go: the modes of new files.

package main

import "syscall"

// denyOthers adds all permissions of other users to the umask, so that 0755 becomes 0750, and 0644 becomes 0640.
func denyOthers() { syscall.Umask(syscall.Umask(0o077) | 0o007) }
