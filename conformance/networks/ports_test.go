// SPDX-License-Identifier: Apache-2.0

// ports_test.go: tries every listening port with each protection, from a private and from a public address, and writes the
// table in docs/reference/ports.md. The servers and the test are in two network namespaces that reach only each other.

package networks

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
)

// The public addresses are from a documentation range.
const (
	privateServer, privateClient = "10.9.0.1", "10.9.0.9"
	publicServer, publicClient   = "203.0.113.1", "203.0.113.9"

	topic = "orders"
)

// Whom a port serves.
const (
	anyone = "anyone"
	signed = "credentials"
	cert   = "certificate"
	nobody = "nobody"
)

type port struct {
	name   string
	number int
	probe  probe
	want   [6]string // with each protection: from the private address, and from the public one
	mute   bool      // the protocol has no error responses
}

func (p port) at(host string) string { return fmt.Sprint(host, ":", p.number) }

var (
	protected = [6]string{anyone, nobody, signed, signed, cert, cert}
	readable  = [6]string{anyone, nobody, anyone, anyone, cert, cert}
	internal  = [6]string{anyone, nobody, anyone, signed, cert, cert}

	routeQuery  = remotingRequest(protocol.GetRouteInfoByTopic, "topic="+topic, "")
	runtimeInfo = remotingRequest(protocol.GetBrokerRuntimeInfo, "", "")
	createTopic = remotingRequest(protocol.UpdateAndCreateTopic,
		"topic="+topic+" defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG order=false", "")
	topicOffset = remotingRequest(protocol.GetMaxOffset, "topic="+topic+" queueId=0 bname=a", "")
)

var ports = []port{
	{"NameServer: topic routes and cluster info", 9876, routeQuery, readable, false},
	{"NameServer: other reads", 9876, remotingRequest(protocol.GetAllTopicListFromNameServer, "", ""), internal, false},
	{"NameServer: changes", 9876, remotingRequest(protocol.PutKVConfig, "namespace=n key=k value=v", ""), protected, false},
	{"NameServer: election", 10915, peerRequest("", voterStatus), protected, true},
	{"Broker", 10911, runtimeInfo, protected, false},
	{"Broker: VIP channel", 10909, runtimeInfo, protected, false},
	{"Broker: replication (HA)", 10912, peerRequest("", offsetReport), protected, true},
	{"Broker: election", 10913, peerRequest("", voterStatus), protected, true},
	{"Broker: DLedger", 40911, peerRequest("R", voterStatus), protected, true},
	{"Controller: reads", 9878, remotingRequest(protocol.ControllerGetMetadataInfo, "", ""), internal, false},
	{"Controller: changes", 9878, remotingRequest(protocol.UpdateControllerConfig, "", "notifyBrokerRoleChanged=true"), protected, false},
	{"Controller: election", 9878, peerRequest("\xfe", controllerStatus), protected, true},
	{"Proxy in a Broker: gRPC", 8081, grpcRoute, protected, false},
	{"Proxy in a Broker: remoting", 8080, topicOffset, protected, false},
	{"Separate Proxy: gRPC", 18081, grpcRoute, protected, false},
	{"Separate Proxy: remoting", 18080, topicOffset, protected, false},
	{"gRPC health check", 8081, grpcHealth, [6]string{anyone, anyone, anyone, anyone, cert, cert}, false},
	{"HTTP: `/metrics`", 5557, httpGet("/metrics"), [6]string{anyone, nobody, anyone, nobody, cert, cert}, false},
	{"HTTP: `/healthz`", 5557, httpGet("/healthz"), [6]string{anyone, anyone, anyone, anyone, anyone, anyone}, false},
}

// protection is a column pair of the table.
type protection struct {
	name, admits string
	keys         map[string]string // for all servers
	client       identity
}

func protections(t *testing.T) []protection {
	ca := testkit.NewCA(t, "ca")
	ca.Write("host", nil)
	mutual := map[string]string{
		"tls.server.keyPath": ca.Path("host.key"), "tls.server.certPath": ca.Path("host.pem"), "tls.server.trustCertPath": ca.Path("ca.pem"),
		"tls.client.keyPath": ca.Path("host.key"), "tls.client.certPath": ca.Path("host.pem"), "tls.client.trustCertPath": ca.Path("ca.pem"),
		"tls.server.need.client.auth": "require", "tls.server.authClient": "true", "tls.client.authServer": "true", "tls.enable": "true",
	}
	holder := identity{tls: certs.DefaultTLSConfig()}
	for key, value := range mutual {
		require.NoError(t, settings.Set(&holder.tls, key, value))
	}
	return []protection{
		{name: "No protection"},
		{"ACL", signed, map[string]string{
			"authenticationEnabled": "true", "authorizationEnabled": "true", "namesrvAuthenticationEnabled": "true",
			"innerClientAuthenticationCredentials": `{"accessKey":"inner","secretKey":"secret-of-inner"}`,
		}, identity{account: remoting.Credentials{AccessKey: "inner", SecretKey: "secret-of-inner"}}},
		{"Client certificates", cert, mutual, holder},
	}
}

