// SPDX-License-Identifier: Apache-2.0

// self.go: the sender of a Broker's in-process requests to itself.

package auth

import (
	"context"

	"rocketd/protocol"
	"rocketd/remoting"
)

// self is a Peer without a connection, so no client can be taken for it.
type self uint64

// NewSelfPeer returns a Peer whose requests count as those of a Super user, even if the Broker has no internal credentials.
func NewSelfPeer() remoting.Peer { return self(remoting.NewPeerID()) }

// IsSelfPeer reports whether p comes from NewSelf.
func IsSelfPeer(p remoting.Peer) bool {
	_, ok := p.(self)
	return ok
}

func (s self) ID() uint64                   { return uint64(s) }
func (self) RemoteAddr() string             { return "127.0.0.1:0" }
func (self) LocalAddr() string              { return "" }
func (self) Close() error                   { return nil }
func (self) Oneway(*protocol.Command) error { return remoting.ErrClosed }
func (self) Call(context.Context, *protocol.Command) (*protocol.Command, error) {
	return nil, remoting.ErrClosed
}
