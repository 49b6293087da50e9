// SPDX-License-Identifier: Apache-2.0

// peer.go: translates the Broker's requests to a client, such as transaction checks, and the client's responses.

package clientnames

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/remoting"
)

// peer is a client of a declared namespace. The Broker keeps it with the client's group memberships.
type peer struct {
	remoting.Peer
	ns string
}

// connection has the methods by which the Broker tells a network connection from a client of the embedded Proxy.
type connection interface {
	Closed() <-chan struct{}
	RemoteAddrPort() netip.AddrPort
}

type connectedPeer struct {
	peer
	connection
}

func newPeer(client remoting.Peer, ns string) remoting.Peer {
	p := peer{client, strings.Clone(ns)} // the string would keep the request's header in memory
	if conn, ok := client.(connection); ok {
		return connectedPeer{p, conn}
	}
	return p
}

// Protocol serves remoting.ProtocolOf.
func (p peer) Protocol() string { return remoting.ProtocolOf(p.Peer) }

func (p peer) Oneway(req *protocol.Command) error {
	req, err := p.strip(req)
	if err != nil {
		return err
	}
	return p.Peer.Oneway(req)
}

func (p peer) Call(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	req, err := p.strip(req)
	if err != nil {
		return nil, err
	}
	resp, err := p.Peer.Call(ctx, req)
	if err == nil && callbacks[req.Code].reportsTopics {
		resp.Body = (&names{ns: p.ns}).qualifyJSON(resp.Body)
	}
	return resp, err
}

// strip returns a copy, because the Broker sends one request to all members of a group.
func (p peer) strip(stored *protocol.Command) (*protocol.Command, error) {
	n, req := toClient(p.ns), *stored
	req.Fields = slices.Clone(req.Fields)
	for i, f := range req.Fields {
		if rename := callbackFieldRules[f.Key]; rename != nil {
			req.Fields[i].Value = rename(n, f.Value)
		}
	}
	if body := callbacks[req.Code].body; body != nil {
		return &req, body(n, &req)
	}
	return &req, nil
}
