// SPDX-License-Identifier: Apache-2.0

package image

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestControllerModeOfTheOperator starts a controller and two Brokers as apache/rocketmq-operator does: without a
// command, and configured by environment variables.
func TestControllerModeOfTheOperator(t *testing.T) {
	s := newSite(t)
	s.up(container{"rmqnamesrv", nil, "sh mqnamesrv"})
	s.up(container{"controller-0", []string{"--env=MY_POD_NAME=controller-0", "--env=controllerDLegerGroup=ControllerGroup-controller",
		"--env=controllerDLegerPeers=controller0-controller-0:9878", "--env=controllerStorePath=/root/store", "--volume=controller-0:/root/store"}, ""})
	common := "--volume=" + file(t, "broker-common.conf", "brokerRole=ASYNC_MASTER") + ":/root/rocketmq/broker/conf/broker-common.conf:ro"
	brokers := []string{"broker-0", "broker-1"}
	for id, broker := range brokers {
		s.up(container{broker, append(operator(fmt.Sprint(id), "group"), common, "--env=enableControllerMode=true", "--env=controllerAddr=controller-0:9878"), ""})
	}
	s.requireFailover(brokers, "controller-0:9878")
}

// TestDLedgerGroup starts three members that know each other by container name. The path of their configuration is
// relative to the installation directory, as in Compose files for self-built images.
func TestDLedgerGroup(t *testing.T) {
	s := newSite(t)
	s.up(container{"rmqnamesrv", nil, "sh mqnamesrv"})
	brokers := []string{"broker-0", "broker-1", "broker-2"}
	for id, broker := range brokers {
		conf := file(t, "broker.conf", "brokerName=group", "enableDLegerCommitLog=true", "dLegerGroup=group", fmt.Sprint("dLegerSelfId=n", id),
			"dLegerPeers=n0-broker-0:40911;n1-broker-1:40911;n2-broker-2:40911")
		s.up(container{broker, []string{"--volume=" + conf + ":/home/rocketmq/conf/dledger/broker.conf:ro"}, "sh mqbroker -n rmqnamesrv:9876 -c conf/dledger/broker.conf"})
	}
	s.requireFailover(brokers, "broker-0:10911")
}

// requireFailover kills the master of the replica group "group", and checks that its successor accepts messages and has
// the earlier one. controller is the address that serves getSyncStateSet.
func (s *site) requireFailover(brokers []string, controller string) {
	s.t.Helper()
	// mqadmin repeats a command until its output matches the pattern, and returns the submatches.
	mqadmin := func(command, pattern string) (match []string) {
		var out []byte
		s.wait(func() bool {
			out, _ = podman("exec", "--env=NAMESRV_ADDR=rmqnamesrv:9876", s.container("rmqnamesrv"), "sh", "-c", "mqadmin "+command+" --strict || sleep 1").CombinedOutput()
			match = regexp.MustCompile(pattern).FindStringSubmatch(string(out))
			return match != nil
		}, func() string { return string(out) + s.log(brokers[0]) })
		return match
	}
	mqadmin("sendMessage -t orders -b group -i 0 -p before", "SEND_OK")
	masterIP := mqadmin("getSyncStateSet -b group -a "+controller, fmt.Sprintf(`(?s)#MasterAddr\s+(\S+):10911.*#SyncStateSetNums\s+%d`, len(brokers)))[1]
	killed := 0
	for _, broker := range brokers {
		if strings.TrimSpace(s.exec(broker, "hostname -i")) == masterIP {
			mustOutput(s.t, "kill", s.container(broker))
			killed++
		}
	}
	require.Equal(s.t, 1, killed, "containers with the master's address %s", masterIP)
	mqadmin("sendMessage -t orders -b group -i 0 -p after", "SEND_OK")
	mqadmin("consumeMessage -t orders -b group -i 0", "(?s)before.*after")
}

// TestFastTry runs the scripts of Apache RocketMQ's quick starts for controller mode and DLedger.
func TestFastTry(t *testing.T) {
	s := newSite(t)
	for i, c := range []struct{ script, check string }{
		{"dledger/fast-try.sh", `mqadmin getSyncStateSet -a 127.0.0.1:30911 -b RaftNode00 | grep 'SyncStateSetNums.3'`},
		{"controller/fast-try.sh", `mqadmin getSyncStateSet -a 127.0.0.1:9878 -b broker-a | grep 'SyncStateSetNums.2'`},
		{"controller/fast-try-namesrv-plugin.sh", `mqadmin getControllerMetaData -a 127.0.0.1:9878 | grep 'LeaderId.n[012]'`},
		{"controller/fast-try-independent-deployment.sh", `mqadmin getControllerMetaData -a 127.0.0.1:9878 | grep 'LeaderId.n[012]'`},
	} {
		host := fmt.Sprint("host-", i)
		s.up(container{host, []string{"--env=NAMESRV_ADDR=127.0.0.1:9876"}, "sleep 900"})
		require.Contains(t, s.exec(host, "sh "+c.script+" start"), "boot success")
		s.wait(func() bool { return podman("exec", s.container(host), "sh", "-c", c.check).Run() == nil },
			func() string { return s.exec(host, "tail /tmp/fast-try.*/*") })
		require.Equal(t, strings.Count(s.exec(host, "sh "+c.script+" start"), "is already running"), strings.Count(s.exec(host, "sh "+c.script+" stop"), "has stopped"))
		require.NotContains(t, s.exec(host, "ps"), "--instead-of")
	}
}
