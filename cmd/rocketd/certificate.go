// SPDX-License-Identifier: Apache-2.0

// certificate.go: `rocketd certificate`, which creates a CA and a server certificate. The Helm chart uses it, because the
// image has no OpenSSL.

package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
)

const (
	certificateYears   = 10 // nothing renews the certificate
	certificateKeyBits = 2048
)

func certificateCommand() *cobra.Command {
	return &cobra.Command{
		Use: "certificate DIR HOST...", Short: "Create tls.key, tls.crt and ca.crt in a new directory, valid for ten years; the CA's key is not kept",
		Args: requireArgs(2, math.MaxInt, "a new directory, and the servers' host names or IP addresses"),
		RunE: func(_ *cobra.Command, args []string) error {
			files, err := newCertificate(args[1:], time.Now())
			if err != nil {
				return fmt.Errorf("cannot create a certificate for %q: %w", args[1:], err)
			}
			if err := os.Mkdir(args[0], 0o750); err != nil {
				return err
			}
			for name, block := range files {
				err = errors.Join(err, os.WriteFile(filepath.Join(args[0], name), pem.EncodeToMemory(block), 0o640))
			}
			return err
		},
	}
}

// newCertificate returns the files of a certificate for servers that are also each other's clients.
func newCertificate(hosts []string, now time.Time) (map[string]*pem.Block, error) {
	caKey, caErr := rsa.GenerateKey(rand.Reader, certificateKeyBits)
	key, err := rsa.GenerateKey(rand.Reader, certificateKeyBits)
	if err := errors.Join(caErr, err); err != nil {
		return nil, err
	}
	from, until := now.AddDate(0, 0, -1), now.AddDate(certificateYears, 0, 0) // other hosts' clocks may be behind
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "rocketd CA " + rand.Text()}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	server := &x509.Certificate{
		Subject: pkix.Name{CommonName: "rocketd"}, NotBefore: from, NotAfter: until,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			server.IPAddresses = append(server.IPAddresses, ip)
		} else {
			server.DNSNames = append(server.DNSNames, host)
		}
	}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err == nil {
		ca, err = x509.ParseCertificate(caDER) // it now has the key ID to which the server's certificate must refer
	}
	if err != nil {
		return nil, err
	}
	serverDER, err := x509.CreateCertificate(rand.Reader, server, ca, key.Public(), caKey)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	return map[string]*pem.Block{
		"ca.crt": {Type: "CERTIFICATE", Bytes: caDER}, "tls.crt": {Type: "CERTIFICATE", Bytes: serverDER}, "tls.key": {Type: "PRIVATE KEY", Bytes: keyDER},
	}, errors.Join(err, keyErr)
}
