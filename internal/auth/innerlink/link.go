// SPDX-License-Identifier: Apache-2.0

// Package innerlink secures HA (replication) and Raft connections, which carry no signed requests, with TLS and a shared
// secret: both ends prove that they have the same internal credentials. Java's HA port has neither.
//
// link.go: the configuration keys, and outgoing connections.
package innerlink

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

// The values of innerLinkMode (case-insensitive). Servers interoperate if their modes are at most one step apart. TLS
// never falls back to plaintext: a Java master would read the handshake as offset reports of a caught-up slave.
const (
	Plain     = "plain"
	TLS       = "tls"
	Enforcing = "enforcing"
)

// InnerConfig holds the security settings of HA (replication) and Raft connections.
type InnerConfig struct {
	// How this server connects to its master's HA port and to other voters ([tls.md](tls.md#slaves-and-voters)).
	// `plain`: without TLS. `tls`: with TLS. Both modes accept either kind of connection. `enforcing`: TLS is required
	// in both directions, and peers must have the same `innerClientAuthenticationCredentials`.
	InnerLinkMode string `conf:"innerLinkMode,static"`
	// Addresses and networks, separated by `;`, of servers that support only `plain`, such as Java Brokers. They are
	// trusted in every mode.
	InnerLinkPlainAddresses string `conf:"innerLinkPlainAddresses,static"`
}

// DefaultInnerConfig returns the defaults, which interoperate with Java Brokers.
func DefaultInnerConfig() InnerConfig { return InnerConfig{InnerLinkMode: Plain} }

// ErrPeerAuthentication is wrapped by the error of a connection that fails the TLS or credentials check of innerLinkMode.
var ErrPeerAuthentication = errors.New("peer authentication failed (innerLinkMode)")

// Links dials and accepts the HA and Raft connections of one server.
type Links struct {
	enforcing bool
	plain     remoting.Networks
	account   remoting.Credentials
	alternate remoting.Credentials // second internal credentials, also accepted during a rotation
	server    *certs.Server
	client    *certs.Client // TLS settings for outgoing connections; nil for plaintext
	log       zerolog.Logger

	rejections *diagnostics.Recorder
}

// New validates cfg and returns Links that use the server's certificates and its internal credentials, if any.
func New(cfg InnerConfig, secure certs.TLSConfig, account remoting.Credentials, log zerolog.Logger) (*Links, error) {
	plain, err := remoting.ParseNetworks("innerLinkPlainAddresses", cfg.InnerLinkPlainAddresses)
	if err != nil {
		return nil, err
	}
	mode := strings.ToLower(cfg.InnerLinkMode)
	l := &Links{
		enforcing: mode == Enforcing, plain: plain, account: account, server: secure.TLSServer(log),
		// rate-limit the log: a rejected peer reconnects immediately
		log: log.Sample(&zerolog.BurstSampler{Burst: 5, Period: time.Minute}),
	}
	l.rejections = diagnostics.NewRecorder(clockwork.NewRealClock(), log)
	if l.server == nil { // tls.server.mode=disabled applies to clients only
		l.server = secure.ServerOf(nil, log)
	}
	switch {
	case mode == Plain || mode == "":
		return l, nil
	case mode != TLS && !l.enforcing:
		return nil, fmt.Errorf("innerLinkMode=%s: must be plain, tls or enforcing", cfg.InnerLinkMode)
	case l.enforcing && account.SecretKey == "":
		return nil, errors.New("innerLinkMode=enforcing needs innerClientAuthenticationCredentials, which the servers use to authenticate each other")
	}
	secure.UseTLS = true
	l.client = secure.TLSClient(log)
	_, err = l.client.Config()
	return l, err
}

// AcceptAlternate makes the server also accept peers that have these credentials, which may be empty. It is used while
// the internal credentials are rotated. Call it before the first connection.
func (l *Links) AcceptAlternate(account remoting.Credentials) { l.alternate = account }

// RecordRejections records rejected connections in r, and not only in the log. Call it before the first connection.
func (l *Links) RecordRejections(r *diagnostics.Recorder) { l.rejections = r.WithLog(l.log) }

// Enforcing reports whether unauthenticated peers are rejected.
func (l *Links) Enforcing() bool { return l.enforcing }

func (l *Links) isPlain(nc net.Conn) bool {
	return l.plain.Has(remoting.AddrPort(nc.RemoteAddr().String()).Addr())
}

// Dial is a function that opens a connection, like net.Dialer.DialContext.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dial wraps dial with TLS and peer authentication, if the mode requires them.
func (l *Links) Dial(dial Dial) Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := dial(ctx, network, addr)
		if err != nil || l.client == nil || l.isPlain(nc) {
			return nc, err
		}
		stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
		socket := newBufferedConn(nc)
		secure, err := l.client.Over(socket)
		if err == nil {
			err = l.authenticateOutgoing(secure)
		}
		if !stop() {
			err = ctx.Err()
		}
		if err != nil {
			_ = nc.Close() // the handshake error is the one to report
			return nil, fmt.Errorf("%w: %w", ErrPeerAuthentication, err)
		}
		return dialledConn{secure, socket}, nil
	}
}
