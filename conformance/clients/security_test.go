// SPDX-License-Identifier: Apache-2.0

// The configuration of servers that require ACL credentials or TLS, and the scenarios for ACL.

package clients

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rocketd/conformance/drivers"
	"rocketd/conformance/target"
	"rocketd/internal/base/certs"
	"rocketd/protocol"
	"rocketd/remoting"
)

var superUser = remoting.Credentials{AccessKey: "admin-key", SecretKey: "admin-secret"}

// tlsHost is the address of the servers that require TLS. Node.js rejects an IP address as the TLS server name.
const tlsHost = "localhost"

// certificate has the files of a self-signed certificate for tlsHost. The Python and Node.js clients verify it.
type certificate struct{ certFile, keyFile string }

func writeCertificate(dir string) (certificate, error) {
	c := certificate{filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.key")}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return c, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: tlsHost}, DNSNames: []string{tlsHost}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	return c, errors.Join(certErr, keyErr,
		os.WriteFile(c.certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
		os.WriteFile(c.keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
}

func (d *deployment) tlsKeys() fields {
	if !d.tls {
		return nil
	}
	return fields{"tls.server.mode": certs.Enforcing}
}

// writeAccounts writes the ACL 1.0 accounts of a Broker. target.Client may use only the topics and groups of the suite's cells.
func (d *deployment) writeAccounts(b *server) error {
	if d.acl != 1 {
		return nil
	}
	var topics, groups []string
	for _, s := range append([]*scenario{{id: warmUpID}}, d.scenarios...) {
		for _, c := range allClients {
			topics = append(topics, fmt.Sprintf("topic-%s=PUB|SUB", position{s, c}))
			groups = append(groups, fmt.Sprintf("group-%s=SUB", position{s, c}))
		}
	}
	accounts := fmt.Sprintf(`accounts:
  - {accessKey: %s, secretKey: %s, admin: true}
  - {accessKey: %s, secretKey: %s, topicPerms: [%s], groupPerms: [%s]}
`, superUser.AccessKey, superUser.SecretKey, target.Client.AccessKey, target.Client.SecretKey, strings.Join(topics, ", "), strings.Join(groups, ", "))
	return (&target.Cluster{Home: b.home}).WritePlainACL(accounts)
}

func (d *deployment) aclKeys(b *server) fields {
	switch d.acl {
	case 0:
		return nil
	case 1:
		return fields{"aclEnable": "true", "rocketmqHome": b.home}
	}
	return fields{
		"authenticationEnabled": "true", "authorizationEnabled": "true",
		"innerClientAuthenticationCredentials": fmt.Sprintf(`{"accessKey":%q,"secretKey":%q}`, superUser.AccessKey, superUser.SecretKey),
	}.with(target.UserMetadataConfig)
}

func (d *deployment) proxySecurityKeys() map[string]any {
	switch {
	case d.tls:
		return map[string]any{"tlsTestModeEnable": false, "tlsCertPath": d.certificate.certFile, "tlsKeyPath": d.certificate.keyFile}
	case d.acl == 2 && d.java:
		return map[string]any{
			"authenticationEnabled": true, "authenticationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
			"authorizationEnabled": true, "authorizationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider",
		}
	}
	return nil
}

// createUser creates target.Client, which has permissions only for the topics and groups of cells.
func (d *deployment) createUser() error {
	if d.acl != 2 {
		return nil
	}
	const policies = `{"policies":[{"entries":[{"resource":"Topic:topic-*","actions":["Pub","Sub"],"decision":"Allow"},
		{"resource":"Group:group-*","actions":["Sub"],"decision":"Allow"}]}]}`
	user, password := target.Client.AccessKey, fmt.Appendf(nil, `{"password":%q}`, target.Client.SecretKey)
	_, userErr := d.request(d.brokers[0], protocol.AuthCreateUser, fields{"username": user}, password)
	_, aclErr := d.request(d.brokers[0], protocol.AuthCreateAcl, fields{"subject": "User:" + user}, []byte(policies))
	return errors.Join(userErr, aclErr)
}

// rejectedSends sends to a topic without permission, and with a wrong password.
func rejectedSends(c *cell) {
	c.createTopic("NORMAL", 1)
	forbidden := "forbidden-" + c.name
	c.setUp(c.servers.createTopic(forbidden, "NORMAL", 1))
	p := c.startProducer(nil)
	p.send("allowed", nil)
	c.check("a send without permission fails", isRejection(p.trySend("forbidden", fields{"topic": forbidden})))

	other := c.withClient(c.client, "wrong-password")
	p, err := other.tryStartProducer(fields{"password": "wrong-password"}, nil)
	if err == nil {
		err = p.trySend("unauthenticated", nil)
	}
	c.check("a producer with a wrong password fails", isRejection(err))
	c.check("only the allowed message is stored", poll(waitTimeout, func() bool {
		return c.servers.stored(c.topic, 0) == 1 && c.servers.stored(forbidden, 0) == 0
	}))
}

func isRejection(err error) bool {
	return err != nil && !errors.Is(err, drivers.ErrHung) && !errors.Is(err, drivers.ErrExited)
}
