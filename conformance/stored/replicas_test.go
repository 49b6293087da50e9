// SPDX-License-Identifier: Apache-2.0

// The states of replica groups with a slave that has joined late, with an acting master, and with a replaced voter.

package stored

import (
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/protocol"
)

// writeLateSlave adds a slave after all messages of a queue have expired. The master then loses its last messages.
func (w *writer) writeLateSlave(p peer) {
	w.start(0)
	w.start(1)
	p.sendAll("Idle", numbered(0, 3))
	w.expireCommitLog(p)
	p.sendAll("Plain", numbered(0, 5))
	w.start(2)
	w.awaitSaved(1, "config/slaves.json", serverAddr(2))
	w.awaitSaved(2, "consumequeue/Idle/0/00000000000000000000", "\x01")
	w.awaitSaved(2, "config/topics.json", "Plain")
	w.kill(1)
	backup := w.backUp()
	w.start(1)
	p.sendAll("Plain", numbered(5, 10))
	w.await("the replication", func() bool { return peer{w.t, p.client, serverAddr(2)}.end("Plain", 0) == 10 })
	w.end((*target.Process).Kill)
	w.restore(backup)
}

func (w *testbed) requireQueueEnd() {
	w.promote(2)
	require.EqualValues(w.t, 3, w.at(2).number(protocol.GetMinOffset, "offset", "topic", "Idle", "queueId", "0"))
	offset, _ := w.at(2).send("Idle", 0, "after the promotion").Field("queueOffset")
	require.Equal(w.t, "3", offset)
}

// requireSlaveKnown checks that the master recovers its messages from a slave that only slaves.json lists.
func (w *testbed) requireSlaveKnown() {
	require.NotContains(w.t, string(w.commitLog(1)), "message 9")
	w.set(2, map[string]string{"namesrvAddr": ""})
	w.start(2)
	w.start(1)
	require.Equal(w.t, numbered(0, 10), w.at(1).bodies("Plain"))
}

var acting = setup{brokers: 2, extra: map[int]map[string]string{
	0: {"supportActingMaster": "true"},
	1: {"enableSlaveActingMaster": "true", "reviveInterval": "3600000"}, // leaves the checkpoints in the revive queue
	2: {"enableSlaveActingMaster": "true", "enableRemoteEscape": "true"},
}}

// writeActingMaster kills a master with an expired pop, which its slave takes from the revive queue and cannot redeliver.
func (w *writer) writeActingMaster(p peer) {
	for id := range 3 {
		w.start(id)
	}
	p.writable(1).sendAll("Popped", numbered(0, 4))
	p.createGroup("unordered")
	w.awaitSaved(2, "config/slaves.json", "rocketdMaster")
	w.awaitSaved(2, "config/subscriptionGroup.json", "unordered")
	bodies, _ := p.popFor(time.Second, "unordered", 2)
	require.Equal(w.t, numbered(0, 2), bodies)
	w.await("the checkpoint", func() bool { return len(glob(w.t, w.dir, "2/consumequeue/rmq_sys_REVIVE_LOG_*/*/*")) > 0 })
	w.kill(1)
	w.awaitSaved(2, "config/popsAtSlave.json", "inQueue")
	w.stop(2)
	w.stop(0)
}

func (w *testbed) requireActingMaster() {
	require.Len(w.t, w.knownBrokers(), 2)
	require.NoError(w.t, w.names.CheckReady(), "the NameServer does not wait for the lost master")
	w.promote(2)
	w.awaitBodies(w.at(2), "%RETRY%unordered_Popped", numbered(0, 2)...)
}

// changedVoters is a group in which Broker 3 has replaced the NameServer as a voter. The others still have the old list.
var changedVoters = setup{brokers: 3, voters: setups["elected"].voters, extra: map[int]map[string]string{
	1: {"electionVoters": setups["voted"].voters},
	2: {"electionVoters": setups["voted"].voters},
}}

func (w *writer) writeChangedVoters(p peer) {
	w.set(0, w.extra[1])
	for id := range 3 {
		w.start(id)
	}
	p.writable(2).sendAll("Plain", numbered(0, 10))
	w.start(3)
	in := w.Installation
	in.Home = w.homes
	text, err := in.Command("mqadmin", "--strict", "voters", "-a", p.addr, "--add", "3@"+host(3)+":"+electionPort, "--remove", "0").CombinedOutput()
	require.NoError(w.t, err, string(text))
	p.writable(3).sendAll("Plain", numbered(10, 20))
	w.end((*target.Process).Kill)
}

func (w *testbed) requireVoters() {
	for id := 1; id <= w.brokers; id++ {
		w.start(id)
	}
	master := w.at(1).writable(w.brokers)
	require.Equal(w.t, numbered(0, 20), master.bodies("Plain"))
	var voters protocol.Voters
	require.NoError(w.t, fastjson.Unmarshal(master.call(protocol.GetVoters, nil).Body, &voters))
	var entries []string
	for _, m := range voters.Members {
		entries = append(entries, m.Entry)
	}
	require.ElementsMatch(w.t, strings.Split(w.voters, ";"), entries)
	w.requireReplicated()
}

// requireReplicaID checks that the NameServer recognizes the former master when it returns as a slave at another address.
func (w *testbed) requireReplicaID() {
	require.Contains(w.t, w.knownBrokers(), "broker-a 0 "+serverAddr(1))
	w.at(0).call(protocol.RegisterBroker, nil, "clusterName", "DefaultCluster", "brokerName", "broker-a", "brokerId", "1", "replicaId", "1",
		"brokerAddr", serverAddr(4), "haServerAddr", host(4)+":17912", "compressed", "false")
	require.ElementsMatch(w.t, []string{"broker-a 1 " + serverAddr(4), "broker-a 2 " + serverAddr(2), "broker-a 3 " + serverAddr(3)}, w.knownBrokers())
}
