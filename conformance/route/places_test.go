// SPDX-License-Identifier: Apache-2.0

package route

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/monitoring/web"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

func get(t *testing.T, url string) string {
	resp, err := http.Get(url)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(text)
}

// A route first runs inside a Broker. Two standalone route processes on one machine wait as standbys and take over in
// turn.
func TestInABrokerAndBesideIt(t *testing.T) {
	t.Parallel()
	m, s := newMachine(t), newSender(t)
	hz, sh := target.New(t, target.Binary, target.Options{}), target.New(t, target.Binary, target.Options{})
	require.NoError(t, hz.CreateTopic("orders", 1))
	port, err := target.FreePort()
	require.NoError(t, err)
	m.file("hz-to-sh", hz, sh, "topics=orders", "start=earliest", fmt.Sprint("metricsPromExporterPort=", port))
	var sent int64
	arrives := func() {
		sent++
		require.NoError(t, s.send(hz.Broker.Addr, "orders", 0, false, fmt.Append(nil, sent)))
		require.NoError(t, sh.WaitRoute("orders"))
		require.NoError(t, sh.WaitStored("orders", sent))
	}

	require.NoError(t, sh.Broker.Stop())
	m.do(fmt.Sprintf("cp hz-to-sh.conf %s && cd %[1]s && cp hz-to-sh.conf again-to-sh.conf && echo 'routes=*-to-sh.conf' >>broker.conf", sh.Home))
	require.ErrorContains(t, sh.Broker.Start(), "both define a route from hz to sh")
	m.do("rm " + filepath.Join(sh.Home, "again-to-sh.conf"))
	require.NoError(t, sh.Broker.Start())
	arrives()
	restart(t, sh.Broker)
	arrives()
	metrics := get(t, sh.MetricsURL())
	require.Regexp(t, `rocketd_route_queues{.*route="hz_sh",state="copying"} 1`, metrics)
	documented := regexp.MustCompile(`rocketd_route_\w+`).FindAllString(section(t, "Monitor replication lag"), -1)
	require.Contains(t, documented, "rocketd_route_lag_messages")
	for _, name := range documented {
		require.Contains(t, metrics, name+"{")
	}

	first := m.spawn("rocketd route -c hz-to-sh.conf")
	require.Regexp(t, `rocketd_route_queues{.*state="waiting"} 1`, get(t, fmt.Sprintf("http://127.0.0.1:%d/metrics", port)))
	m.do("echo routes= >>" + filepath.Join(sh.Home, "broker.conf"))
	restart(t, sh.Broker)
	arrives()
	second := m.spawn("env ROCKETD_LOG_STDOUT=true rocketd route -c hz-to-sh.conf")
	eventually(t, "the second stands by", func() bool {
		out, _ := second.Output()
		return strings.Contains(out, "waits as a standby")
	})
	require.NoError(t, first.Stop())
	arrives()
	originals, _ := contents(t, hz, "orders")
	_, copies := contents(t, sh, "orders")
	require.Equal(t, originals, copies)

	out, err := m.shell("rocketd route -c " + m.file("bj-to-sh", hz, sh, "topics=orders")).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "from=bj, but the cluster at "+hz.Names.Addr+" is called hz")
}