// newPair connects the test's own namespace with the namespace "servers", by a private and a public network.
func newPair(t *testing.T) *world {
	w := newWorld(t)
	w.Add("servers")
	w.IP("netns attach %s %d", target.Here, os.Getpid())
	w.Link("private", "servers", privateServer, target.Here, privateClient)
	w.Link("public", "servers", publicServer, target.Here, publicClient)
	t.Cleanup(func() {
		w.IP("link del private")
		w.IP("link del public")
	})
	return w
}

// start runs a server with a home directory of its own, and returns the file with its output.
func (w *world) start(common map[string]string, command, keys string) (out string) {
	w.t.Helper()
	in := w.Installation
	in.Home, in.Env = w.t.TempDir(), slices.Clone(in.Env)
	all := maps.Collect(maps.All(common))
	for pair := range strings.FieldsSeq(keys) {
		key, value, _ := strings.Cut(pair, "=")
		all[key] = value
	}
	for key, value := range all {
		in.Env = append(in.Env, "ROCKETD_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
	}
	args := strings.Fields(command)
	cmd, out := w.At("servers", in.Command(args[0], args[1:]...)), filepath.Join(in.Home, args[0]+".out")
	p, err := target.Spawn(cmd, out)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = p.Kill() }) // a server that has exited has failed its probes
	return out
}

func (w *world) startAll(common map[string]string) {
	const broker = "namesrvAddr=127.0.0.1:9876 brokerIP1=127.0.0.1 mappedFileSizeCommitLog=8388608 "
	const voters = "electionVoters=1@127.0.0.1:10913;2@127.0.0.1:10914;0@127.0.0.1:10915 "
	w.start(common, "mqnamesrv", voters)
	w.start(common, "mqbroker --enable-proxy", broker+"brokerName=a metricsExporterType=PROM metricsPromExporterHost=0.0.0.0")
	w.start(common, "mqproxy", "namesrvAddr=127.0.0.1:9876 grpcServerPort=18081 remotingListenPort=18080")
	w.start(common, "mqcontroller", "controllerDLegerGroup=g controllerDLegerPeers=n0-127.0.0.1:9878 controllerDLegerSelfId=n0")
	w.start(common, "mqbroker", broker+voters+"brokerName=b brokerClusterName=B brokerId=1 brokerRole=SLAVE listenPort=20911")
	w.start(common, "mqbroker", broker+"brokerName=c brokerClusterName=C listenPort=30911 enableDLegerCommitLog=true dLegerGroup=c dLegerSelfId=n0 "+
		"dLegerPeers=n0-127.0.0.1:40911;n1-127.0.0.1:40912;n2-127.0.0.1:40913")
}

// awaitServed waits until the port serves a private client that has the protection's credentials, so that no later
// rejection is due to a slow start.
func (p port) awaitServed(t *testing.T, with protection) {
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		assert.NoError(c, p.probe(testkit.Context(t), p.at(privateServer), with.client), p.name)
	}, 15*silence, silence/20)
}

// try reports whom the port at host serves, given the result of an anonymous probe.
func (p port) try(t *testing.T, host string, with protection, anonymous error) string {
	switch {
	case anonymous == nil:
		return anyone
	case with.admits != "" && p.probe(testkit.Context(t), p.at(host), with.client) == nil:
		return with.admits
	case !p.mute:
		assert.Regexp(t, publicClient+" .* trustedNetworks", anonymous.Error(), p.name)
	}
	return nobody
}

func TestPorts(t *testing.T) {
	pair, got, header := newPair(t), make([][6]string, len(ports)), "| Port | Number |"
	for i, with := range protections(t) {
		header += fmt.Sprintf(" %s, private | %[1]s, public |", with.name)
		t.Run(with.name, func(t *testing.T) {
			(&world{pair.Installation, pair.Namespaces, t}).startAll(with.keys)
			port{name: "creating the topic", number: 10911, probe: createTopic}.awaitServed(t, with)
			for _, p := range ports {
				p.awaitServed(t, with)
			}
			var probes sync.WaitGroup
			for row, p := range ports {
				for j, host := range []string{privateServer, publicServer} {
					probes.Go(func() {
						anonymous := p.probe(testkit.Context(t), p.at(host), identity{})
						got[row][2*i+j] = p.try(t, host, with, anonymous)
						assert.Equal(t, p.want[2*i+j], got[row][2*i+j], "%s at %s; an anonymous client got: %v", p.name, host, anonymous)
					})
				}
			}
			probes.Wait()
		})
	}
	require.False(t, t.Failed())

	table := header + "\n" + strings.Repeat("|---", 8) + "|\n"
	for row, p := range ports {
		table += fmt.Sprintf("| %s | %d | %s |\n", p.name, p.number, strings.Join(got[row][:], " | "))
	}
	const marker = "<!-- `make ports` writes the rest of this page. -->\n\n"
	path := filepath.Join(pair.Root, "docs", "reference", "ports.md")
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	text, recorded, _ := strings.Cut(string(page), marker)
	if os.Getenv("UPDATE_GOLDEN") != "" {
		require.NoError(t, os.WriteFile(path, []byte(text+marker+table), 0o644))
		return
	}
	require.Equal(t, recorded, table, "run make ports")
}
