// SPDX-License-Identifier: Apache-2.0

// Tests of users, secrets and the audit log.

package security_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func TestS10AuthorizationRequiresAuthentication(t *testing.T) {
	t.Parallel()
	in := installation(t, t.TempDir())
	port, err := target.FreePort()
	require.NoError(t, err)
	for _, c := range [][3]string{{"mqbroker", "-c", "authorizationEnabled=true"}, {"mqproxy", "-pc", `{"authorizationEnabled":true}`}} {
		file := filepath.Join(in.Home, c[0])
		require.NoError(t, os.WriteFile(file, []byte(c[2]), 0o600))
		_, err := target.Spawn(in.Command(c[0], c[1], file, "-n", fmt.Sprint("127.0.0.1:", port)), file+".out")
		require.ErrorContains(t, err, "authorizationEnabled=true needs authenticationEnabled=true")
	}
}

// Access decisions are not cached: all requests use one connection, and Java's stateful (caching) strategies are
// configured.
func TestS11AccessDecisionsAreNotCached(t *testing.T) {
	c := start(t, target.Options{Broker: withACL("authorizationWhitelist=30",
		"authenticationStrategy=org.apache.rocketmq.auth.authentication.strategy.StatefulAuthenticationStrategy",
		"authorizationStrategy=org.apache.rocketmq.auth.authorization.strategy.StatefulAuthorizationStrategy")})
	openShop(t, c)
	client := newClient(t)
	served := func(u user, code int32, topic string) bool {
		resp, err := client.Call(testkit.Context(t), c.Broker.Addr, u.request(code, sendTo+topic, "m"))
		require.NoError(t, err)
		require.Contains(t, []int32{protocol.Success, protocol.NoPermission}, resp.Code, resp.Remark)
		return resp.Code == protocol.Success
	}
	require.True(t, served(shop, protocol.GetMaxOffset, "orders"))
	require.False(t, served(shop, protocol.GetMinOffset, "orders"), "another code")
	require.True(t, served(admin, protocol.SendMessage, "salaries"))
	require.False(t, served(shop, protocol.SendMessage, "salaries"), "another user")
	for what, change := range map[string]func(){
		"action":   func() { grant(t, c, "Topic:orders", "Sub", "127.0.0.1") },
		"source":   func() { grant(t, c, "Topic:orders", "Pub", "127.0.0.2") },
		"policies": func() { admin.mustCall(t, c.Broker, protocol.AuthDeleteAcl, "subject=User:shop", "") },
		"password": func() { admin.mustCall(t, c.Broker, protocol.AuthUpdateUser, "username=shop", `{"password":"new"}`) },
		"status": func() {
			admin.mustCall(t, c.Broker, protocol.AuthUpdateUser, "username=shop", `{"userStatus":"disable"}`)
		},
	} {
		require.True(t, served(shop, protocol.SendMessage, "orders"))
		change()
		require.False(t, served(shop, protocol.SendMessage, "orders"), what)
		admin.mustCall(t, c.Broker, protocol.AuthDeleteUser, "username=shop", "")
		openShop(t, c)
	}
}

