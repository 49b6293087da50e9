// SPDX-License-Identifier: Apache-2.0

// tls.go: the certificate of the Proxy's ports, and their client certificates. Deviation: LEDGER.md, tls-implied.

package proxy

import (
	"strings"

	"rocketd/internal/base/certs"
)

// KeySet implements settings.Tracker: a key or certificate file ends the test mode, unless the user has set that key.
func (c *Config) KeySet(key string) {
	c.setsTLSTestMode = c.setsTLSTestMode || key == "tlsTestModeEnable"
	if !c.setsTLSTestMode && c.TLSKeyPath+c.TLSCertPath != "" {
		c.TLSTestModeEnable = false
	}
}

// usesServerCertificate reports whether the Proxy has no certificate of its own, and uses tls.server.certPath.
func (c *Config) usesServerCertificate() bool {
	wantsTestMode := c.setsTLSTestMode && c.TLSTestModeEnable
	return !wantsTestMode && c.TLSKeyPath+c.TLSCertPath == "" && c.TLS.ServerCertificate() != nil
}

// tlsServer returns the TLS settings of the Proxy's ports, or nil if TLS is disabled. With ACL, a gRPC client needs no
// certificate: the official clients cannot present one.
func (c *Config) tlsServer(deps *Deps) (server *certs.Server, err error) {
	if strings.EqualFold(c.TLS.TLSServerMode, certs.Disabled) {
		return nil, nil
	}
	var files *certs.Files
	switch {
	case c.usesServerCertificate():
		files = c.TLS.ServerCertificate()
	case !c.TLSTestModeEnable:
		files = &certs.Files{
			Key: certs.Setting{Key: "tlsKeyPath", Value: c.TLSKeyPath}, Cert: certs.Setting{Key: "tlsCertPath", Value: c.TLSCertPath},
			Password: certs.Setting{Key: "tlsKeyPassword", Value: c.TLSKeyPassword},
		}
	}
	if c.TLS.RequiresCertificates() {
		hasACL := deps.Guard != nil && deps.Guard() != nil && !c.AuthenticationDryRun
		if !hasACL {
			deps.Log.Warn().Msg("tls.server.need.client.auth=require: gRPC clients need a certificate too; " +
				"for clients that cannot present one, set authenticationEnabled=true")
		}
		server = c.TLS.MutualServerOf(files, hasACL, deps.Log, "h2")
	} else {
		server = c.TLS.ServerOf(files, deps.Log, "h2")
	}
	server.Only = strings.EqualFold(c.TLS.TLSServerMode, certs.Enforcing)
	if files != nil {
		_, err = server.Config()
	}
	return server, err
}
