// SPDX-License-Identifier: Apache-2.0

// trust_test.go: what operators see of trustedNetworks, and how they change it.

package networks

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
)

const standalone = "mappedFileSizeCommitLog=8388608 brokerName=a brokerIP1=" + publicServer

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func TestOperatorLearnsOfARejectedClient(t *testing.T) {
	w := newPair(t)
	out := w.start(nil, "standalone", standalone)
	testkit.Eventually(t, func() bool { return strings.Contains(read(t, out), "The Broker has the public address "+publicServer) }, "the start names the address")

	seen, _ := w.Command("mqadmin", "clusterList", "-n", publicServer+":9876").CombinedOutput()
	require.Regexp(t, publicClient+" is not in a trusted network: add it to trustedNetworks", string(seen))
	log := filepath.Join(filepath.Dir(out), "logs", "rocketmqlogs", "namesrv.log")
	testkit.Eventually(t, func() bool { return strings.Contains(read(t, log), "trustedNetworks") }, "the log names the key")
	require.Contains(t, read(t, log), publicClient)

	// The host's own public address is trusted. The exit code reflects the finding.
	report, _ := w.At("servers", w.Command("mqadmin", "doctor", "-n", publicServer+":9876")).CombinedOutput()
	require.Regexp(t, "(?s)outside the trusted networks.*"+publicClient+".*trustedNetworks", string(report))
}

func TestKeyAndAuthenticationDecideWhoIsServed(t *testing.T) {
	pair, acl := newPair(t), protections(t)[1]
	for _, c := range []struct {
		name, keys      string
		with            protection
		private, public bool
	}{
		{"a listed network", "trustedNetworks=203.0.113.0/24", protection{}, true, true},
		{"only a listed address", "trustedNetworks=only;" + publicClient, protection{}, false, true},
		{"a server of the cluster", "namesrvAddr=127.0.0.1:9876;" + publicClient + ":9876", protection{}, true, true},
		{"the key with ACL", "trustedNetworks=default", acl, true, false},
		{"a dry run", "authenticationDryRun=true", acl, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			(&world{pair.Installation, pair.Namespaces, t}).start(c.with.keys, "standalone", standalone+" "+c.keys)
			for _, p := range []port{{number: 10911, probe: createTopic}, {number: 9876, probe: routeQuery}, {number: 8081, probe: grpcRoute}} {
				for host, served := range map[string]bool{privateServer: c.private, publicServer: c.public} {
					testkit.Eventually(t, func() bool {
						err := p.probe(testkit.Context(t), p.at(host), c.with.client)
						return (served && err == nil) || (!served && err != nil && strings.Contains(err.Error(), "trustedNetworks"))
					}, "the result at "+p.at(host))
				}
			}
		})
	}
}

func TestMigrateCheckBlocksOnConnectedPublicClients(t *testing.T) {
	w := newPair(t)
	home := filepath.Dir(w.start(nil, "mqbroker", standalone+" trustedNetworks=all"))
	check := func(trusted string) (string, error) {
		cmd := exec.Command(filepath.Join(w.Root, "build", "rocketd"), "migrate", "check")
		cmd.Env = append(os.Environ(), "HOME="+home, "ROCKETD_MAPPED_FILE_SIZE_COMMIT_LOG=8388608", "ROCKETD_TRUSTED_NETWORKS="+trusted)
		out, err := w.At("servers", cmd).CombinedOutput()
		return string(out), err
	}
	for _, host := range []string{privateServer, publicServer} {
		conn, err := net.Dial("tcp", host+":10911")
		require.NoError(t, err)
		defer conn.Close()
	}
	out, err := check("")
	require.Error(t, err, out)
	require.Regexp(t, `would reject:?\s+\S* ?`+publicClient+": not in a trusted network", out)
	out, err = check(publicClient)
	require.NoError(t, err, out)
}

func TestProducersReportARejectionAsAMissingRoute(t *testing.T) {
	w := newPair(t)
	w.start(nil, "standalone", standalone)
	public := client{namespace: target.Here, names: publicServer + ":9876"}
	public.example(w, "go", "simple.Producer", "route info not found")
	public.example(w, "java", "simple.Producer", "No route info of this topic")
}
