// SPDX-License-Identifier: Apache-2.0

package authadmin

import (
	"bytes"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

func newService(t *testing.T, authenticate bool) *Service {
	accounts := auth.NewAccounts(&jsontable.File{Path: "/config/accounts.json", FS: vfs.NewMem(), Clock: clockwork.NewFakeClock()})
	s := &Service{Accounts: accounts, Guard: &auth.Guard{Accounts: accounts}, Authenticate: authenticate, FollowsMaster: func() bool { return false }}
	require.NoError(t, s.CreateMissing([]protocol.UserInfo{
		{Username: "root", Password: "of-root", UserType: auth.SuperUser},
		{Username: "admin", Password: "of-admin", UserType: auth.SuperUser},
		{Username: "alice", Password: "of-alice"},
	}, ""))
	return s
}

func signedBy(user string) *protocol.Command {
	req := remotingtest.Request(protocol.AuthListUser, "", "")
	remoting.Credentials{AccessKey: user, SecretKey: "of-" + user}.Sign(req)
	return req
}

func TestOnlySuperUsersSeePasswords(t *testing.T) {
	s := newService(t, true)
	require.True(t, s.maySeePasswords(signedBy("admin")))
	require.False(t, s.maySeePasswords(signedBy("alice")))
}

func TestWithoutAuthenticationOnlyConfiguredUsersSeePasswords(t *testing.T) {
	s := newService(t, false)
	s.Guard.Inner, s.ConfiguredPasswords = remoting.Credentials{AccessKey: "root", SecretKey: "of-root"}.Signer(), []string{"of-root"}
	require.Nil(t, s.Enforcer())
	require.True(t, s.maySeePasswords(signedBy("root")))
	require.False(t, s.maySeePasswords(signedBy("admin")), "any client could have created this super user")
}

func TestCreateMissingKeepsAChangedPassword(t *testing.T) {
	s := newService(t, true)
	var log bytes.Buffer
	s.Log = zerolog.New(&log)
	configured := []protocol.UserInfo{{Username: "root", Password: "new"}}
	require.NoError(t, s.CreateMissing(configured, "of-root"))
	require.Empty(t, log.String(), "a rotation is in progress")
	require.NoError(t, s.CreateMissing(configured, ""))
	require.Contains(t, log.String(), "the configured password is ignored")
	root, _ := s.Accounts.User("root")
	require.Equal(t, "of-root", root.Password)
}
