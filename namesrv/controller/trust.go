// SPDX-License-Identifier: Apache-2.0

// trust.go: the controller's facts for trustedNetworks.

package controller

import "rocketd/remoting"

// ApplyTrust sets Trust and Authenticated.
func (c *Config) ApplyTrust() {
	q, _ := c.quorum() // Validate reports this error and the next
	var members []string
	for _, m := range q.members {
		members = append(members, m.addr, m.raftAddr)
	}
	c.Trust, _ = remoting.NewTrust(c.TrustedNetworks, members...)
	c.Authenticated = c.EnforcesAuthentication() || c.AdmitsOnlyCertificates()
}
