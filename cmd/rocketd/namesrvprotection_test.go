// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
)

// rejectsChanges reports whether a NameServer rejects changes that are signed with keys. It must serve a route regardless.
func rejectsChanges(t *testing.T, names string, keys remoting.Credentials) bool {
	cfg := remoting.DefaultClientConfig()
	cfg.Signer = keys.Signer()
	client := remoting.NewClient(cfg, nil, zerolog.Nop(), nil)
	defer func() { _ = client.Close() }()
	call := func(code int32) *protocol.Command {
		req := protocol.NewRequest(code, &protocol.Empty{})
		for _, field := range []string{"brokerName", "brokerAddr", "clusterName", "haServerAddr", "brokerId"} {
			req.SetField(field, "1")
		}
		req.SetField("topic", "Events")
		resp, err := client.Call(t.Context(), names, req)
		require.NoError(t, err)
		return resp
	}
	isRejected := func(code int32) bool { // ACL 1.0 has no response code of its own
		resp := call(code)
		return resp.Code == protocol.NoPermission || strings.Contains(resp.Remark, "accessKey")
	}
	require.Equal(t, protocol.Success, call(protocol.GetRouteInfoByTopic).Code)
	rejects := isRejected(protocol.RegisterBroker)
	for _, code := range []int32{protocol.DeleteTopicInNamesrv, protocol.UpdateNamesrvConfig} {
		require.Equal(t, rejects, isRejected(code), protocol.RequestName(code))
	}
	return rejects
}

func TestACLProtectsTheNameServerOfStandalone(t *testing.T) {
	const acl1 = "aclEnable=true\n"
	for keys, rejects := range map[string]bool{
		withACL: true, withACL + withInternalUser: true, "authenticationEnabled=true\n": true, acl1: true,
		withACL + "namesrvAuthenticationEnabled=false\n": false, withACL + "authenticationDryRun=true\n": false,
	} {
		t.Run(keys, func(t *testing.T) {
			names := testkit.FreeAddr(t)
			in := newDeclaringInstallation(t, keys+"namesrvAddr="+names+"\n")
			if keys == acl1 {
				in.write("conf/plain_acl.yml", "accounts:\n  - {accessKey: operator, secretKey: of-operator, admin: true}\n"+
					"  - {accessKey: guest-account, secretKey: of-guest}\n")
				require.NoError(t, os.WriteFile(in.path("resources.yaml"), []byte("topics: [{name: Events}]"), 0o600))
			}
			defer in.mustStart("standalone")()
			if keys != acl1 {
				for _, line := range []string{
					"resources export --wait 1m", "createUser -c DefaultCluster -u guest-account -p of-guest", "deleteTopic -c DefaultCluster -t Orders",
				} {
					out, code := asOps(names, line) // ops is a stored user, not a configured one
					require.Zero(t, code, out)
				}
			}
			if rejects {
				require.True(t, rejectsChanges(t, names, remoting.Credentials{AccessKey: "guest-account", SecretKey: "of-guest"}))
			}
			require.Equal(t, rejects, rejectsChanges(t, names, remoting.Credentials{}))
		})
	}
}

func TestNameServerFollowsItsBrokersFileAndIsReportedIfOpen(t *testing.T) {
	for own, rejects := range map[string]bool{"": true, "namesrvAuthenticationEnabled=false\n": false} {
		names := testkit.FreeAddr(t)
		b := newDeclaringInstallation(t, withACL+withInternalUser+"namesrvAddr="+names+"\n")
		n := &installation{t: t, home: t.TempDir()}
		n.write("broker.conf", fmt.Sprintf("bindAddress=127.0.0.1\nlistenPort=%d\nbrokerConfigPath=%s\n%s", portOf(names), b.path("broker.conf"), own))
		out, stopNameServer := n.start("boot success", "namesrv")
		require.NotNil(t, stopNameServer, out)
		require.NotContains(t, out, "warning")
		out, stop := b.start(map[bool]string{true: "The broker[", false: "lets anyone register a Broker"}[rejects], "broker")
		require.NotNil(t, stop, out)
		out, code := asOps(names, "resources export --wait 1m")
		require.Zero(t, code, out)
		require.Equal(t, rejects, rejectsChanges(t, names, remoting.Credentials{}))
		stop()
		stopNameServer()
		log, err := os.ReadFile(b.path("logs/rocketmqlogs/broker.log"))
		require.NoError(t, err)
		require.Equal(t, !rejects, strings.Contains(string(log), "lets anyone"))
	}
}

func TestNameServerFollowsTheBrokersKeys(t *testing.T) {
	const mutual = "tls.test.mode.enable=false\ntls.server.mode=enforcing\ntls.server.need.client.auth=require\ntls.client.certPath=/client.pem\n"
	for _, c := range []struct{ broker, own, variable, want string }{
		{want: "namesrvAuthenticationEnabled=false"},
		{own: withInternalUser, variable: "ROCKETD_AUTHENTICATION_ENABLED=true", want: "namesrvAuthenticationEnabled=true"},
		{own: "aclEnable=true\n" + withInternalUser, want: "namesrvAuthenticationEnabled=true"},
		{broker: withACL + withInternalUser, variable: "ROCKETD_NAMESRV_AUTHENTICATION_ENABLED=false", want: "namesrvAuthenticationEnabled=false"},
		{broker: withACL + withInternalUser + "authenticationDryRun=true", want: "authenticationDryRun=true"},
		{broker: withACL, want: "accepts changes from anyone: set innerClientAuthenticationCredentials"},
		{broker: "trustedNetworks=only;10.1.0.0/16", want: "trustedNetworks=only;10.1.0.0/16"},
		{broker: "trustedNetworks=all", own: "trustedNetworks=default", want: "trustedNetworks=default"},
		{broker: mutual, want: "tls.server.need.client.auth=require"},
		{broker: mutual, own: "tls.server.mode=permissive", want: "tls.server.mode=permissive"},
		{broker: "tls.server.mode=enforcing", want: "tls.server.mode=permissive"},
	} {
		in := &installation{t: t, home: t.TempDir()}
		in.write("broker.conf", c.own)
		if c.broker != "" {
			in.write("other.conf", c.broker)
		}
		cmd := in.command("namesrv", "-p")
		cmd.Env = append(cmd.Env, "ROCKETD_BROKER_CONFIG_PATH="+in.path("other.conf"), c.variable)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), c.want, "%+v", c)
	}
}
