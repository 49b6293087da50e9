// SPDX-License-Identifier: Apache-2.0

// Whom the ports admit with ACL or required client certificates, and no other keys.

package tls_test

import (
	"crypto/tls"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

var internal = remoting.Credentials{AccessKey: "inner", SecretKey: "a long password"}

func withACL(more keys) keys {
	all := keys{"authenticationEnabled": "true", "authorizationEnabled": "true", "innerClientAuthenticationCredentials": account}
	maps.Copy(all, more)
	return all
}

// from returns a dialer whose connections come from the loopback address 127.0.0.n.
func from(n byte) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
}

func mustCall(t *testing.T, d *net.Dialer, user remoting.Credentials, addr string, req *protocol.Command) *protocol.Command {
	t.Helper()
	user.Sign(req)
	resp, err := call(t, d, nil, addr, req)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// connectAsSlave requests the whole commit log from the Broker's HA port.
func connectAsSlave(t *testing.T, d *net.Dialer, c *target.Cluster) net.Conn {
	nc, err := d.Dial("tcp", offsetPort(c.Broker.Addr, 1))
	require.NoError(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	_, err = io.WriteString(nc, emptySlave)
	require.NoError(t, err)
	require.NoError(t, nc.SetDeadline(time.Now().Add(target.WaitTimeout)))
	return nc
}

func requireSecret(t *testing.T, nc net.Conn) {
	t.Helper()
	for log := ""; !strings.Contains(log, "secret"); { // the record of its topic may come first
		chunk := make([]byte, 4096)
		n, err := nc.Read(chunk)
		require.NoError(t, err)
		log += string(chunk[:n])
	}
}

func requireRejected(t *testing.T, nc net.Conn) {
	t.Helper()
	log, err := io.ReadAll(nc)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	require.Empty(t, log)
}

// awaitSlaveInSync waits until a slave has acknowledged the master's whole commit log.
func awaitSlaveInSync(t *testing.T, master *target.Server) {
	t.Helper()
	require.Eventually(t, func() bool {
		var status protocol.HAStatus
		resp := mustCall(t, from(1), internal, master.Addr, remotingtest.Request(protocol.GetBrokerHAStatus, "", ""))
		require.NoError(t, fastjson.Unmarshal(resp.Body, &status))
		return len(status.HAConnectionInfo) > 0 && status.HAConnectionInfo[0].SlaveAckOffset == status.MasterCommitLogMaxOffset
	}, target.WaitTimeout, pause)
}

func TestACLClosesTheHAPort(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{Broker: withACL(nil)})
	mustCall(t, from(1), internal, c.Broker.Addr, send("secret"))
	monitor := remoting.Credentials{AccessKey: "monitor", SecretKey: "another password"}
	mustCall(t, from(1), internal, c.Broker.Addr, remotingtest.Request(protocol.AuthCreateUser, "username=monitor",
		`{"username":"monitor","password":"another password"}`))
	mustCall(t, from(1), internal, c.Broker.Addr, remotingtest.Request(protocol.AuthCreateAcl, "subject=User:monitor",
		`{"subject":"User:monitor","policies":[{"entries":[{"resource":"Cluster:DefaultCluster","actions":["Get"],"decision":"Allow"}]}]}`))

	anonymous, monitoring, slave := connectAsSlave(t, from(2), c), connectAsSlave(t, from(3), c), connectAsSlave(t, from(4), c)
	mustCall(t, from(3), monitor, c.Broker.Addr, remotingtest.Request(protocol.GetAllDelayOffset, "", ""))
	mustCall(t, from(4), internal, c.Broker.Addr, remotingtest.Request(protocol.GetAllDelayOffset, "", ""))
	requireSecret(t, slave)
	local := connectAsSlave(t, from(1), c) // an administrator's other requests admit nobody
	for _, nc := range []net.Conn{anonymous, monitoring, local} {
		requireRejected(t, nc)
	}
	awaitLog(t, c.Home, "has not authenticated on the main port")

	addSlave(t, c, target.Binary, withACL(keys{"brokerIP2": "127.0.0.1"}))
	awaitSlaveInSync(t, c.Broker)
}

func TestJavaSlaveReplicatesFromAMasterWithACL(t *testing.T) {
	t.Parallel()
	target.Require(t, target.Java)
	c := target.New(t, target.Binary, target.Options{Broker: withACL(nil)})
	mustCall(t, from(1), internal, c.Broker.Addr, send("secret"))
	addSlave(t, c, target.Java, keys{
		"innerClientAuthenticationCredentials": account,
		"authenticationMetadataProvider":       "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
	})
	for _, event := range []string{"its own start", "the master's restart"} {
		began := time.Now()
		awaitSlaveInSync(t, c.Broker)
		t.Logf("the slave was in sync %v after %s", time.Since(began).Round(100*time.Millisecond), event)
		require.NoError(t, c.Broker.Stop())
		require.NoError(t, c.Broker.Start())
	}
}

// speaksHTTP2 reports whether a gRPC port responds to the connection preface.
func speaksHTTP2(addr string, with *tls.Config) bool {
	with = with.Clone()
	with.NextProtos = []string{"h2"}
	nc, err := tls.Dial("tcp", addr, with)
	if err != nil {
		return false
	}
	defer nc.Close()
	_, _ = io.WriteString(nc, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n") // if this fails, so does the read
	_, err = nc.Read(make([]byte, 1))
	return err == nil
}

func mutual(ca *testkit.CA) keys {
	all := certified(ca, keys{
		"tls.server.need.client.auth": "require", "tls.server.authClient": "true", "tls.server.trustCertPath": ca.Path("authority.pem"),
		"tls.client.keyPath": ca.Path("server.key"), "tls.client.certPath": ca.Path("server.pem"),
	})
	delete(all, "tls.test.mode.enable")
	return all
}

// protect restarts both servers with more keys. The client with which target.New awaits them has no certificate.
func protect(t *testing.T, c *target.Cluster, names, broker keys) {
	restart(t, c.Names, filepath.Join(c.Home, "namesrv.conf"), names)
	restart(t, c.Broker, filepath.Join(c.Home, "broker.conf"), broker)
}

func TestRequiredCertificatesCloseAllPorts(t *testing.T) {
	t.Parallel()
	ca := testkit.NewCA(t, "authority")
	both, known := mutual(ca), clientOf(t, ca)
	c := start(t, nil)
	protect(t, c, both, both)
	for _, addr := range remotingPorts(c) {
		require.False(t, responds(t, nil, addr), addr)
		require.False(t, responds(t, trusting(), addr), addr)
		require.True(t, responds(t, known, addr), addr)
	}
	writePlain(t, c.GRPC(), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").ExpectClosed()
	require.False(t, speaksHTTP2(c.GRPC(), trusting()))
	require.False(t, speaksHTTP2(c.GRPC(), clientOf(t, testkit.NewCA(t, "authority"))))
	require.True(t, speaksHTTP2(c.GRPC(), known))
	status, _ := get(nil, "http://"+httpPort(c)+"/metrics")
	require.Equal(t, http.StatusForbidden, status)
	status, _ = get(nil, "http://"+httpPort(c)+"/healthz")
	require.Equal(t, http.StatusOK, status)

	_, err := call(t, from(1), known, c.Broker.Addr, send("secret"))
	require.NoError(t, err)
	anonymous := connectAsSlave(t, from(2), c)
	slave := addSlave(t, c, target.Binary, both)
	testkit.Eventually(t, func() bool {
		resp, err := call(t, from(1), known, slave.Addr, remotingtest.Request(protocol.GetMaxOffset, "topic=T queueId=0", ""))
		require.NoError(t, err)
		offset, _ := resp.Field("offset")
		return offset == "1"
	}, "the slave with a certificate has the message")
	requireRejected(t, anonymous)
}

func TestACLReplacesTheCertificateOnlyForGRPCAndOnRequest(t *testing.T) {
	t.Parallel()
	ca := testkit.NewCA(t, "authority")
	port, err := target.FreePort()
	require.NoError(t, err)
	both, known := mutual(ca), clientOf(t, ca)
	c := target.New(t, target.Binary, target.Options{Proxy: map[string]any{"remotingListenPort": port}})
	protect(t, c, both, withACL(both))
	require.False(t, speaksHTTP2(c.GRPC(), trusting()))
	require.True(t, speaksHTTP2(c.GRPC(), known))

	file := filepath.Join(c.Home, "rmq-proxy.json")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append([]byte(`{"grpcClientCertificateOptional":true,`), text[1:]...), 0o600))
	restart(t, c.Broker, filepath.Join(c.Home, "broker.conf"), nil)
	require.True(t, speaksHTTP2(c.GRPC(), trusting()))
	nc, err := tls.Dial("tcp", c.GRPC(), trusting())
	require.NoError(t, err)
	defer nc.Close()
	require.Equal(t, "authority", nc.ConnectionState().PeerCertificates[0].Issuer.CommonName, "the Broker's certificate")

	relay := offsetPort("127.0.0.1:0", port)
	require.False(t, responds(t, nil, relay))
	require.False(t, responds(t, trusting(), relay))
	require.True(t, responds(t, known, relay))
}
