// SPDX-License-Identifier: Apache-2.0

// exclusive.go: whether TLS alone authenticates the clients of a port.

package certs

// AdmitsOnlyCertificates reports whether every client needs a certificate from the operator's own CAs.
func (c *TLSConfig) AdmitsOnlyCertificates() bool {
	return c.AuthenticatesClients() && c.TLSServerAuthClient && c.TLSServerTrustCertPath != ""
}
