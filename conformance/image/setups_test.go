// SPDX-License-Identifier: Apache-2.0

package image

import (
	"bytes"
	"cmp"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/tools/mqadmin"
)

// setUp is an existing way to deploy an Apache RocketMQ Broker. It must work with only the image replaced.
type setUp struct {
	name    string   // container name, and the default Broker name
	options []string // podman options, in addition to NAMESRV_ADDR
	command string
	conf    string // mount point of a read-only configuration file, which sets brokerName
	volume  string // mount point of a volume that must receive the messages
	denied  string // mount point of a directory that another user owns
	broker  string // the expected Broker name, if it differs from the default
	check   string // a health check, or any other script that must succeed in the container
	wantLog string // text that the container log must contain
}

const (
	namesIP = "10.244.3.9" // as in Kubernetes, each node has a subnet of 10.244.0.0/16
	podIP   = "10.244.1.5"
)

// chartScript follows the steps of the start script in itboon/rocketmq-helm.
const chartScript = `java -version || exit 50
	test -n "$ROCKETMQ_HOME" || exit 50
	export JAVA_HOME=$(dirname $(dirname $(readlink -f $(which java))))
	cp /etc/chart.conf $HOME/broker.conf && sed -i "/^brokerRole *=/d" $HOME/broker.conf && echo "brokerRole = ASYNC_MASTER" >>$HOME/broker.conf || exit
	$JAVA_HOME/bin/java -server -XX:+UseG1GC -Xmx1g -Duser.home=/opt -Drocketmq.namesrv.addr=rmqnamesrv:9876 -cp ".:$ROCKETMQ_HOME/lib/*" \
		org.apache.rocketmq.broker.BrokerStartup -c $HOME/broker.conf`

