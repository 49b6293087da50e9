// SPDX-License-Identifier: Apache-2.0

//go:build !linux

// socket_other.go: portable fallbacks for socket_linux.go.

package transport

import "net"

func peek(nc net.Conn) (net.Conn, []byte, error) { return peekByReading(nc) }

// receivedBytes is not available, so incomplete requests are limited only by time.
func receivedBytes(pollable) int64 { return 0 }
