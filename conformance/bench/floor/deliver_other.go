// SPDX-License-Identifier: Apache-2.0

// deliver_other.go: rejects -deliver on systems without epoll.

//go:build !linux

package main

import (
	"log"
	"net"
	"os"
)

func deliver(net.Listener, *os.File, bool) { log.Fatal("-deliver needs Linux") }
