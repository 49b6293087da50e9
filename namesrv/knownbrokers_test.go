// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// knownBrokerStates returns the address and state of each remembered Broker.
func (f *fixture) knownBrokerStates() map[string]string {
	var info diagnostics.ClusterInfo
	require.NoError(f.t, fastjson.Unmarshal(f.must(protocol.GetBrokerClusterInfo, map[string]string{diagnostics.Field: "true"}, nil).Body, &info))
	states := map[string]string{}
	for _, m := range info.Report.Members {
		states[m.Addr] = m.State
	}
	return states
}

func TestAbsentBrokersAreRememberedOverARestart(t *testing.T) {
	f := newServer(t)
	killed, stopped := broker{name: "a", addr: "a:1", peer: &fakePeer{id: 7}}, broker{name: "b", addr: "b:1"}
	for _, b := range []broker{killed, stopped, {name: "c", addr: "c:1"}} {
		f.mustRegister(b)
	}
	f.peerClosed(killed.peer)
	f.must(protocol.UnregisterBroker, stopped.header(), nil)
	require.Equal(t, map[string]string{"a:1": "lost", "b:1": "stopped", "c:1": "registered"}, f.knownBrokerStates())
	require.NotContains(t, string(f.must(protocol.GetBrokerClusterInfo, nil, nil).Body), "a:1", "other clients see no difference")

	require.NoError(t, f.registry.known.save(f.knownBrokersFile))
	f = openServer(t, f.files)
	f.mustRegister(broker{name: "c", addr: "c:1"})
	require.Equal(t, map[string]string{"a:1": "awaited", "b:1": "stopped", "c:1": "registered"}, f.knownBrokerStates())
}

func TestABrokerAtANewAddressReplacesItsOldEntry(t *testing.T) {
	f := newServer(t)
	master := broker{name: "a", addr: "old:1", peer: &fakePeer{id: 7}}
	f.mustRegister(master)
	f.peerClosed(master.peer)
	f.mustRegister(broker{name: "a", addr: "slave:1", id: 2})
	require.Equal(t, map[string]string{"old:1": "lost", "slave:1": "registered"}, f.knownBrokerStates(), "a new slave does not replace the master")
	f.mustRegister(broker{name: "a", addr: "slave:1"})
	require.Equal(t, "lost", f.knownBrokerStates()["old:1"], "nor does an election")
	f.mustRegister(broker{name: "a", addr: "new:1", id: 1})
	require.Equal(t, map[string]string{"new:1": "registered", "slave:1": "registered"}, f.knownBrokerStates())
}

func TestElectedReplicasAtNewAddressesReplaceTheirOldEntries(t *testing.T) {
	f := newServer(t)
	replica := func(addr string, id int64, replicaID string) broker {
		return broker{name: "a", addr: addr, id: id, fields: map[string]string{diagnostics.ReplicaIDField: replicaID}}
	}
	for _, b := range []broker{replica("old1:1", 0, "1"), replica("old2:1", 2, "2"), replica("old3:1", 3, "3")} {
		f.mustRegister(b)
	}
	f = f.restart()
	for _, b := range []broker{replica("new1:1", 1, "1"), replica("new2:1", 0, "2"), replica("new3:1", 3, "3")} {
		f.mustRegister(b)
	}
	require.Equal(t, map[string]string{"new1:1": "registered", "new2:1": "registered", "new3:1": "registered"}, f.knownBrokerStates())
}

func TestKnownBrokersAreBounded(t *testing.T) {
	f := newServer(t)
	for i := range maxAbsentMembers + 5 {
		b := broker{name: fmt.Sprint("b", i), addr: fmt.Sprint("host", i, ":1")}
		f.mustRegister(b)
		f.must(protocol.UnregisterBroker, b.header(), nil)
		f.clock.Advance(1e6)
	}
	states := f.knownBrokerStates()
	require.Len(t, states, maxAbsentMembers)
	require.NotContains(t, states, "host4:1")
	require.Contains(t, states, "host5:1")
}

func TestOnlyValidNamesAreRecordedAsMissingTopics(t *testing.T) {
	f := newServer(t)
	for _, topic := range []string{"orders", "log in at https://example.com", "%RETRY%billing"} {
		f.call(protocol.GetRouteInfoByTopic, map[string]string{"topic": topic}, nil)
	}
	recorded := f.noRoute.Report(f.clock.Now())
	require.Len(t, recorded, 1)
	require.Equal(t, "orders", recorded[0].Topic)
}

func TestTheEvidenceOfALostStoreSurvivesAReconnectButNotADrain(t *testing.T) {
	known := &knownBrokers{members: map[knownBrokerKey]*knownBroker{}}
	register := func(nonEmptyMs int64) (formerMs int64) {
		known.join(&registration{name: "a", nonEmptyMs: nonEmptyMs})
		known.setNonEmpty("a", "", nonEmptyMs)
		return known.list(0)[0].FormerNonEmptyMs
	}
	require.Zero(t, register(5))
	require.EqualValues(t, 5, register(0))
	known.leave("a", "", diagnostics.Lost, 0)
	require.EqualValues(t, 5, register(9))
	require.Zero(t, register(-1))
	require.Zero(t, register(0))
}

func TestScaleOutIgnoresDrainedAndLongAbsentGroups(t *testing.T) {
	f := newServer(t)
	clock := f.clock // a restart replaces it
	absent := func() map[string]bool { return f.registry.known.absentWith("New", clock.Now().UnixMilli()) }
	peer := &fakePeer{id: 7}
	f.mustRegister(broker{name: "down", addr: "a:1", peer: peer})
	f.mustRegister(broker{name: "drained", addr: "b:1", peer: peer, fields: map[string]string{diagnostics.NonEmptyField: "-1"}})
	f.peerClosed(peer)
	require.Empty(t, absent(), "no group had the topic")

	clock.Advance(maxAbsence / 2)
	f = f.restart()
	require.Equal(t, map[string]bool{"down": true}, absent(), "its topics are unknown now")
	clock.Advance(maxAbsence / 2)
	require.Empty(t, absent())
}
