// SPDX-License-Identifier: Apache-2.0

// pem.go: reads PEM files as leniently as Java does, and warns about certificates that peers will reject.

package certs

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"time"

	"github.com/jonboulle/clockwork"
)

var (
	pemBoundary      = regexp.MustCompile(`\s*(-----(?:BEGIN|END) [A-Z0-9 ]+-----)\s*`)
	certificateBegin = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]*CERTIFICATE-----`)
)

// normalizePEM puts each BEGIN and END marker on a line of its own. Go skips a block whose marker shares its line with a
// byte-order mark, or with the marker of a file that was appended without a line break.
func normalizePEM(text []byte) []byte { return pemBoundary.ReplaceAll(text, []byte("\n$1\n")) }

// parseCertificates returns the certificates in text that Go can parse, and the number that it cannot.
func parseCertificates(text []byte) (usable []*x509.Certificate, unusable int) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			usable = append(usable, certificate)
		}
	}
	return usable, len(certificateBegin.FindAll(text, -1)) - len(usable)
}

// warnings describes problems in files that load successfully, such as an expired certificate.
func (f *Files) warnings() (texts []string) {
	c, err := f.read()
	if f == nil || err != nil {
		return nil
	}
	c = c.normalized()
	now := clockwork.NewRealClock().Now() // peers check certificates against the real time
	chain, _ := parseCertificates(c.cert)
	for _, certificate := range chain {
		name := fmt.Sprintf("%s: the certificate of %q", f.Cert, certificate.Subject.CommonName)
		selfSigned := string(certificate.RawIssuer) == string(certificate.RawSubject)
		switch {
		case now.After(certificate.NotAfter):
			texts = append(texts, name+" expired at "+certificate.NotAfter.Format(time.RFC3339))
		case now.Before(certificate.NotBefore):
			texts = append(texts, name+" is not valid before "+certificate.NotBefore.Format(time.RFC3339))
		case !selfSigned && (certificate.SignatureAlgorithm == x509.SHA1WithRSA || certificate.SignatureAlgorithm == x509.ECDSAWithSHA1):
			texts = append(texts, name+" is signed with SHA-1, which rocketd and many clients reject: reissue it with SHA-256")
		}
	}
	if cas, unusable := parseCertificates(c.trust); unusable > 0 && len(cas) > 0 {
		texts = append(texts, fmt.Sprintf("%s: %d of its %d certificates cannot be read, and are not trusted", f.Trust, unusable, unusable+len(cas)))
	}
	return texts
}
