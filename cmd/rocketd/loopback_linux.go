// SPDX-License-Identifier: Apache-2.0

// loopback_linux.go: a NameServer with bindAddress=127.0.0.1 takes that address over from one that only listens there in
// addition to its own, so that the two can start in any order. Linux allows this only within one user.

package main

import (
	"context"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// allowTakeover sets SO_REUSEPORT. If that fails, the other standalone reports that its address is in use.
func allowTakeover(l net.Listener) {
	if raw, err := l.(*net.TCPListener).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = reusePort(fd) })
	}
}

func reusePort(fd uintptr) error {
	return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
}

// takeOverLoopback listens on an address whose listener has allowed it. The new socket gets all new connections, because
// the kernel prefers one that is bound to a device.
func takeOverLoopback(addr string) (net.Listener, error) {
	lock, err := net.ListenPacket("unixgram", "@rocketd-"+addr) // SO_REUSEPORT would admit a third server too
	if err != nil {
		return nil, err
	}
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var optionErr error
		err := raw.Control(func(fd uintptr) { optionErr = errors.Join(reusePort(fd), unix.BindToDevice(int(fd), "lo")) })
		return errors.Join(err, optionErr)
	}}
	l, err := config.Listen(context.Background(), "tcp", addr)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lockedListener{l, lock}, nil
}

type lockedListener struct {
	net.Listener
	lock net.PacketConn
}

func (l lockedListener) Close() error { return errors.Join(l.Listener.Close(), l.lock.Close()) }
