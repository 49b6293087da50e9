// SPDX-License-Identifier: Apache-2.0

package access

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/tools/mqadmin"
)

const plainACL = `# as in the manual of 4.x
accounts:
  - accessKey: the-admin
    secretKey: the-admin-pw
    admin: true
  - accessKey: the-shop
    secretKey: the-shop-pw
    whiteRemoteAddress:
    defaultTopicPerm: DENY
    topicPerms:
      - T = PUB
      - U=pub
  - {accessKey: the-till, secretKey: the-till-pw, admin: no, defaultTopicPerm: SUB|PUB, topicPerms: [T=SUB], groupPerms: [G=SUB]}
  - {accessKey: bound-admin, secretKey: bound-admin-pw, admin: yes, topicPerms: [U=PUB]}
  - {accessKey: numbered, secretKey: 012345670, defaultTopicPerm: PUB}
`

const createT = "topic=T defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG topicSysFlag=0 order=false"

var plainSteps = []step{
	{"", protocol.SendMessage, send, "m", ""},
	{"the-shop!", protocol.SendMessage, send, "m", ""},
	{"unknown", protocol.SendMessage, send, "m", "AclException: Check signature failed for accessKey=unknown"},
	{"the-shop", protocol.UpdateAndCreateTopic, createT, "", ""},
	{"bound-admin", protocol.UpdateAndCreateTopic, createT, "", ""},
	{"bound-admin", protocol.SendMessage, send, "m", ""},
	{"the-admin", protocol.SendMessage, send, "m", ""},
	{"the-shop", protocol.SendMessage, send + " SecurityToken=t OnsChannel=ALIYUN", "m", ""},
	{"the-shop", protocol.SendMessage, send + " topic=U", "m", ""},
	{"the-shop", protocol.SendMessage, send + " topic=RMQ_SYS_TRACE_TOPIC", "m", ""},
	{"the-till", protocol.SendMessage, send, "m", ""},
	{"the-till", protocol.SendMessage, send + " topic=U", "m", ""},
	{"numbered!2739128", protocol.SendMessage, send, "m", ""},
	{"the-till", protocol.UnregisterClient, "clientID=c consumerGroup=G", "", ""},
	{"the-till", protocol.UnregisterClient, "clientID=c consumerGroup=H", "", ""},
	{"the-admin", protocol.GetBrokerClusterAclConfig, "", "", ""},
	{"the-shop", protocol.GetBrokerClusterAclConfig, "", "", "Need admin permission for request code=54"},
	{"the-admin", protocol.UpdateAndCreateAclConfig, "accessKey=short secretKey=******", "", ""},
	{"the-admin", protocol.UpdateAndCreateAclConfig, "accessKey=newcomer secretKey=newcomer-pw topicPerms=T", "", ""},
	{"the-admin", protocol.UpdateAndCreateAclConfig, "accessKey=newcomer secretKey=newcomer-pw groupPerms=G=ALL", "", ""},
	{"the-admin", protocol.UpdateAndCreateAclConfig, "accessKey=newcomer secretKey=newcomer-pw admin=true topicPerms=T=PUB,U=SUB", "", ""},
	{"newcomer", protocol.SendMessage, send, "m", ""},
	{"the-admin", protocol.UpdateAndCreateAclConfig, "accessKey=newcomer secretKey=another-pw defaultGroupPerm=SUB", "", ""},
	{"newcomer", protocol.SendMessage, send, "m", ""},
	{"the-admin", protocol.UpdateGlobalWhiteAddrsConfig, "globalWhiteAddrs=10.0.0.*,10.0.1.1", "", ""},
	{"the-admin", protocol.UpdateGlobalWhiteAddrsConfig, "globalWhiteAddrs=* aclFileFullPath=missing.yml", "", ""},
	{"the-admin", protocol.GetBrokerClusterAclConfig, "", "", ""},
	{"the-admin", protocol.DeleteAclConfig, "accessKey=newcomer", "", ""},
	{"the-admin", protocol.DeleteAclConfig, "accessKey=newcomer", "", ""},
}

// runAdmin runs rocketd admin with the admin's credentials.
func runAdmin(t *testing.T, c *target.Cluster, line string) string {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(c.Home, "conf", "tools.yml"), []byte("accessKey: the-admin\nsecretKey: the-admin-pw\n"), 0o600))
	var out, errs bytes.Buffer
	mqadmin.Main(append(strings.Fields(line), "-n", c.Names.Addr), &out, &errs, func(name string) string {
		return map[string]string{"ROCKETMQ_HOME": c.Home}[name]
	})
	require.Empty(t, errs.String(), line)
	return out.String()
}

