// SPDX-License-Identifier: Apache-2.0

// connections.go: classifies rejected connections by their first bytes and by their TLS errors.

package diagnostics

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"

	"rocketd/protocol"
)

// SniffBytes is the number of bytes that Sniff needs.
const SniffBytes = 8

// Connection describes a rejected connection to the address local. reason must not quote the client; detail may.
func Connection(local net.Addr, client, cause, reason string, detail error) Event {
	e := Event{Kind: RejectedConnection, Cause: cause, Client: client, Reason: reason, Detail: detail}
	if local != nil {
		_, e.Subject, _ = net.SplitHostPort(local.String())
	}
	return e
}

// IsProbe reports whether a client has only connected and then closed or stayed silent, as a TCP health check does.
func IsProbe(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) || os.IsTimeout(err)
}

// Sniff names the plaintext protocol of a connection's first bytes, or returns CauseMalformed.
func Sniff(first []byte) (cause, reason string) {
	const minHeader, maxFrame = 12, 1 << 30
	method, _, isText := strings.Cut(string(first[:min(len(first), SniffBytes)]), " ")
	switch {
	case isText && method == "PRI":
		return CauseGRPC, "a gRPC (HTTP/2) client, but this port does not serve gRPC: use the Proxy's grpcServerPort, usually 8081"
	case isText && method == "PROXY", bytes.HasPrefix(first, []byte("\r\n\r\n\x00")):
		return CauseProxyProtocol, "a PROXY protocol header from an address that is not in proxyProtocolTrustedAddresses"
	case isText && strings.Contains(" GET HEAD POST PUT DELETE OPTIONS ", " "+method+" "):
		return CauseHTTP, "an HTTP request, but this port does not serve HTTP"
	case len(first) >= SniffBytes && first[4] <= byte(protocol.SerializeBinary):
		if size, header := binary.BigEndian.Uint32(first), binary.BigEndian.Uint32(first[4:])<<8>>8; header >= minHeader && header+4 <= size && size <= maxFrame {
			return CauseRemoting, "a client of the remoting protocol, but this port does not serve that protocol"
		}
	}
	return CauseMalformed, "an invalid frame or an unknown protocol"
}

// OffersOnlyHTTP2 reports whether a TLS ClientHello is that of a gRPC client, whose ALPN list has h2 but not http/1.1.
func OffersOnlyHTTP2(hello []byte) bool {
	return bytes.Contains(hello, []byte("\x02h2")) && !bytes.Contains(hello, []byte("\x08http/1.1"))
}

// TLSFailure classifies the error of a TLS handshake. The reason omits the error's text, which can quote the client.
func TLSFailure(err error) (cause, reason string) {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch text := err.Error(); {
	case isInvalid && invalid.Reason == x509.Expired:
		return CauseCertificate, "the client's certificate has expired or is not valid yet"
	case isInvalid && invalid.Reason == x509.IncompatibleUsage:
		return CauseCertificate, "the client's certificate lacks the extended key usage clientAuth"
	case unverified:
		return CauseCertificate, "the client's certificate is not signed by a CA in tls.server.trustCertPath"
	case strings.Contains(text, "didn't provide a certificate"):
		return CauseCertificate, "the client has no certificate, but tls.server.need.client.auth=require"
	case strings.HasPrefix(text, "remote error") && strings.Contains(text, "certificate"):
		return CauseCertificate, "the client does not trust the server's certificate, tls.server.certPath"
	}
	return CauseTLSHandshake, "the TLS handshake failed"
}

// PeerConn is an accepted HA or Raft connection. Package innerlink implements it.
type PeerConn interface {
	// RejectPeer records why the connection is closed. It reports whether the first bytes can be those of a slave or
	// voter. reason must not quote the peer.
	RejectPeer(reason string, logged bool) bool
}

// RejectPeer records the rejection of a slave or voter, and reports whether the peer can be one. logged means that the
// caller then logs it.
func RejectPeer(conn net.Conn, reason string, logged bool) bool {
	peer, ok := conn.(PeerConn)
	return !ok || peer.RejectPeer(reason, logged)
}
