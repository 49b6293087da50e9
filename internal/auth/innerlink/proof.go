// SPDX-License-Identifier: Apache-2.0

// proof.go: mutual authentication with the internal credentials. After the TLS handshake each end sends 32 bytes: an
// HMAC, keyed with the password, of keying material exported from the TLS session (RFC 5705). A proof is therefore
// useless on another connection, which prevents a man in the middle even if certificates are not verified. The dialing
// end sends first. The response to a wrong proof is all zeros, so an attacker gets no material for guessing the
// password offline.

package innerlink

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"

	"rocketd/remoting"
)

const proofLabel = "EXPORTER-rocketd-link-1"

var errCredentials = errors.New("the peer has different innerClientAuthenticationCredentials")

// proofs returns the HMACs with which the dialing and the accepting end prove that they have the credentials.
func proofs(secure *tls.Conn, account remoting.Credentials) (caller, callee []byte, err error) {
	if err := secure.Handshake(); err != nil {
		return nil, nil, fmt.Errorf("TLS handshake failed (add Java Brokers to innerLinkPlainAddresses): %w", err)
	}
	state := secure.ConnectionState()
	material, err := state.ExportKeyingMaterial(proofLabel, nil, 2*sha256.Size)
	if err != nil {
		return nil, nil, err
	}
	sign := func(half []byte) []byte {
		mac := hmac.New(sha256.New, []byte(account.SecretKey))
		mac.Write(half)
		mac.Write([]byte(account.AccessKey))
		return mac.Sum(nil)
	}
	return sign(material[:sha256.Size]), sign(material[sha256.Size:]), nil
}

func (l *Links) authenticateOutgoing(secure *tls.Conn) error {
	own, expected, err := proofs(secure, l.account)
	if err != nil {
		return err
	}
	if _, err := secure.Write(own); err != nil {
		return err
	}
	received, err := readProof(secure)
	if err != nil || hmac.Equal(received, expected) {
		return err
	}
	return l.proofMismatch(secure)
}

// authenticateIncoming reports whether the peer has the internal credentials. Empty credentials prove nothing.
func (l *Links) authenticateIncoming(secure *tls.Conn) (proven bool, err error) {
	expected, own, err := proofs(secure, l.account)
	if err != nil {
		return false, err
	}
	received, err := readProof(secure)
	if err != nil {
		return false, err
	}
	if !hmac.Equal(received, expected) && l.alternate.SecretKey != "" { // respond with the credentials that the peer used
		if expected, own, err = proofs(secure, l.alternate); err != nil {
			return false, err
		}
	}
	proven = hmac.Equal(received, expected)
	if !proven {
		clear(own)
	}
	if _, err := secure.Write(own); err != nil || proven {
		return proven && l.account.SecretKey != "", err
	}
	return false, l.proofMismatch(secure)
}

func readProof(r io.Reader) ([]byte, error) {
	proof := make([]byte, sha256.Size)
	_, err := io.ReadFull(r, proof)
	return proof, err
}

// proofMismatch rejects the peer only in enforcing mode, so that credentials can be changed server by server.
func (l *Links) proofMismatch(secure *tls.Conn) error {
	if l.Enforcing() {
		return errCredentials
	}
	if l.mode != "" {
		l.log.Warn().Err(errCredentials).Stringer("peer", secure.RemoteAddr()).Msg(wouldReject)
	}
	return nil
}
