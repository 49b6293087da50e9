// SPDX-License-Identifier: Apache-2.0

// Package tls_test tests TLS on every port of the built servers, also behind a load balancer.
package tls_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

type keys = map[string]string

func trusting() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }

// start starts a cluster with gRPC. The NameServer and the Broker both get the given keys.
func start(t *testing.T, both keys) *target.Cluster {
	return target.New(t, target.Binary, target.Options{Broker: both, Names: both, Proxy: map[string]any{}})
}

func offsetPort(addr string, by int) string {
	return fmt.Sprintf("127.0.0.1:%d", int(remoting.AddrPort(addr).Port())+by)
}

func remotingPorts(c *target.Cluster) []string {
	return []string{c.Names.Addr, c.Broker.Addr, offsetPort(c.Broker.Addr, -2)}
}

func httpPort(c *target.Cluster) string {
	u, _ := url.Parse(c.MetricsURL())
	return u.Host
}

func allPorts(c *target.Cluster) []string {
	return append(remotingPorts(c), offsetPort(c.Broker.Addr, 1), c.GRPC(), httpPort(c))
}

// call sends a request on a new connection, which uses TLS unless with is nil.
func call(t *testing.T, from *net.Dialer, with *tls.Config, addr string, req *protocol.Command) (*protocol.Command, error) {
	dial := from.DialContext
	if with != nil {
		dial = (&tls.Dialer{NetDialer: from, Config: with}).DialContext
	}
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), dial)
	defer client.Close()
	return client.Call(testkit.Context(t), addr, req)
}

func responds(t *testing.T, with *tls.Config, addr string) bool {
	_, err := call(t, new(net.Dialer), with, addr, remotingtest.Request(protocol.GetMaxOffset, "topic=T queueId=0", ""))
	return err == nil
}

func send(body string) *protocol.Command {
	return remotingtest.Request(protocol.SendMessage, "topic=T producerGroup=P defaultTopic=TBW102 defaultTopicQueueNums=1 queueId=0 sysFlag=0 bornTimestamp=1 flag=0", body)
}

// get fetches a URL. The status is 0 if there is no response.
func get(with *tls.Config, url string) (status int, text string) {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: with, DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

// writePlain connects without TLS and writes text.
func writePlain(t *testing.T, addr, text string) *remotingtest.Raw {
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	raw := remotingtest.NewRaw(t, nc)
	raw.WriteRaw([]byte(text))
	return raw
}

// restart stops a server, appends keys to its configuration file and starts it again.
func restart(t *testing.T, s *target.Server, file string, more keys) {
	require.NoError(t, s.Stop())
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	for key, value := range more {
		text = fmt.Appendf(text, "%s=%s\n", key, value)
	}
	require.NoError(t, os.WriteFile(file, text, 0o600))
	require.NoError(t, s.Start())
}

// program returns the command for an external program. If it is not installed, the test is skipped, or fails in CI.
func program(ctx context.Context, t *testing.T, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	if cmd.Err != nil && os.Getenv("CI") == "" {
		t.Skipf("skipped: %v", cmd.Err)
	}
	return cmd
}

func TestS15OldVersionsAreRejectedOnEveryPort(t *testing.T) {
	t.Parallel()
	for protocols, oldest := range map[string]uint16{"": tls.VersionTLS12, "TLSv1.3": tls.VersionTLS13} {
		for _, addr := range allPorts(start(t, keys{"tls.protocols": protocols})) {
			for version := uint16(tls.VersionTLS10); version <= tls.VersionTLS13; version++ {
				nc, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, MinVersion: version, MaxVersion: version})
				if version < oldest {
					require.ErrorContains(t, err, "remote error: tls: protocol version", "%s at %s", tls.VersionName(version), addr)
					continue
				}
				require.NoError(t, err, addr)
				_ = nc.Close()
			}
		}
	}
}

func TestS15RenegotiationIsRejected(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	// not the gRPC port: openssl cannot renegotiate while the server is sending HTTP/2 frames
	for _, addr := range append(remotingPorts(c), offsetPort(c.Broker.Addr, 1), httpPort(c)) {
		cmd := program(testkit.Context(t), t, "openssl", "s_client", "-tls1_2", "-connect", addr)
		typed, err := cmd.StdinPipe()
		require.NoError(t, err)
		_, err = io.WriteString(typed, "R\n")
		require.NoError(t, err)
		out, _ := cmd.CombinedOutput()
		require.Regexp(t, `(?s)RENEGOTIATING.*(alert unexpected message|no renegotiation)`, string(out), addr)
	}
}

