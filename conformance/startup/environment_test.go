// SPDX-License-Identifier: Apache-2.0

package startup

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

func (o *operator) print(script string, args ...string) string {
	o.t.Helper()
	out, err := o.Command(script, append(args, "-p")...).CombinedOutput()
	require.NoError(o.t, err, "%s", out)
	return string(out)
}

func TestKeysFromTheEnvironment(t *testing.T) {
	o := newOperator(t)
	file := o.write("broker.conf", "brokerName=from-file", "fileReservedTime=96")
	secret := o.write("secret", "prometheus:top-secret\r")
	o.Env = append(o.Env, "ROCKETD_BROKER_NAME=from-environment", "ROCKETD_METRICS_CREDENTIALS_FILE="+secret, "ROCKETD_CONSOLE_USERS_FILE=/users",
		"ROCKETD_TLS_SERVER_MODE=disabled", "ROCKETD_MAX_KV_CONFIG_BYTES=2000000", "ROCKETD_GRPC_SERVER_PORT=9081", "ROCKETD_BROKER_ID=",
		"ROCKETD_MAX_MESSAGE_SIZE=1000000", "ROCKETD_TLS_MODE=enforcing", "ROCKETD_FLUSH_DISK_TYP=SYNC_FLUSH",
		// Kubernetes injects these for the Services rocketd and rocketd-listen.
		"ROCKETD_PORT=tcp://10.96.0.7:9876", "ROCKETD_SERVICE_HOST=10.96.0.7", "ROCKETD_LISTEN_PORT=tcp://10.96.0.8:80", "ROCKETD_LISTEN_PORT_80_TCP_PORT=80", "ROCKETD_LISTEN_SERVICE_PORT=80")
	out := o.print("mqbroker", "-c", file, "-n", "localhost:9876")
	for _, want := range []string{
		"# from ROCKETD_BROKER_NAME\nbrokerName=from-environment\n", "# from " + file + "\nfileReservedTime=96\n", "# from the option -n\nnamesrvAddr=localhost",
		"# from ROCKETD_METRICS_CREDENTIALS_FILE\nmetricsCredentials=******\n", "\nconsoleUsersFile=/users\n", "\ntls.server.mode=disabled\n", "\nlistenPort=10911\n", "\nbrokerId=0\n",
		"warning: unknown variable ROCKETD_FLUSH_DISK_TYP, did you mean ROCKETD_FLUSH_DISK_TYPE?\n", "warning: unknown variable ROCKETD_TLS_MODE",
	} {
		require.Contains(t, out, want)
	}
	require.NotContains(t, out, "top-secret")
	require.Equal(t, 2, strings.Count(out, "warning:"), out)
	require.Contains(t, o.print("mqnamesrv"), "# from ROCKETD_MAX_KV_CONFIG_BYTES\nmaxKvConfigBytes=2000000\n")
	require.Contains(t, o.print("mqproxy"), "# from ROCKETD_GRPC_SERVER_PORT\ngrpcServerPort=9081\n")

	require.Contains(t, o.print("mqproxy", "-n", "localhost:9876"), "# from the option -n\nnamesrvAddr=localhost")

	await(t, o.start("mqbroker", "-c", file))
	metrics, err := exec.Command("curl", "-fsS", "-u", "prometheus:top-secret", "http://127.0.0.1:5557/metrics").CombinedOutput()
	require.NoError(t, err, "%s", metrics)
	require.Contains(t, string(metrics), "from-environment")
	update, err := o.Command("mqadmin", "updateBrokerConfig", "-b", "127.0.0.1:10911", "-k", "maxMessageSize", "-v", "2000000").CombinedOutput()
	require.NoError(t, err)
	require.Contains(t, string(update), "lost at the next restart: the environment variable ROCKETD_MAX_MESSAGE_SIZE overrides")
}

