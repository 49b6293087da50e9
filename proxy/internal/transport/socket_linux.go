// SPDX-License-Identifier: Apache-2.0

// socket_linux.go: peeks at the first bytes of a connection and reads its TCP statistics.

package transport

import (
	"errors"
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// peek returns the first bytes that a client sends without consuming them. gRPC then gets the unwrapped socket, for which
// it holds a read buffer only while there is data.
func peek(nc net.Conn) (net.Conn, []byte, error) {
	socket, ok := nc.(syscall.Conn)
	if !ok {
		return peekByReading(nc)
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, nil, err
	}
	first := make([]byte, len(prefaceStart))
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		for {
			n, _, err := syscall.Recvfrom(int(fd), first, syscall.MSG_PEEK)
			switch {
			case errors.Is(err, syscall.EINTR):
				continue
			case errors.Is(err, syscall.EAGAIN):
				return false
			case err == nil && n == 0:
				err = io.EOF
			case err == nil:
				first = first[:n]
			}
			failed = err
			return true
		}
	})
	if err == nil {
		err = failed
	}
	return nc, first, err
}

// receivedBytes returns the number of bytes that a socket has received, or 0 if that is unknown.
func receivedBytes(socket pollable) (bytes int64) {
	_ = socket.Control(func(fd uintptr) { // the socket may be closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			bytes = int64(info.Bytes_received)
		}
	})
	return bytes
}