func TestS15EnforcingServesNothingWithoutTLS(t *testing.T) {
	t.Parallel()
	c := start(t, keys{"tls.server.mode": "enforcing", "httpsOnly": "true"})
	require.NoError(t, c.CreateTopic("T", 1))
	for _, addr := range remotingPorts(c) {
		_, err := call(t, new(net.Dialer), nil, addr, send("plain"))
		require.ErrorIs(t, err, remoting.ErrClosed, addr)
		require.True(t, responds(t, trusting(), addr))
	}
	stored, err := c.Stored("T")
	require.NoError(t, err)
	require.Zero(t, stored)
	writePlain(t, c.GRPC(), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").ExpectClosed()
	for page, want := range map[string]int{"http://%s/metrics": 403, "http://%s/healthz": 200, "https://%s/metrics": 200} {
		status, text := get(trusting(), fmt.Sprintf(page, httpPort(c)))
		require.Equal(t, want, status, "%s: %s", page, text)
	}
}

func certified(i *testkit.CA, more keys) keys {
	i.Write("server", nil)
	all := keys{"tls.test.mode.enable": "false", "tls.server.keyPath": i.Path("server.key"), "tls.server.certPath": i.Path("server.pem")}
	maps.Copy(all, more)
	return all
}

// clientOf returns a client configuration with a certificate from the CA and with session resumption.
func clientOf(t *testing.T, i *testkit.CA) *tls.Config {
	i.Write("client", nil)
	pair, err := tls.LoadX509KeyPair(i.Path("client.pem"), i.Path("client.key"))
	require.NoError(t, err)
	return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
}

func TestS15ClientsNeedACertificateFromTheCA(t *testing.T) {
	t.Parallel()
	ours, other := testkit.NewCA(t, "authority"), testkit.NewCA(t, "authority")
	c := start(t, certified(ours, keys{
		"tls.server.need.client.auth": "require", "tls.server.authClient": "true", "tls.server.trustCertPath": ours.Path("authority.pem"),
		"tls.server.mode": "permissive", // the servers have no client certificate
	}))
	known, foreign := clientOf(t, ours), clientOf(t, other)
	requireOnly := func(served *tls.Config) {
		for _, client := range []*tls.Config{known, foreign, trusting()} {
			status, _ := get(client, "https://"+httpPort(c)+"/metrics")
			require.Equal(t, client == served, status == http.StatusOK)
			for _, addr := range remotingPorts(c) {
				require.Equal(t, client == served, responds(t, client, addr), addr)
			}
		}
	}
	requireOnly(known)
	require.NoError(t, os.Rename(other.Path("authority.pem"), ours.Path("authority.pem")))
	requireOnly(foreign) // resuming an earlier TLS session must not bypass the new CA
}

func TestS15CertificateReloadsDoNotLeak(t *testing.T) {
	t.Setenv("GOGC", "25") // keeps the heap goal close to the live heap
	i := testkit.NewCA(t, "authority")
	c := start(t, certified(i, nil))
	metric := func(name string) float64 {
		_, text := get(nil, c.MetricsURL())
		value, err := strconv.ParseFloat(regexp.MustCompile(`(?m)^` + name + ` (.*)`).FindStringSubmatch(text)[1], 64)
		require.NoError(t, err)
		return value
	}
	renew := func(times int) {
		for range times {
			written, _ := i.Write("server", nil)
			nc, err := tls.Dial("tcp", c.Broker.Addr, trusting())
			require.NoError(t, err)
			require.Equal(t, written.SerialNumber, nc.ConnectionState().PeerCertificates[0].SerialNumber)
			require.NoError(t, nc.Close())
		}
	}
	limits := map[string]float64{"go_goroutines": 10, "process_open_fds": 10, "go_memstats_next_gc_bytes": 1 << 20}
	renew(100)
	for name := range limits {
		limits[name] += metric(name)
	}
	renew(1000)
	for name, bound := range limits {
		testkit.Eventually(t, func() bool { return metric(name) <= bound }, name+" is as before")
	}
}

func TestS15FailedReloadKeepsTheOldCertificate(t *testing.T) {
	t.Parallel()
	i := testkit.NewCA(t, "authority")
	c := start(t, certified(i, nil))
	require.NoError(t, os.Remove(i.Path("server.key")))
	require.True(t, responds(t, trusting(), c.Names.Addr))
	resp, err := call(t, new(net.Dialer), trusting(), c.Broker.Addr, remotingtest.Request(protocol.UpdateBrokerConfig, "", "brokerPermission=4"))
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
}