func TestInvalidVariablesStopTheStart(t *testing.T) {
	o := newOperator(t)
	env, empty := o.Env, o.write("empty")
	for variables, want := range map[string]string{
		"ROCKETD_MAX_MESSAGE_SIZE=4MB":                     "ROCKETD_MAX_MESSAGE_SIZE: maxMessageSize=4MB: not a whole number",
		"ROCKETD_AUTHENTICATION_ENABLED=yes":               "ROCKETD_AUTHENTICATION_ENABLED: authenticationEnabled=yes: neither true nor false",
		"ROCKETD_METRICS_CREDENTIALS_FILE=me:top-secret":   "ROCKETD_METRICS_CREDENTIALS_FILE: cannot open the file that it names: no such file or directory",
		"ROCKETD_METRICS_CREDENTIALS_FILE=" + empty:        "ROCKETD_METRICS_CREDENTIALS_FILE: " + empty + " is empty",
		"ROCKETD_BROKER_NAME=a ROCKETD_BROKER_NAME_FILE=b": "ROCKETD_BROKER_NAME and ROCKETD_BROKER_NAME_FILE both set brokerName: remove one of them",
		"ROCKETD_AUTHENTICATION_ENABLE=true": "unknown key ROCKETD_AUTHENTICATION_ENABLE, did you mean ROCKETD_AUTHENTICATION_ENABLED? " +
			"The server does not start with a misspelled security setting",
	} {
		o.Env = append(strings.Fields(variables), env...)
		o.requireStartFails(want, "mqbroker")
	}
}

// Two fixtures run side by side with a real Broker's file, and leave nothing behind.
func TestEphemeralStandalone(t *testing.T) {
	o := newOperator(t)
	file := o.write("broker.conf", "listenPort=10911", "namesrvAddr=203.0.113.7:9876", "storePathRootDir="+o.path("real"))
	o.Env = append(o.Env, "ROCKETD_LOG_STDOUT=true")
	for range 2 {
		cmd := o.Command("standalone", "--ephemeral", "-c", file)
		in, err := cmd.StdinPipe()
		require.NoError(t, err)
		pipe, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		out := bufio.NewReader(pipe)
		line, err := out.ReadBytes('\n')
		require.NoError(t, err)
		var ready struct{ NamesrvAddr, BrokerAddr, GRPCEndpoint, HTTPAddr, Dir string }
		require.NoError(t, json.Unmarshal(line, &ready), "%s", line)
		t.Cleanup(func() {
			require.NoError(t, in.Close())
			rest, err := io.ReadAll(out)
			require.NoError(t, err)
			require.Empty(t, rest)
			require.NoError(t, cmd.Wait())
			require.NoDirExists(t, ready.Dir)
			for _, name := range []string{"real", "store", "logs", "namesrv"} {
				require.NoDirExists(t, o.path(name))
			}
		})
		route, err := (&target.Cluster{Names: &target.Server{Addr: ready.NamesrvAddr}}).Route("TBW102")
		require.NoError(t, err)
		require.Equal(t, ready.BrokerAddr, route.BrokerDatas[0].BrokerAddrs[0])
		for _, addr := range []string{ready.NamesrvAddr, ready.BrokerAddr, ready.GRPCEndpoint, ready.HTTPAddr} {
			requireOnlyOnLoopback(t, addr)
		}
	}
}

func TestStandaloneKeepsToBindAddressAndAdvertisesAFreePort(t *testing.T) {
	o := newOperator(t)
	p := o.start("standalone", "-c", o.write("broker.conf", "bindAddress=127.0.0.1", "brokerIP1=127.0.0.1", "listenPort=0"))
	await(t, p)
	requireOnlyOnLoopback(t, "127.0.0.1:9876")
	cluster := &target.Cluster{Names: &target.Server{Addr: "127.0.0.1:9876"}}
	require.NoError(t, cluster.WaitRoute("TBW102"))
	route, err := cluster.Route("TBW102")
	require.NoError(t, err)
	requireOnlyOnLoopback(t, route.BrokerDatas[0].BrokerAddrs[0])
}

// requireOnlyOnLoopback requires a server at 127.0.0.1 that does not listen on all addresses.
func requireOnlyOnLoopback(t *testing.T, addr string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	_, err = net.Dial("tcp", strings.Replace(addr, "127.0.0.1", "127.0.0.2", 1))
	require.ErrorContains(t, err, "refused")
}