// Both clusters require TLS, and the route's user has only the permissions that the manual lists.
func TestCredentialsAndTLS(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	cert := filepath.Join(m.Root, "internal", "base", "certs", "testdata", "cert.pem")
	names := map[string]string{
		"tls.server.mode": "enforcing", "tls.test.mode.enable": "false", "tls.server.certPath": cert,
		"tls.server.keyPath": filepath.Join(filepath.Dir(cert), "plain.pem"),
	}
	secured := target.Options{Names: names, Broker: map[string]string{
		"authenticationEnabled": "true", "authorizationEnabled": "true", "initAuthenticationUser": `{"username":"root","password":"root-pw"}`,
	}}
	maps.Copy(secured.Broker, names)
	hz, sh := target.New(t, target.Binary, secured), target.New(t, target.Binary, secured)
	m.write("conf/tools.yml", "accessKey: root", "secretKey: root-pw")
	admin := func(c *target.Cluster, line string) string {
		return m.do("ROCKETMQ_HOME=$HOME JAVA_OPT=-Dtls.enable=true rocketd admin " + line + " -n " + c.Names.Addr)
	}
	grant := func(c *target.Cluster, side string) {
		row := regexp.MustCompile(side + " \\| `(.*)` \\| `(.*)`").FindStringSubmatch(section(t, "ACL permissions"))
		admin(c, "createAcl -c DefaultCluster -s User:route -d Allow -r '"+row[1]+"' -a "+row[2])
	}
	admin(hz, "createUser -c DefaultCluster -u route -p hz-secret")
	admin(sh, "createUser -c DefaultCluster -u route -p sh-secret")
	admin(hz, "updateTopic -c DefaultCluster -t orders -r 1 -w 1 -a +message.type=FIFO")
	admin(hz, "updateSubGroup -c DefaultCluster -g billing")
	grant(hz, "source")
	m.write("tls.properties", "tls.client.authServer=true", "tls.client.trustCertPath="+cert)
	p := m.route("hz-to-sh", hz, sh, "topics=orders", "fromUseTLS=true", "toTlsConfigFile=tls.properties",
		"fromAccessKey=route", "fromSecretKey=hz-secret", "toAccessKey=route", "toSecretKey=sh-secret")
	out, err := p.Output()
	require.NoError(t, err)
	require.Regexp(t, "sh has no topic orders, and it cannot be created: .*no permission", out)
	admin(hz, "sendMessage -t orders -p confidential")
	asRoot := func(code int32, fields string) {
		req := remotingtest.Request(code, fields, "")
		remoting.Credentials{AccessKey: "root", SecretKey: "root-pw"}.Sign(req)
		_, err := hz.Request(req)
		require.NoError(t, err)
	}
	asRoot(protocol.UpdateConsumerOffset, "consumerGroup=billing topic=orders queueId=0 commitOffset=1")
	grant(sh, "target")
	eventually(t, "the route reports no errors", func() bool { return m.shell("rocketd route status -c hz-to-sh.conf").Run() == nil })
	admin(hz, "sendMessage -t orders -p unacknowledged")
	asRoot(protocol.PopMessage, "consumerGroup=billing topic=orders queueId=0 maxMsgNums=1 invisibleTime=600000")
	out = m.do("rocketd route switch -c hz-to-sh.conf -g billing")
	require.Regexp(t, `orders +broker-a/0 +- +2\n`, out)
	require.Contains(t, out, "warning: unacknowledged POP messages cannot be checked")
	asRoot(protocol.ConsumerSendMsgBack, "group=billing delayLevel=3 offset=0")
	grant(hz, "source, for retries and POP")
	grant(sh, "target, for repairs")
	out = m.do("rocketd route switch -c hz-to-sh.conf -g billing")
	require.Regexp(t, `orders +broker-a/0 +2 +0\n`, out)
	require.Contains(t, out, "warning: 2 messages of orders were not acknowledged or waited for a retry")
	require.NotRegexp(t, cannotCheck, out)
	require.Contains(t, m.do("rocketd route follow -c hz-to-sh.conf -g billing"), "orders")
	require.Contains(t, admin(sh, "printMsg -t orders"), "confidential")
	require.Contains(t, m.do("cat "+sh.StoreDir()+"/config/topics.json*"), "FIFO")
	require.NotContains(t, m.do("cat logs/rocketmqlogs/*"), "-secret")

	m.write("tls.properties", "tls.client.authServer=true")
	require.Contains(t, m.do("! rocketd route status -c hz-to-sh.conf"), "unknown authority")
	m.write("tls.properties", "tls.client.trustCertPath="+cert)
	require.Contains(t, m.do("! rocketd route -c hz-to-sh.conf"), "any server is trusted")
}

func TestConsolesShowAStalledRoute(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	hz, sh := target.New(t, target.Binary, target.Options{}), target.New(t, target.Binary, target.Options{Broker: map[string]string{"maxMessageSize": "4096"}})
	require.NoError(t, hz.CreateTopic("orders", 1))
	m.route("hz-to-sh", hz, sh, "topics=orders")
	require.NoError(t, newSender(t).send(hz.Broker.Addr, "orders", 0, false, make([]byte, 5000)))
	eventually(t, "the route reports the error", func() bool { return m.shell("rocketd route status -c hz-to-sh.conf").Run() != nil })
	for c, want := range map[*target.Cluster]string{
		hz: `(?s)href="routes".*hz → sh.*orders.*lagging`,
		sh: `(?s)report errors for 1 topic.*hz → sh.*the message at offset 0, of 5000 bytes`,
	} {
		eventually(t, want, func() bool {
			return regexp.MustCompile(want).MatchString(get(t, strings.Replace(c.MetricsURL(), "/metrics", web.ConsolePath+"routes", 1)))
		})
	}
}