func get(t *testing.T, url, login string) (status int, page string) {
	req, err := http.NewRequestWithContext(testkit.Context(t), http.MethodGet, strings.Replace(url, "//", "//"+login, 1), nil)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

func TestS12SecretsAreNeverExposed(t *testing.T) {
	c := start(t, target.Options{Broker: withACL("metricsCredentials=prom:secret-of-prom"), Names: withACL(nameServerAuth)})
	openShop(t, c)
	grant(t, c, "Cluster:*", "All", "127.0.0.1")
	shown := map[string]string{"the NameServer's configuration": anonymous.mustCall(t, c.Names, protocol.GetNamesrvConfig, "", "")}
	for _, code := range []int32{protocol.GetBrokerConfig, protocol.GetBrokerRuntimeInfo, protocol.AuthGetUser, protocol.AuthListUser, protocol.AuthListAcl} {
		shown[protocol.RequestName(code)] = shop.mustCall(t, c.Broker, code, "username=admin", "")
	}
	for body, code := range map[string]int32{`{"password":"secret-of-eve"`: protocol.AuthCreateUser, "metricsCredentiel=p:secret-of-eve": protocol.UpdateBrokerConfig} {
		require.NotEqual(t, protocol.Success, admin.call(t, c.Broker, code, "username=eve", body).Code)
	}
	_, shown["metrics"] = get(t, c.MetricsURL(), "prom:secret-of-prom@")
	_, shown["a wrong login"] = get(t, c.MetricsURL(), "prom:secret-of-eve@")
	for _, line := range []string{"mqbroker -c broker.conf -p", "mqnamesrv -c namesrv.conf -p", "mqadmin listUser -b " + c.Broker.Addr,
		"mqadmin getUser -u shop --output json -b " + c.Broker.Addr} {
		shown[line] = admin.runTool(t, c, line)
		require.Contains(t, shown[line], protocol.HiddenPassword, line)
	}
	require.NoError(t, c.Close(true))
	for _, pattern := range []string{"*.out", "logs/*/*", "store/config/*.*"} {
		files, _ := filepath.Glob(filepath.Join(c.Home, pattern))
		require.NotEmpty(t, files)
		for _, file := range files {
			shown[file] = read(t, file)
		}
	}
	for what, text := range shown {
		require.NotContains(t, text, secretOf, what)
	}
	key, err := os.Stat(filepath.Join(c.StoreDir(), "config", "accounts.key"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), key.Mode().Perm())
}

// A rejection does not reveal whether a user exists. Package auth tests that the timing does not reveal it either.
func TestS14UserNamesCannotBeEnumerated(t *testing.T) {
	c := start(t, target.Options{Broker: withACL(), Proxy: map[string]any{}})
	admin.mustCall(t, c.Broker, protocol.AuthCreateUser, "username=mistaken", `{"password":"another"}`)
	admin.mustCall(t, c.Broker, protocol.AuthCreateUser, "username=off", `{"password":"secret-of-off","userStatus":"disable"}`)
	f := dialProxy(t, c.GRPC(), nil)
	for u, why := range map[user]string{"mistaken": "the signature is wrong", "off": "the user is disabled", "eve": "there is no such user"} {
		resp, status := u.call(t, c.Broker, protocol.SendMessage, sendTo+"orders", "m"), f.send(t, u, "orders")
		require.Equal(t, "16 check signature failed.", fmt.Sprint(resp.Code, " ", resp.Remark))
		require.Equal(t, "UNAUTHORIZED check signature failed.", fmt.Sprint(status.Code, " ", status.Message))
		for _, request := range []string{"SEND_MESSAGE", "apache.rocketmq.v2.SendMessageRequest"} {
			awaitLog(t, c.Home, "auth_audit.log", fmt.Sprintf(`refused claims=%s from=127.0.0.1:\d+ request=%s why=%q`, u, request, why))
		}
	}
}

func TestAuditLogRecordsChangesAndRejections(t *testing.T) {
	c := start(t, target.Options{Broker: withACL()})
	openShop(t, c)
	admin.mustCall(t, c.Broker, protocol.UpdateBrokerConfig, "", "deleteWhen=05")
	shop.call(t, c.Broker, protocol.DeleteTopicInBroker, "topic=orders", "")
	admin.mustCall(t, c.Broker, protocol.DeleteTopicInBroker, "padding="+strings.Repeat("x", 10_000)+" topic=orders", "")
	admin.call(t, c.Broker, protocol.AuthUpdateUser, "username=nobody", "{}")
	user("a\nline").call(t, c.Broker, protocol.GetBrokerConfig, "", "")
	for _, line := range []string{
		`done body=.*\*{6}.* fields=username=shop from=127.0.0.1:\d+ request=AUTH_CREATE_USER user=admin`,
		`done body=.*Topic:orders.* request=AUTH_UPDATE_ACL user=admin`,
		`done body=deleteWhen=05 .* request=UPDATE_BROKER_CONFIG user=admin`,
		`refused .* request=DELETE_TOPIC_IN_BROKER user=shop why="needs Topic:orders Delete`,
		`done fields=topic=orders .* request=DELETE_TOPIC_IN_BROKER user=admin`,
		`failed answer=16 fields=username=nobody`,
		`refused claims="a\\nline"`,
	} {
		awaitLog(t, c.Home, "auth_audit.log", line)
	}
	require.Equal(t, 7, strings.Count(read(t, c.Home, "logs/rocketmqlogs/auth_audit.log"), "from="))
}

func TestMetricsNeedALoginAndHealthNone(t *testing.T) {
	c := start(t, target.Options{Broker: map[string]string{"metricsCredentials": "prom:pw"}})
	for login, want := range map[string]int{"": http.StatusUnauthorized, "prom:p@": http.StatusUnauthorized, "eve:pw@": http.StatusUnauthorized, "prom:pw@": http.StatusOK} {
		status, page := get(t, c.MetricsURL(), login)
		require.Equal(t, want, status, login)
		require.Equal(t, want == http.StatusOK, strings.Contains(page, "go_goroutines"))
	}
	awaitLog(t, c.Home, "auth_audit.log", `refused claims=eve .* request=/metrics`)
	for _, page := range []string{"healthz", "readyz"} {
		until(t, page, func() bool {
			status, _ := get(t, strings.Replace(c.MetricsURL(), "metrics", page, 1), "")
			return status == http.StatusOK
		})
	}
}

func TestS12AnUnsignedRequestFromAReplicasHostGetsNoPassword(t *testing.T) {
	c := start(t, target.Options{})
	slave, err := c.AddSlave(target.Binary, nil)
	require.NoError(t, err)
	anonymous.mustCall(t, c.Broker, protocol.AuthCreateUser, "username=admin", `{"password":"secret-of-admin","userType":"Super"}`)
	requirePassword := func(s *target.Server) {
		until(t, s.Addr+" has the password", func() bool {
			return strings.Contains(string(admin.call(t, s, protocol.AuthListUser, "", "").Body), secretOf)
		})
	}
	requirePassword(slave)
	for _, s := range []*target.Server{c.Broker, slave} {
		for _, code := range []int32{protocol.AuthListUser, protocol.AuthGetUser} {
			require.NotContains(t, string(anonymous.call(t, s, code, "username=admin rocketdReplica=true", "").Body), secretOf)
		}
	}

	require.NoError(t, c.Broker.Stop())
	files, _ := filepath.Glob(filepath.Join(c.StoreDir(), "config", "accounts.*"))
	require.NotEmpty(t, files)
	for _, file := range files {
		require.NoError(t, os.Remove(file))
	}
	require.NoError(t, c.Broker.Start())
	requirePassword(c.Broker)
}
