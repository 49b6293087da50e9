// SPDX-License-Identifier: Apache-2.0

// trust.go: the NameServer's facts for trustedNetworks.

package namesrv

import "rocketd/remoting"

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