var setUps = []setUp{
	// apache/rocketmq-operator: a master with a slave, and a second master to which the operator copies the first one's
	// topics.
	{name: "operator-0-master", options: operator("0", "operator-0"), conf: "/root/rocketmq/broker/conf/broker-common.conf", volume: "/root/store", broker: "operator-0"},
	{name: "operator-0-replica-1", options: operator("1", "operator-0"), conf: "/root/rocketmq/broker/conf/broker-common.conf", volume: "/root/store", broker: "operator-0"},
	{name: "operator-1-master", options: append(operator("0", "operator-1"), "--entrypoint=sh"), conf: "/root/rocketmq/broker/conf/broker-common.conf", volume: "/root/store",
		command: `-c '(sleep 1; mkdir /root/store/config; echo "{\"topicConfigTable\":{\"Copied\":{\"topicName\":\"Copied\"}}}" >/root/store/config/topics.json) & exec /entrypoint.sh standalone'`,
		broker:  "operator-1", check: "sh mqadmin topicRoute -t Copied | grep operator-1"},

	// Helm charts, whose command replaces the image's entry point.
	{name: "chart-0", options: []string{"--entrypoint=/bin/sh", "--env=POD_NAME=chart-0"}, command: "-c './mqbroker -c /home/rocketmq/conf/$POD_NAME'",
		conf: "/home/rocketmq/conf/chart-0", volume: "/root/store"},
	{name: "java", options: []string{"--entrypoint=sh", "--env=NAMESRV_ADDR="},
		command: "-c '" + chartScript + "'", conf: "/etc/chart.conf", volume: "/opt/store", wantLog: `java version "`},
	{name: "java-proxy", options: []string{"--entrypoint=sh"}, broker: "broker-a-of-the-proxy",
		command: `-c 'java -version && sed -i s/broker-a/broker-a-of-the-proxy/ ../conf/broker.conf && java org.apache.rocketmq.proxy.ProxyStartup -pm local'`,
		check:   "bash -c '</dev/tcp/localhost/8080' && tail /home/rocketmq/logs/rocketmqlogs/proxy.log | grep 'boot success'"},

	// A pod that advertises an external address, while its NameServer and clients are on other nodes.
	{name: "routed", options: []string{"--network=pods", "--ip=" + podIP, "--env=NAMESRV_ADDR=" + namesIP + ":9876",
		"--env=BROKER_ADDR=203.0.113.7:30911;10.244.0.0/16=" + podIP + ":10911"}, command: "sh mqbroker"},

	// Various configuration file paths, and health checks by port, by process and by command.
	{name: "version", command: "sh mqbroker -n rmqnamesrv:9876 -c /home/rocketmq/rocketmq-5.1.0/conf/broker.conf", conf: "/home/rocketmq/rocketmq-5.1.0/conf/broker.conf",
		check: "bash -c '</dev/tcp/localhost/10911'", wantLog: "INFO broker - registered with the NameServer namesrv=rmqnamesrv:9876"},
	{name: "direct", command: "./mqbroker -n rmqnamesrv:9876 -c /opt/broker.conf", conf: "/opt/broker.conf",
		check: "nc localhost 10911 </dev/null && netstat -an | grep :10911"},
	{name: "relative", options: []string{"--env=JAVA_OPT_EXT=-server -Xms512m -Xmx512m"}, command: "sh mqbroker --enable-proxy -c ../conf/broker.conf",
		conf: "/home/rocketmq/rocketmq-5.3.1/conf/broker.conf", check: `test -n "$(ps -ef | grep -v grep | grep BrokerStartup)"`},
	{name: "older", command: "sh mqbroker -c /opt/rocketmq-4.4.0/conf/broker.conf", conf: "/opt/rocketmq-4.4.0/conf/broker.conf",
		check: "sh mqadmin clusterList -n rmqnamesrv:9876 | grep older && curl -sf http://localhost:5557/readyz"},

	// Scripts: updateBrokerConfig with a read-only configuration file, and topic creation with bash-only syntax.
	{name: "drained", command: "mqbroker -c /home/rocketmq/conf/broker.conf", conf: "/home/rocketmq/conf/broker.conf",
		check: "sh mqadmin updateBrokerConfig -b localhost:10911 -k brokerPermission -v 4 && sh mqadmin getBrokerConfig -b localhost:10911 | grep 'brokerPermission *= *4'"},
	{name: "bash", command: "/bin/bash mqbroker -n rmqnamesrv:9876 autoCreateTopicEnable=true",
		check: `bash -c 'declare -A queues=([Orders]=4 [Bills]=8); for t in "${!queues[@]}"; do ./mqadmin updateTopic -b localhost:10911 -t $t -r ${queues[$t]}; done | grep readQueueNums=8'`},

	// Other users and their volumes, including the store paths of other images.
	{name: "other-user", options: []string{"--user=1000:1000"}, command: "sh mqbroker", volume: "/home/rocketmq/store", denied: "/home/rocketmq/logs",
		check:   "test $(stat -c %u /home/rocketmq/store/lock) = 1000",
		wantLog: "/home/rocketmq/logs belongs to user 0, and the server runs as user 1000: use chown -R 1000 on it, or on what is mounted there"},
	{name: "other-user-opt", options: []string{"--user=1000:1000"}, command: "sh mqbroker", volume: "/opt/store"},
	{name: "root", options: []string{"--user=root"}, command: "sh mqbroker", volume: "/home/rocketmq/store"},
	{name: "home", options: []string{"--env=JAVA_OPT_EXT=-Duser.home=/opt -Xms256m", "--env=TZ=Etc/GMT-14"}, command: "broker", volume: "/opt/store",
		check: `cd /opt/logs/rocketmqlogs && tail -n 1 broker.log | grep "^$(TZ=there-14 date -r broker.log "+%F %H")"`},
	{name: "old", command: "sh mqbroker -c ../conf/broker.conf", broker: "broker-a", volume: "/root/store",
		check: `test "$(whoami) in $(pwd)" = "rocketmq in /home/rocketmq/rocketmq-5.5.0/bin" && tail /home/rocketmq/logs/rocketmqlogs/broker.log | grep 'boot success'`},
	{name: "denied", command: "sh mqbroker", denied: "/root/store"},
}

// operator returns the environment variables that apache/rocketmq-operator sets for a Broker.
func operator(id, broker string) []string {
	return []string{"--env=NAMESRV_ADDR=rmqnamesrv:9876;", "--env=BROKER_ID=" + id, "--env=BROKER_NAME=" + broker,
		"--env=BROKER_CLUSTER_NAME=operator", "--env=BROKER_MEM= -Xms2g -Xmx2g "}
}

// TestSetUps starts the Broker of each setup, sends it a message from the host, and checks that the message is stored
// in its volume.
func TestSetUps(t *testing.T) {
	s := newSite(t, "--subnet=10.244.3.0/24")
	mustOutput(t, "network", "create", "--subnet=10.244.1.0/24", "pods")
	t.Cleanup(func() { mustOutput(t, "network", "rm", "--force", "--time", "0", "pods") })
	out, err := exec.Command("iptables", "--table", "nat", "--insert", "POSTROUTING", "--source", "10.244.0.0/16", "--destination", "10.244.0.0/16", "--jump", "ACCEPT").CombinedOutput()
	require.NoError(t, err, "%s", out)
	// started as the operator starts it
	s.up(container{"rmqnamesrv", []string{"--ip=" + namesIP, "--volume=names:/root/logs"}, ""})
	s.ready("rmqnamesrv")
	require.NotContains(t, s.log("rmqnamesrv"), "The broker[")
	require.FileExists(t, filepath.Join(state, "storage", "volumes", "names", "_data", "rocketmqlogs", "namesrv.log"))
	for _, u := range setUps {
		t.Run(u.name, func(t *testing.T) {
			t.Parallel()
			u.try(&site{t, s.network})
		})
	}
}

