// SPDX-License-Identifier: Apache-2.0

//go:build unix

// owner_unix.go: checks that an offline command runs as the Broker's user.

package main

import (
	"fmt"
	"os"
	"syscall"
)

// requireOwner fails if a file belongs to another user, who could not use the files that this process creates.
func requireOwner(name string) error {
	var stat syscall.Stat_t
	if syscall.Stat(name, &stat) == nil && int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d: run the command as that user", name, stat.Uid)
	}
	return nil
}
