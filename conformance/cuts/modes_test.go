// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var modeName = flag.String("cuts.mode", "voters", "how the replica groups of the failover tests elect their master; see modes")

// mode is one way to configure automatic failover.
type mode struct {
	// servers names the machines that the mode needs besides NameServers and Brokers.
	servers []string
	// setUp starts those servers, and returns the configuration keys of each Broker.
	setUp func(w *testbed, brokers []string) func(broker int) map[string]string
	// quorumKey sets how many replicas must have a message.
	quorumKey string
	// brokersVote is true if the Brokers are Raft voters.
	brokersVote bool
	// java is true if the controller is Apache RocketMQ's.
	java bool
	// longFault, if not 0, is the duration in milliseconds of every sixth fault, which must outlast the mode's timeouts.
	longFault int
}

var modes = map[string]mode{
	"voters":  {setUp: setUpVoters, quorumKey: "inSyncReplicas", brokersVote: true},
	"dledger": {setUp: setUpDLedger, quorumKey: "inSyncReplicas", brokersVote: true},

	"controller":      controllerMode(false, "ctl-1", "ctl-2", "ctl-3"),
	"java-controller": controllerMode(true, "ctl-1"),
}

func chosenMode(t *testing.T) mode {
	m, known := modes[*modeName]
	require.True(t, known, "-cuts.mode=%s: no such mode", *modeName)
	return m
}

// setUpVoters configures electionVoters. With two Brokers, the first NameServer is the third voter.
func setUpVoters(w *testbed, brokers []string) func(int) map[string]string {
	voters := make([]string, 0, 3)
	for i, name := range brokers {
		voters = append(voters, fmt.Sprintf("%d@%s:10913", i+1, w.Addr(name)))
	}
	if len(brokers) == 2 {
		voters = append(voters, "0@"+w.Addr(first)+":10913")
		m := w.machines[first]
		m.stop()
		m.keys = "electionVoters=" + strings.Join(voters, ";") + "\n"
		m.start()
	}
	return func(broker int) map[string]string {
		return map[string]string{"brokerId": strconv.Itoa(broker + 1), "electionVoters": strings.Join(voters, ";")}
	}
}

// setUpDLedger configures a DLedger group.
func setUpDLedger(w *testbed, brokers []string) func(int) map[string]string {
	if len(brokers) == 2 {
		w.t.Skip("a DLedger group cannot have two members")
	}
	peers := ""
	for i, name := range brokers {
		peers += fmt.Sprintf("n%d-%s:40911;", i, w.Addr(name))
	}
	return func(broker int) map[string]string {
		return map[string]string{"enableDLegerCommitLog": "true", "dLegerGroup": "broker-a", "dLegerPeers": peers, "dLegerSelfId": fmt.Sprint("n", broker)}
	}
}