func (u setUp) try(s *site) {
	broker := cmp.Or(u.broker, u.name)
	options := append([]string{"--env=NAMESRV_ADDR=rmqnamesrv:9876"}, u.options...)
	if u.conf != "" {
		if u.broker == "" {
			broker = "from-the-file-of-" + u.name
		}
		options = append(options, "--volume="+file(s.t, "broker.conf", "brokerName=from-the-file-of-"+u.name, "brokerRole=ASYNC_MASTER")+":"+u.conf+":ro")
	}
	if u.volume != "" {
		options = append(options, "--volume="+u.name+":"+u.volume)
	}
	if u.denied != "" {
		options = append(options, "--volume="+folder(s.t, 0)+":"+u.denied)
	}
	s.up(container{u.name, options, u.command})
	report := func() string { return s.log(u.name) }
	var out string
	s.wait(func() (ok bool) {
		out, ok = runAdmin("sendMessage", "-t", u.name, "-b", broker, "-i", "0", "-p", "for "+u.name)
		return ok
	}, func() string { return out + report() })
	s.wait(func() (ok bool) {
		out, ok = runAdmin("consumeMessage", "-t", u.name, "-b", broker, "-i", "0")
		return ok && strings.Contains(out, "for "+u.name)
	}, func() string { return out + report() })
	if u.volume != "" {
		log := filepath.Join(state, "storage", "volumes", u.name, "_data", "commitlog", "00000000000000000000")
		s.wait(func() bool { return headContains(log, "for "+u.name) }, report)
	}
	if u.check != "" {
		s.wait(func() bool { return podman("exec", s.container(u.name), "sh", "-c", u.check).Run() == nil }, report)
	}
	require.Contains(s.t, report(), u.wantLog)
}

// chartProxyScript follows the steps of the same script for a Proxy.
const chartProxyScript = `java -version || exit 50
	test -n "$ROCKETMQ_HOME" || exit 50
	export JAVA_HOME=$(dirname $(dirname $(readlink -f $(which java))))
	test -f /etc/proxy.json && java -server -XX:+UseG1GC -Xms600M -Xmx600M -cp ".:$ROCKETMQ_HOME/lib/*" org.apache.rocketmq.proxy.ProxyStartup -pc /etc/proxy.json`

// The chart runs the Proxy in its own pod, probes port 8080, and sends remoting clients there.
func TestProxyOfTheHelmChart(t *testing.T) {
	const proxyIP = "10.245.0.8"
	s, names := newSite(t, "--subnet=10.245.0.0/24"), "--env=NAMESRV_ADDR=rmqnamesrv:9876"
	s.up(container{"rmqnamesrv", []string{"--ip=10.245.0.6"}, "sh mqnamesrv"})
	s.up(container{"broker", []string{names, "--ip=10.245.0.7"}, "sh mqbroker"})
	config := file(t, "proxy.json", `{"rocketMQClusterName":"DefaultCluster","remotingAccessAddr":"proxy","remotingListenPort":8080}`)
	s.up(container{"proxy", []string{names, "--ip=" + proxyIP, "--entrypoint=sh", "--volume=" + config + ":/etc/proxy.json:ro"}, "-c '" + chartProxyScript + "'"})
	report := func() string { return s.log("proxy") + s.log("broker") }
	s.wait(func() bool {
		probe, err := net.DialTimeout("tcp", proxyIP+":8080", time.Second)
		return err == nil && probe.Close() == nil
	}, report)
	s.ready("broker")
	s.wait(func() bool {
		return podman("exec", s.container("broker"), "sh", "mqadmin", "sendMessage", "--strict", "-n", "proxy:8080", "-t", "orders", "-p", "hello").Run() == nil
	}, report)
	require.Contains(t, s.exec("broker", "sh mqadmin topicRoute -n proxy:8080 -t TBW102"), "proxy:8080")
	require.Contains(t, s.exec("proxy", "cat ~/logs/rocketmqlogs/proxy.log"), "rocketmq-proxy startup successfully")
}

// headContains reports whether the first MiB of a file contains text.
func headContains(path, text string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	start := make([]byte, 1<<20)
	n, _ := f.Read(start)
	return bytes.Contains(start[:n], []byte(text))
}

// runAdmin runs a command on the host, and returns what it prints.
func runAdmin(args ...string) (string, bool) {
	var out bytes.Buffer
	status := mqadmin.Main(slices.Concat(args, []string{"--strict", "-n", namesIP + ":9876"}), &out, &out, os.Getenv)
	return out.String(), status == 0
}
