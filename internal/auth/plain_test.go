// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth/plain"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

func TestMigratedUserHasSamePermissions(t *testing.T) {
	perms := []string{"DENY", "PUB", "SUB", "PUB|SUB", "ANY"}
	for i := range len(perms) * len(perms) {
		usual, named := perms[i/len(perms)], perms[i%len(perms)]
		old, err := plain.NewAccount(protocol.PlainAccount{AccessKey: "shop-key", SecretKey: "12345678", DefaultTopicPerm: usual, DefaultGroupPerm: usual,
			TopicPerms: []string{"a=" + named, "b*=" + named, "*=" + named, "%RETRY%c=" + named}, GroupPerms: []string{"d = " + named}})
		require.NoError(t, err)
		user := newAccount(old.User()).with(old.Policies())
		for _, name := range []string{"a", "bb", "c", "d", "other", message.TraceTopic, "%LMQ%$a$x", "%LMQ%$other$x"} {
			for action := protocol.Pub; action <= protocol.List; action <<= 1 {
				for _, need := range []protocol.Need{remoting.OnTopic(name, action), remoting.OnGroup(name, action), {Resource: protocol.ResourceCluster, OneOf: action}} {
					err := new(Guard).authorize(caller{who: user}, []protocol.Need{need}, false)
					require.Equal(t, old.May(need), err == nil, "%s with %s, by default %s", need, named, usual)
				}
			}
		}
	}
}

func TestMatchAllWhitelistCoversOnlyTrustedNetworks(t *testing.T) {
	const account = "accounts: [{accessKey: shop-key, secretKey: of-the-shop, whiteRemoteAddress: '*'}]"
	for _, c := range []struct {
		rules, trusted string
		public         bool
	}{
		{"globalWhiteRemoteAddresses: ['*']", "", false},
		{"globalWhiteRemoteAddresses: ['*.*.*.*']", "", false},
		{"globalWhiteRemoteAddresses: [0.0.0.0/0]", "", false},
		{account, "", false},
		{account, "all", true},
		{"globalWhiteRemoteAddresses: ['*', '203.0.113.*']", "", true},
	} {
		conf := t.TempDir()
		p := &Plain{Files: &plain.Files{FS: vfs.OS, Clock: clockwork.NewFakeClock(), Main: filepath.Join(conf, "acl.yml"), Folder: filepath.Join(conf, "acl")}}
		require.NoError(t, os.WriteFile(p.Main, []byte(c.rules), 0o600))
		require.NoError(t, p.Load())
		p.Trust, _ = remoting.NewTrust(c.trusted)
		require.True(t, p.IsWhitelisted("10.0.0.1:5", "shop-key"), "%+v", c)
		require.Equal(t, c.public, p.IsWhitelisted("203.0.113.9:5", "shop-key"), "%+v", c)
	}
}
