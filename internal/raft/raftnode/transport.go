// SPDX-License-Identifier: Apache-2.0

// transport.go: the connections between voters. Each starts with a handshake line that lists the voters, so that a
// voter with a different list, or any other client of the port, is rejected. After an online change of the members the
// line has the digest of the last such list instead, which a voter that has missed the change recognizes too.

package raftnode

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
)

const (
	// handshakeTimeout is how long an incoming connection may take to send its handshake.
	handshakeTimeout = 5 * time.Second
	// maxHandshakeBytes exceeds the handshake of the largest group.
	maxHandshakeBytes = 32 << 10
	// statusQuery follows the protocol's name in the line that requests a voter's status (status.go).
	statusQuery = " status\n"
)

// streamLayer implements raft.StreamLayer.
type streamLayer struct {
	net.Listener
	n   *Node
	ctx context.Context // outgoing connections are closed when this context ends
}

// handshakeOf returns the handshake line, which is the same for voters with the same list.
func handshakeOf(protocol string, voters []Voter) string {
	var text strings.Builder
	text.WriteString(protocol)
	for _, v := range voters {
		fmt.Fprintf(&text, " %d@%s", v.ID, v.Addr)
	}
	text.WriteByte('\n')
	return text.String()
}

func digest(handshake string) string {
	sum := sha256.Sum256([]byte(handshake))
	return fmt.Sprintf("%x", sum[:16])
}

func (n *Node) groupHandshake(m *membership) string { return n.Protocol + " group " + m.Group + "\n" }

func (n *Node) handshake() string {
	if m := n.current(); m.changed() {
		return n.groupHandshake(m)
	}
	return handshakeOf(n.Protocol, n.Voters)
}

func (w *streamLayer) Addr() net.Addr { return voterAddr(w.n.own().Addr) }

type voterAddr string

func (voterAddr) Network() string  { return "tcp" }
func (a voterAddr) String() string { return string(a) }

func (w *streamLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if err := w.ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := clockwork.WithTimeout(w.ctx, w.n.Clock, timeout)
	defer cancel()
	dialled, err := w.n.Dial(ctx, "tcp", string(addr))
	if err != nil {
		return nil, err
	}
	conn := outgoingConn{dialled, context.AfterFunc(w.ctx, func() { _ = dialled.Close() })}
	if _, err := io.WriteString(conn, w.n.handshake()); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// outgoingConn is a connection that this voter has opened.
type outgoingConn struct {
	net.Conn
	stop func() bool // unregisters the callback that closes the connection when Raft stops
}

func (c outgoingConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

func (w *streamLayer) Accept() (net.Conn, error) {
	conn, err := w.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &incomingConn{Conn: conn, n: w.n}, nil
}

// incomingConn is an accepted connection. Its first Read verifies the handshake.
type incomingConn struct {
	net.Conn
	n        *Node
	verified *bufio.Reader // the rest of the stream; nil until the handshake is verified
}

var errUnknownVoter = errors.New("the peer is not a voter with the same list of voters")

func (g *incomingConn) Read(b []byte) (int, error) {
	if g.verified == nil {
		if err := g.readHandshake(); err != nil {
			if errors.Is(err, errUnknownVoter) {
				diagnostics.RejectPeer(g.Conn, err.Error(), false)
			}
			return 0, err
		}
	}
	return g.verified.Read(b)
}

// readHandshake verifies the handshake. It responds to a status query, and then returns io.EOF.
func (g *incomingConn) readHandshake() error {
	n, stream := g.n, bufio.NewReader(g.Conn)
	if err := g.SetDeadline(n.Clock.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	var line []byte
	for len(line) == 0 || line[len(line)-1] != '\n' {
		next, err := stream.ReadByte()
		if err != nil {
			return err
		}
		if at := len(line); at == maxHandshakeBytes || at < len(n.Protocol) && next != n.Protocol[at] {
			return errUnknownVoter
		}
		line = append(line, next)
	}
	switch m, text := n.current(), string(line); {
	case text == n.Protocol+statusQuery:
		response, _ := fastjson.Marshal(n.ownStatus()) // cannot fail for this type
		_, _ = g.Write(response)                       // the other voter reports the failure
		return io.EOF
	case text != n.groupHandshake(m) && digest(text) != m.Group:
		return errUnknownVoter
	}
	g.verified = stream
	return g.SetDeadline(time.Time{})
}
