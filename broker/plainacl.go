// SPDX-License-Identifier: Apache-2.0

// plainacl.go: the configuration and request codes of ACL 1.0, the access control of RocketMQ 4.x (internal/auth).

package broker

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/auth/plain"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
)

// PlainACLSettings configures ACL 1.0, the access control of RocketMQ 4.x.
type PlainACLSettings struct {
	// Enables ACL 1.0: clients need an account in `conf/plain_acl.yml` or `conf/acl`. Ignored if
	// `authenticationEnabled=true`.
	ACLEnable bool `conf:"aclEnable,static"`
	// The path of the ACL 1.0 file relative to `rocketmqHome`, instead of `conf/plain_acl.yml`. Also set by
	// `-Drocketmq.acl.plain.file`.
	ACLPlainFile string `conf:"aclPlainFile,static"`
}

func (c *Config) usesPlainACL() bool { return c.ACLEnable && !c.AuthenticationEnabled }

// plainFiles returns the ACL 1.0 files, which are not loaded yet.
func (c *Config) plainFiles(fs vfs.FS, clock clockwork.Clock, log zerolog.Logger) *plain.Files {
	return &plain.Files{
		FS: fs, Clock: clock, Log: log,
		Main:   filepath.Join(c.RocketmqHome, cmp.Or(c.ACLPlainFile, "conf/plain_acl.yml")),
		Folder: filepath.Join(c.RocketmqHome, "conf", "acl"),
	}
}

// migratesPlainACL reports whether ACL 1.0 accounts are migrated to ACL 2.0 users. That includes a Broker without
// authentication that stores users for a Proxy, which is recognized by its authenticationMetadataProvider.
func (c *Config) migratesPlainACL() bool {
	return c.MigrateAuthFromV1Enabled && (c.ACLEnable || c.AuthenticationEnabled || c.AuthenticationMetadataProvider != "")
}

func (c *Config) validatePlainACL() error {
	inner, _ := c.internalCredentials() // validateAccess reports the error
	switch {
	case c.RocketmqHome == "" && (c.usesPlainACL() || c.migratesPlainACL()):
		return errors.New("aclEnable and migrateAuthFromV1Enabled need ROCKETMQ_HOME or rocketmqHome: the folder with conf/plain_acl.yml")
	case c.usesPlainACL() && inner.AccessKey == "" && (c.ElectionVoters != "" || c.EnableControllerMode || c.EnableSlaveActingMaster):
		return errors.New("aclEnable=true: failover needs the same innerClientAuthenticationCredentials on all replicas")
	}
	return nil
}

// plainACLRequests registers the ACL 1.0 admin requests if aclEnable is set. Java lets every account send them.
func (b *Broker) plainACLRequests(m *remoting.Mux, l lanes) {
	if b.auth.Guard.Plain == nil {
		return
	}
	remoting.Handle(m, protocol.UpdateAndCreateAclConfig, l.admin, b.auth.PutPlainAccount, remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.DeleteAclConfig, l.admin, b.auth.DeletePlainAccount, remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.GetBrokerClusterAclInfo, l.admin, b.auth.PlainVersions, remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.UpdateGlobalWhiteAddrsConfig, l.admin, b.auth.SetIPWhitelist, remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.GetBrokerClusterAclConfig, l.admin, b.auth.PlainAccounts, remoting.NeedsCluster(protocol.Get))
}
