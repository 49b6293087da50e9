// SPDX-License-Identifier: Apache-2.0

// Options for clusters that require ACL credentials and TLS.

package target

import (
	"maps"
	"sync"

	"rocketd/internal/base/certs"
	"rocketd/remoting"
)

// signers maps a Broker's address to the Options.Keys of its cluster.
var signers sync.Map

// Client holds the credentials of a user who may send to, and consume with any group, every topic except Forbidden.
var Client = remoting.Credentials{AccessKey: "client-key", SecretKey: "client-secret"}

// Forbidden is the topic that Client has no permission for.
const Forbidden = "salaries"

// WithAccountsOf4x returns options for a rocketd cluster that enforces TLS and has Client in plain_acl.yml (ACL 1.0).
func WithAccountsOf4x() Options {
	enforced := map[string]string{"tls.server.mode": certs.Enforcing}
	return Options{Broker: enforced, Names: maps.Clone(enforced), Keys: remoting.Credentials{AccessKey: "admin-key", SecretKey: "admin-secret"}, PlainACL: `accounts:
  - {accessKey: admin-key, secretKey: admin-secret, admin: true}
  - {accessKey: client-key, secretKey: client-secret, defaultTopicPerm: PUB|SUB, defaultGroupPerm: SUB, topicPerms: [salaries=DENY]}
`}
}

// WithUsers is WithAccountsOf4x with the accounts migrated to ACL 2.0 users and policies.
func WithUsers() Options {
	o := WithAccountsOf4x()
	maps.Copy(o.Broker, map[string]string{"authenticationEnabled": "true", "authorizationEnabled": "true", "migrateAuthFromV1Enabled": "true"})
	return o
}
