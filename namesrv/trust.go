// SPDX-License-Identifier: Apache-2.0

// trust.go: the NameServer's facts for trustedNetworks, and what a client outside them may read.

package namesrv

import (
	"context"

	"rocketd/internal/auth"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/remoting"
)

// ApplyTrust sets Authenticated, and Trust unless a Broker in this process has shared its own.
func (c *Config) ApplyTrust() {
	if c.Trust == nil {
		c.Trust, _ = remoting.NewTrust(c.TrustedNetworks, c.ElectionVoters) // Validate reports the error
	}
	c.Authenticated = c.EnforcesAuthentication() || c.AdmitsOnlyCertificates()
}

// EnforcesAuthentication reports whether unsigned changes are rejected. The server is then open to all networks: it
// does not know the Brokers' users, and their clients need topic routes.
func (s *AccessSettings) EnforcesAuthentication() bool {
	return s.AuthenticationEnabled && !s.AuthenticationDryRun
}

// isClientRequest reports whether producers and consumers need a request. Every address may send it unsigned.
func isClientRequest(code int32) bool {
	return code == protocol.GetRouteInfoByTopic || code == protocol.GetBrokerClusterInfo
}

// ReadCheck returns the check for requests that change nothing. It applies check only outside the trusted networks.
// certified means that every client has a certificate from the operator's CA.
func ReadCheck(trust *remoting.Trust, certified bool, check auth.Check) auth.Check {
	return func(ctx context.Context, c *remoting.Call) error {
		if c.Peer() == nil || trust.Check(c.RemoteAddr(), certified) == nil {
			return nil
		}
		err := check(ctx, c)
		if _, signed := c.Request().Field(protocol.ExtAccessKey); err == nil || signed {
			return err
		}
		return failure.Denied.Errorf(protocol.NoPermission, "the client address %s is %v: sign the request, or add the address to "+
			"trustedNetworks in the server's configuration", remoting.AddrPort(c.RemoteAddr()).Addr(), remoting.ErrUntrusted)
	}
}
