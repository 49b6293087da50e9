// SPDX-License-Identifier: Apache-2.0

// clients.go: lists a running server's clients from the kernel's socket tables, without connecting to it.

package migrate

import (
	"errors"
	"io/fs"
	"net/netip"
	"slices"

	"github.com/prometheus/procfs"

	"rocketd/remoting"
)

const tcpEstablished = 1

// Client is one connection to a local port.
type Client struct {
	Addr  netip.AddrPort
	Port  int32
	local netip.Addr
}

// IsPublic reports whether the client is another host with a public address.
func (c Client) IsPublic() bool { return remoting.IsPublic(c.Addr.Addr()) && c.Addr.Addr() != c.local }

// ConnectedClients returns the connections to the ports that are keys of the map, sorted by address. It needs Linux, and
// sees only its own network namespace.
func ConnectedClients(ports map[int32]bool) (clients []Client, err error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	v4, err := proc.NetTCP() //nolint:staticcheck // netlink is faster, but this runs once
	if err != nil {
		return nil, err
	}
	v6, err := proc.NetTCP6()                          //nolint:staticcheck // likewise
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // IPv6 may be disabled
		return nil, err
	}
	for _, socket := range slices.Concat(v4, v6) {
		if _, listed := ports[int32(socket.LocalPort)]; listed && socket.St == tcpEstablished {
			remote, _ := netip.AddrFromSlice(socket.RemAddr)
			local, _ := netip.AddrFromSlice(socket.LocalAddr)
			clients = append(clients, Client{netip.AddrPortFrom(remote.Unmap(), uint16(socket.RemPort)), int32(socket.LocalPort), local.Unmap()})
		}
	}
	slices.SortFunc(clients, func(a, b Client) int { return a.Addr.Compare(b.Addr) })
	return clients, nil
}
