// SPDX-License-Identifier: Apache-2.0

// Tests of the configuration files that a Proxy reads and the ports that it opens.

package startup

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

const proxyBooted = "rocketmq-proxy startup successfully"

// startProxy starts a process with a Proxy, and waits for the Proxy.
func (o *operator) startProxy(script string, args ...string) *target.Process {
	o.t.Helper()
	p := o.start(script, args...)
	testkit.Eventually(o.t, func() bool {
		out, err := p.Output()
		return err == nil && strings.Contains(out, proxyBooted)
	}, "the Proxy has started")
	return p
}

// awaitLog waits until a log file contains text n times.
func (o *operator) awaitLog(file, text string, n int) {
	o.t.Helper()
	testkit.Eventually(o.t, func() bool {
		log, _ := os.ReadFile(o.path("logs/rocketmqlogs/" + file)) // the file may not exist yet
		return strings.Count(string(log), text) == n
	}, file+" has "+text)
}

// queryRoute sends QueryRoute to the Proxy on port, as a client whose configured endpoint has the port endpointPort.
func queryRoute(t *testing.T, port, endpointPort int32) *v2.QueryRouteResponse {
	t.Helper()
	conn, err := grpc.NewClient(fmt.Sprint("127.0.0.1:", port), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	response, err := v2.NewMessagingServiceClient(conn).QueryRoute(metadata.AppendToOutgoingContext(testkit.Context(t), "x-mq-client-id", "c"),
		&v2.QueryRouteRequest{
			Topic:     &v2.Resource{Name: "orders"},
			Endpoints: &v2.Endpoints{Scheme: v2.AddressScheme_IPv4, Addresses: []*v2.Address{{Host: "127.0.0.1", Port: endpointPort}}},
		})
	require.NoError(t, err)
	return response
}

func TestLocalProxyReadsBrokerConf(t *testing.T) {
	o := newOperator(t)
	o.folder("conf")
	o.Env = append(o.Env, "ROCKETMQ_HOME="+o.Home)
	acl := []string{"authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"pw"}`}
	o.write("conf/broker.conf", append(acl, "brokerName=default")...)
	named := o.write("named.conf", append(acl, "brokerName=named")...)
	json := o.write("proxy.json", fmt.Sprintf(`{"proxyMode":"local","brokerConfigPath":%q}`, named))
	for _, c := range []struct {
		broker, javaOpt string
		command         []string
	}{
		{"default", "", []string{"mqbroker", "--enable-proxy"}},
		{"default", "", []string{"mqproxy", "-pm", "local"}},
		{"named", "", []string{"mqproxy", "-pm", "local", "--brokerConfigPath", named}},
		{"named", "-Dcom.rocketmq.proxy.configPath=" + json, []string{"mqproxy"}},
	} {
		o.Env = append(o.Env, "JAVA_OPT="+c.javaOpt)
		require.NoError(t, os.RemoveAll(o.path("logs")))
		p := o.startProxy(c.command[0], c.command[1:]...)
		require.Equal(t, v2.Code_UNAUTHORIZED, queryRoute(t, 8081, 8081).GetStatus().GetCode(), c.command)
		for _, file := range []string{"broker.log", "proxy.log"} {
			o.awaitLog(file, "The broker["+c.broker+", ", 1)
			o.awaitLog(file, proxyBooted, 1)
		}
		require.NoError(t, p.Stop())
	}
}

// Release 95b2084 read no configuration file without -c. Stores that it created must keep their Broker name and
// retention.
func TestSampleBrokerConfDoesNotChangeAnExistingStore(t *testing.T) {
	sample, err := os.ReadFile("../../conf/broker.conf")
	require.NoError(t, err)
	sample = append(sample, "fileReservedTime = 48\n"...) // as before 0.4.0
	o := newOperator(t)
	o.folder("conf")
	o.Env = append(o.Env, "ROCKETMQ_HOME="+o.Home)
	file := o.write("conf/broker.conf", string(sample), "maxMessageSize=1234567")
	check := func(name, hours, warning string, args ...string) {
		t.Helper()
		p := o.startProxy("mqbroker", append(args, "--enable-proxy")...)
		c := &target.Cluster{Broker: &target.Server{Addr: "127.0.0.1:10911"}}
		response, err := c.Request(protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil))
		require.NoError(t, err)
		require.Subset(t, strings.Split(string(response.Body), "\n"), []string{"brokerName=" + name, "fileReservedTime=" + hours, "maxMessageSize=1234567"})
		if warning == "" {
			require.Empty(t, warnings(t, p))
		} else {
			require.Contains(t, strings.Join(warnings(t, p), "\n"), warning)
		}
		require.NoError(t, p.Stop())
	}
	host, err := os.Hostname()
	require.NoError(t, err)

	old := o.start("mqbroker")
	await(t, old)
	require.NoError(t, old.Stop())
	for range 2 {
		check(host, "72", "brokerName=broker-a and fileReservedTime=48 are not applied")
	}
	check("broker-a", "48", "", "-c", file)
	check("broker-a", "48", "")

	o.write("conf/broker.conf", string(sample), "maxMessageSize=1234567", "storePathRootDir="+o.path("other"))
	check("broker-a", "48", "does not serve the existing store "+o.path("store"))
	check("broker-a", "48", "")
}

func TestMisplacedSecuritySettingStopsTheStart(t *testing.T) {
	for _, c := range []struct {
		want, javaOpt string
		command       []string
	}{
		{"proxyMode=locl: must be LOCAL or CLUSTER", "", []string{"mqproxy", "-n", "127.0.0.1:9876", "-pm", "locl"}},
		{"aclEnable has no effect on the command line", "", []string{"mqbroker", "aclEnable=true", "tls.server.keyPassword=a", "hunter2"}},
		{"did you mean tls.server.mode?", "-Dtls.server.mod=enforcing", []string{"mqnamesrv"}},
		{"-DauthenticationEnabled has no effect", "-DauthenticationEnabled=true", []string{"standalone"}},
	} {
		o := newOperator(t)
		o.Env = append(o.Env, "JAVA_OPT="+c.javaOpt)
		p, err := target.Spawn(o.Command(c.command[0], c.command[1:]...), o.path("out"))
		if err == nil {
			require.NoError(t, p.Stop())
		}
		require.ErrorContains(t, err, c.want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestSecondPortOfTheProxy(t *testing.T) {
	o := newOperator(t)
	o.start("mqnamesrv")
	local := o.startProxy("mqbroker", "-n", "127.0.0.1:9876", "--enable-proxy", "-c", o.write("broker.conf", "brokerName=a"))
	require.Empty(t, warnings(t, local))
	out, err := o.Command("mqadmin", "updateTopic", "-n", "127.0.0.1:9876", "-b", "127.0.0.1:10911", "-t", "orders").CombinedOutput()
	require.NoError(t, err, "%s", out)
	routed := func(port, endpointPort int32) int32 {
		var queues []*v2.MessageQueue
		testkit.Eventually(t, func() bool {
			queues = queryRoute(t, port, endpointPort).GetMessageQueues()
			return len(queues) > 0
		}, "the topic has a route")
		return queues[0].GetBroker().GetEndpoints().GetAddresses()[0].GetPort()
	}
	require.EqualValues(t, 8081, routed(8081, 8081))
	require.EqualValues(t, 8080, routed(8080, 8080))
	require.EqualValues(t, 8081, routed(8080, 18080), "8080 is published under another number")

	// The gRPC port rejects remoting clients, without and with TLS.
	plain, err := net.Dial("tcp", "127.0.0.1:8081")
	require.NoError(t, err)
	secure, err := tls.Dial("tcp", "127.0.0.1:8081", &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the server's test certificate
	require.NoError(t, err)
	for _, conn := range []net.Conn{plain, secure} {
		require.NoError(t, conn.SetDeadline(time.Now().Add(timeout)))
		_, err = conn.Write([]byte("\x00\x00\x00\x10\x00\x00\x00\x0c{\"code\":105}"))
		require.NoError(t, err)
		_, err = conn.Read(make([]byte, 1))
		require.Error(t, err)
		require.False(t, os.IsTimeout(err))
		_ = conn.Close() // the server has closed it
	}
	o.awaitLog("broker.log", "a client of the remoting protocol has connected", 1)
	o.awaitLog("proxy.log", "a client of the remoting protocol has connected", 1)

	beside := o.startProxy("mqproxy", "-n", "127.0.0.1:9876", "-pc", o.write("beside.json", `{"grpcServerPort":8181}`))
	require.Len(t, warnings(t, beside), 1)
	require.Contains(t, warnings(t, beside)[0], "gRPC is served only on port 8181")
	require.EqualValues(t, 8181, routed(8181, 8181))
	require.NoError(t, beside.Stop())

	o.startProxy("mqproxy", "-n", "127.0.0.1:9876", "-pc", o.write("own.json", `{"grpcServerPort":8181,"remotingListenPort":8180}`))
	require.EqualValues(t, 8180, routed(8180, 8180))
	require.EqualValues(t, 18180, routed(8180, 18180))
}

func TestStandaloneLeavesPort8080Alone(t *testing.T) {
	o := newOperator(t)
	p := o.startProxy("standalone")
	application, err := net.Listen("tcp", ":8080")
	require.NoError(t, err)
	require.NoError(t, application.Close())
	require.NoError(t, p.Stop())

	o.startProxy("standalone", "-pc", o.write("proxy.json", `{"remotingListenPort":8080}`))
	require.Equal(t, v2.Code_OK, queryRoute(t, 8080, 8080).GetStatus().GetCode())
}

func TestStandaloneIgnoresAnInheritedCluster(t *testing.T) {
	o := newOperator(t)
	other := o.start("mqnamesrv", "-c", o.write("other.conf", "listenPort=9877"))
	o.Env = append(o.Env, "NAMESRV_ADDR=127.0.0.1:9876;127.0.0.1:9877")
	p := o.start("standalone", "-c", o.write("broker.conf", "brokerName=trial"))
	await(t, p)
	out, err := p.Output()
	require.NoError(t, err)
	require.Contains(t, out, "and name server is 127.0.0.1:9876\n")
	require.Contains(t, out, "standalone registers only with its own")
	require.NoError(t, other.Stop())
}
