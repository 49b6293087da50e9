// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// A Broker registers only with the NameServers in its namesrvAddr, but a client may query any NameServer in its own
// list.
func TestNameServerMismatchIsReported(t *testing.T) {
	c := newCluster(t)
	first := c.names
	c.names = c.nameServer("ns2")
	c.broker("10.0.1.1:10911")
	c.register("broker-b", 0, "10.0.1.1:10911", "T1", "T9")
	c.names = first
	for _, addr := range []string{masterAddr, slaveAddr, "10.0.1.1:10911"} {
		c.script(addr, protocol.GetBrokerRuntimeInfo, response{body: runtimeInfo()})
	}
	const advice = ": namesrvAddr of every broker must list all name servers\n"
	run := func(servers string, args ...string) (out, errs string) {
		out, errs, _ = runTool(t, c.network.Dial, append(args, "-n", servers)...)
		return out, errs
	}
	out, errs := run("dead:9876;ns2:9876;ns:9876", "clusterList", "-m")
	require.Regexp(t, `broker-a [^$]*broker-b `, out)
	require.Equal(t, "name server ns2:9876 does not know broker broker-a at 10.0.0.1:10911, broker-a at 10.0.0.2:10911"+advice+
		"name server ns:9876 does not know broker broker-b at 10.0.1.1:10911"+advice, errs)

	out, errs = run("ns:9876;ns2:9876", "topicList")
	require.Contains(t, out, "T1\nT9\n")
	require.Contains(t, errs, "name server ns:9876 does not know topic T9"+advice)

	out, errs = run("ns:9876;ns2:9876", "topicRoute", "-t", "T9")
	require.Contains(t, out, "10.0.1.1:10911")
	require.Equal(t, "name server ns:9876 lacks data that ns2:9876 has"+advice, errs)

	_, errs = run("dead:9876;ns:9876;ns2:9876", "topicRoute", "-t", "Nope")
	require.Contains(t, errs, "CODE: 17  DESC: No topic route info in name server for the topic: Nope")
}
