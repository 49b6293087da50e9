// SPDX-License-Identifier: Apache-2.0

// ciphers.go: parses tls.protocols and tls.ciphers. Insecure entries are skipped with a warning if others remain.

package certs

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

var (
	protocolVersions  = map[string]uint16{"TLSv1.2": tls.VersionTLS12, "TLSv1.3": tls.VersionTLS13}
	insecureProtocols = []string{"SSLv2Hello", "SSLv2", "SSLv3", "TLSv1", "TLSv1.0", "TLSv1.1"}
)

// baseConfig returns the protocol versions and cipher suites shared by servers and clients.
func (c *TLSConfig) baseConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if names := list(c.TLSProtocols); len(names) > 0 {
		config.MinVersion = tls.VersionTLS13
		known := true
		for _, name := range names {
			if version, ok := protocolVersions[name]; ok {
				config.MinVersion, config.MaxVersion = min(config.MinVersion, version), max(config.MaxVersion, version)
			} else if !slices.Contains(insecureProtocols, name) {
				known = false
			}
		}
		if !known || config.MaxVersion == 0 {
			return nil, fmt.Errorf("tls.protocols=%s: must be TLSv1.2, TLSv1.3 or both", c.TLSProtocols)
		}
	}
	names := list(c.TLSCiphers)
	for _, name := range names {
		if suite := findSuite(name); suite != nil {
			config.CipherSuites = append(config.CipherSuites, suite.ID)
		}
	}
	if len(names) > 0 && config.CipherSuites == nil {
		return nil, fmt.Errorf("tls.ciphers=%s: none of them is supported", c.TLSCiphers)
	}
	return config, nil
}

// toOpenSSL turns the standard name of an ECDHE suite into OpenSSL's, which Java accepts, too.
var toOpenSSL = strings.NewReplacer("TLS_", "", "WITH_", "", "AES_", "AES", "CBC_", "", "POLY1305_SHA256", "POLY1305", "_", "-")

// findSuite returns the secure cipher suite of that name, or nil.
func findSuite(name string) *tls.CipherSuite {
	for _, suite := range tls.CipherSuites() {
		if name == suite.Name || strings.HasPrefix(name, "ECDHE-") && name == toOpenSSL.Replace(suite.Name) {
			return suite
		}
	}
	return nil
}

// cipherWarnings returns warnings about entries of tls.protocols and tls.ciphers that have no effect.
func (c *TLSConfig) cipherWarnings() (texts []string) {
	config, err := c.baseConfig()
	if err != nil {
		return nil // Validate reports the error
	}
	for _, name := range list(c.TLSProtocols) {
		if slices.Contains(insecureProtocols, name) {
			texts = append(texts, "tls.protocols: "+name+" is insecure and is ignored")
		}
	}
	if names := slices.DeleteFunc(list(c.TLSCiphers), func(name string) bool { return findSuite(name) != nil }); len(names) > 0 {
		texts = append(texts, "tls.ciphers: ignoring insecure or unknown cipher suites: "+strings.Join(names, ", "))
	}
	all13 := []uint16{tls.TLS_AES_128_GCM_SHA256, tls.TLS_AES_256_GCM_SHA384, tls.TLS_CHACHA20_POLY1305_SHA256}
	unlisted := slices.DeleteFunc(slices.Clone(all13), func(id uint16) bool { return slices.Contains(config.CipherSuites, id) })
	if len(unlisted) > 0 && len(unlisted) < len(all13) && config.MaxVersion != tls.VersionTLS12 {
		texts = append(texts, "tls.ciphers does not restrict TLS 1.3, which may also use "+tls.CipherSuiteName(unlisted[0])+
			": to enforce a list, set tls.protocols=TLSv1.2 and list suites of that version")
	}
	return texts
}

func list(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' || r == ':' })
}
