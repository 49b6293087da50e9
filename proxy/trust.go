// SPDX-License-Identifier: Apache-2.0

// trust.go: the facts of a Proxy in cluster mode for trustedNetworks. In local mode the Broker's apply.

package proxy

import (
	"strings"

	"rocketd/remoting"
)

// NewTrust returns the trusted networks of the Proxy's ports.
func (c *Config) NewTrust() (*remoting.Trust, error) {
	return remoting.NewTrust(c.TrustedNetworks, c.RemotingAccessAddr)
}

// Authenticates reports whether the Proxy rejects every call without credentials.
func (c *Config) Authenticates() bool {
	return c.TLS.AdmitsOnlyCertificates() || (c.AuthenticationEnabled && !c.AuthenticationDryRun && strings.Trim(c.AuthenticationWhitelist, ", ") == "")
}