func maySend(t *testing.T, c *target.Cluster, by string) bool {
	return step{by, protocol.SendMessage, send, "m", ""}.request(t, c).Code == protocol.Success
}

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	require.Eventually(t, cond, target.WaitTimeout, 50*time.Millisecond, what)
}

func hasLogged(c *target.Cluster, file, text string) func() bool {
	return func() bool {
		log, _ := os.ReadFile(filepath.Join(c.Home, "logs", "rocketmqlogs", file))
		return bytes.Contains(log, []byte(text))
	}
}

func TestPlainACLAsInJava(t *testing.T) {
	t.Parallel()
	o := target.Options{PlainACL: plainACL}
	rocketd, java := target.New(t, target.Binary, o), target.New(t, target.Java4, o)
	// Every 5 s Java reloads a changed plain_acl.yml without a lock, which undoes a concurrent update in memory. Its
	// watcher skips the reload while conf/acl is not a directory.
	suspendReload := filepath.Join(java.Home, "conf", "acl")
	require.NoError(t, os.WriteFile(suspendReload, nil, 0o600))
	compare(t, rocketd, java, plainSteps)

	own := regexp.MustCompile(`127\.0\.0\.1:\d+ *|/\S+/conf|\d{4}-\S+ \S+`)
	for _, c := range [][2]string{
		{"updateAclConfig -a newcomer -s newcomer-pw -t T=PUB,U=SUB -u SUB -w 10.0.0.{1,2}", "create or update plain access config to"},
		{"updateGlobalWhiteAddr -g 10.1.*.*", "update global white remote addresses to"},
		{"deleteAccessConfig -a bound-admin", "account's accesskey is:bound-admin"},
		{"getAccessConfigSubCommand", "  topicPerms        : [T=PUB, U=SUB]\n"},
		{"clusterAclConfigVersion", "/conf/plain_acl.yml  7 "},
	} {
		line := c[0] + " -c DefaultCluster"
		printed := runAdmin(t, rocketd, line)
		require.Contains(t, printed, c[1])
		require.NotContains(t, printed, "-pw")
		require.Equal(t, own.ReplaceAllString(runAdmin(t, java, line), ""), own.ReplaceAllString(printed, ""))
	}

	// Each server can read the plain_acl.yml that the other has written.
	runAdmin(t, rocketd, "updateAclConfig -c DefaultCluster -a from-ours -s from-ours-pw -i PUB")
	runAdmin(t, java, "updateAclConfig -c DefaultCluster -a from-java -s from-java-pw -i PUB")
	file := func(c *target.Cluster) string {
		text, err := os.ReadFile(filepath.Join(c.Home, "conf", "plain_acl.yml"))
		require.NoError(t, err)
		return string(text)
	}
	ourFile := file(rocketd)
	require.NoError(t, rocketd.WritePlainACL(file(java)))
	require.NoError(t, java.WritePlainACL(ourFile))
	require.NoError(t, os.Remove(suspendReload))
	eventually(t, "the other's account", func() bool { return maySend(t, rocketd, "from-java") && maySend(t, java, "from-ours") })
	require.Contains(t, runAdmin(t, rocketd, "migrateAclConfig -c DefaultCluster -f "+java.Broker.Addr), "migrate account from-ours to")
}

func TestAnInvalidPlainACLFileGrantsNoAccess(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{PlainACL: plainACL})
	require.NoError(t, c.WritePlainACL("globalWhiteRemoteAddresses: ['*']\naccounts: [{accessKey: short}]"))
	eventually(t, "a line in the log", hasLogged(c, "broker.log", "plain_acl.yml: line 2"))
	require.True(t, maySend(t, c, "the-shop"))
	require.False(t, maySend(t, c, ""))
	require.NoError(t, c.Broker.Stop())
	require.ErrorContains(t, c.Broker.Start(), "plain_acl.yml: line 2")

	require.NoError(t, os.Remove(filepath.Join(c.Home, "conf", "plain_acl.yml")))
	require.NoError(t, c.Broker.Start())
	require.False(t, maySend(t, c, "") || maySend(t, c, "the-shop"))
	require.NoError(t, c.WritePlainACL(plainACL))
	eventually(t, "the accounts", func() bool { return maySend(t, c, "numbered!012345670") })
}

