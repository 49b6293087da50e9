// SPDX-License-Identifier: Apache-2.0

//go:build !linux

// loopback_other.go: outside Linux, the first standalone keeps 127.0.0.1.

package main

import (
	"errors"
	"net"
)

func allowTakeover(net.Listener) {}

func takeOverLoopback(string) (net.Listener, error) { return nil, errors.ErrUnsupported }