// Java clients before 4.9.4 leave _UNIQUE_KEY_QUERY out of their signature.
func TestQueriesOfOldClients(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{PlainACL: plainACL})
	for version, want := range map[int32]int32{399: protocol.QueryNotFound, 401: protocol.SystemError} {
		req := remotingtest.Request(protocol.QueryMessage, "topic=T key=k maxNum=1 beginTimestamp=0 endTimestamp=1", "")
		remoting.Credentials{AccessKey: "the-till", SecretKey: "the-till-pw"}.Sign(req)
		req.Version = version
		req.SetField(protocol.ExtUniqueKeyQuery, "true")
		resp, err := c.Request(req)
		require.NoError(t, err)
		require.Equal(t, want, resp.Code, resp.Remark)
	}
}

func TestPlainACLInADryRun(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{PlainACL: plainACL, Broker: map[string]string{"authenticationDryRun": "true"}})
	require.True(t, maySend(t, c, "the-till"))
	eventually(t, "the missing permission in the audit log", hasLogged(c, "auth_audit.log", "needs Topic:T Pub"))
	require.Contains(t, string(step{code: protocol.GetBrokerClusterAclConfig}.request(t, c).Body), `"secretKey":"******"`)
	runAdmin(t, c, "updateAclConfig -c DefaultCluster -a newcomer -s newcomer-pw")
	eventually(t, "the change", hasLogged(c, "auth_audit.log", "accessKey=newcomer"))
	require.False(t, hasLogged(c, "auth_audit.log", "-pw")())
}

const innerKey, innerAccount = "innerClientAuthenticationCredentials", `{"accessKey":"inner","secretKey":"pw"}`

func TestSlavesOfAMasterWithPlainACL(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]target.Options{
		"by the IP whitelist":     {PlainACL: plainACL + "globalWhiteRemoteAddresses: [127.0.0.1]\n"},
		"by internal credentials": {PlainACL: plainACL, Broker: map[string]string{innerKey: innerAccount}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := target.New(t, target.Binary, o)
			require.True(t, maySend(t, c, "the-shop"))
			runAdmin(t, c, "updateSubGroup -c DefaultCluster -g G")
			const queue = "consumerGroup=G topic=T queueId=0"
			require.Equal(t, protocol.Success, step{"the-till", protocol.UpdateConsumerOffset, queue + " commitOffset=1", "", ""}.request(t, c).Code)
			slave, err := c.AddSlave(target.Binary, map[string]string{"aclEnable": "true", "rocketmqHome": c.Home, innerKey: o.Broker[innerKey]})
			require.NoError(t, err)
			t.Cleanup(func() { _ = slave.Stop() })
			for _, code := range []int32{protocol.GetMaxOffset, protocol.QueryConsumerOffset} {
				eventually(t, protocol.RequestName(code), func() bool {
					offset, _ := step{"the-till", code, queue, "", ""}.request(t, &target.Cluster{Broker: slave}).Field("offset")
					return offset == "1"
				})
			}
		})
	}
}

func TestMigrateAclConfigConvertsAccountsToUsers(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{PlainACL: plainACL + "globalWhiteRemoteAddresses: [10.0.0.*]\n"})
	// as if an earlier migration had been interrupted
	runAdmin(t, c, "createUser -c DefaultCluster -u the-shop -p the-shop-pw")
	runAdmin(t, c, "createUser -c DefaultCluster -u bound-admin -p another")
	printed := runAdmin(t, c, "migrateAclConfig -c DefaultCluster")
	require.Contains(t, printed, "user bound-admin exists")
	require.Contains(t, printed, "their clients need credentials: 10.0.0.*")
	require.NotContains(t, runAdmin(t, c, "migrateAclConfig -c DefaultCluster"), "success")

	require.NoError(t, c.Broker.Stop())
	file := filepath.Join(c.Home, "broker.conf")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, bytes.Replace(text, []byte("aclEnable"), []byte("authenticationEnabled=true\nauthorizationEnabled"), 1), 0o600))
	require.NoError(t, c.Broker.Start())
	for by, may := range map[string]bool{"the-admin": true, "the-shop": true, "numbered!2739128": true, "the-till": false, "bound-admin!another": false, "": false} {
		require.Equal(t, may, maySend(t, c, by), by)
	}
}
