// SPDX-License-Identifier: Apache-2.0

package controllermode

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// demotion is a group whose Java master learns of an election only from the test.
type demotion struct {
	*group
	master, slave *replica
}

func newDemotion(t *testing.T, masterKeys map[string]string) demotion {
	t.Helper()
	requireFull(t)
	g := newGroupWith(t, target.Java, map[string]string{"notifyBrokerRoleChanged": "false"})
	masterKeys["syncBrokerMetadataPeriod"] = "3600000"
	d := demotion{group: g, master: g.add("a", target.Java, masterKeys)}
	g.awaitRoles(d.master)
	g.createTopic(d.master, topic, 1)
	d.slave = g.add("b", target.Binary, map[string]string{"syncBrokerMetadataPeriod": "100"})
	g.awaitRoles(d.master, d.slave)
	return d
}

// notifyMaster sends the controller's notification of the last election to the former master.
func (d demotion) notifyMaster() {
	d.t.Helper()
	state, err := d.state()
	require.NoError(d.t, err)
	id := fmt.Sprint(state.MasterBrokerID)
	_, err = d.call(d.master.Addr, request(protocol.NotifyBrokerRoleChanged, "masterBrokerId", id, "masterAddress", state.MasterAddr,
		"masterEpoch", fmt.Sprint(state.MasterEpoch), "syncStateSetEpoch", fmt.Sprint(state.SyncStateSetEpoch)), `{"syncStateSet":[`+id+`]}`)
	require.NoError(d.t, err)
}

func (d demotion) setMasterKey(key, value string) {
	d.t.Helper()
	_, err := d.call(d.master.Addr, request(protocol.UpdateBrokerConfig), key+"="+value)
	require.NoError(d.t, err)
}

// Apache RocketMQ 5.5.1 stops waiting for a slave that disconnects, even if the controller has elected that slave.
func TestAReplacedJavaMasterAcknowledgesNothingAlone(t *testing.T) {
	d := newDemotion(t, map[string]string{"slaveTimeout": "1000"})
	d.elect(d.slave)
	d.awaitRoles(d.slave)
	require.ErrorContains(t, d.send(d.master.Addr, topic, "only on a", ""), fmt.Sprintf("code %d", protocol.FlushSlaveTimeout))

	d.notifyMaster()
	d.awaitRoles(d.slave, d.master)
	d.awaitSameLog(d.slave, d.master)
}

// Apache RocketMQ 5.5.1 acknowledges the sends that wait for a slave when it becomes a slave itself.
func TestAnElectedSlaveCopiesWhatJavaAcknowledgedAtItsDemotion(t *testing.T) {
	d := newDemotion(t, map[string]string{"slaveTimeout": "60000"})
	require.NoError(t, d.send(d.master.Addr, topic, "replicated", ""))
	d.setMasterKey("maxHaTransferByteInSecond", "100")
	d.setMasterKey("haFlowControlEnable", "true")
	body := strings.Repeat("x", 16000)
	sent := make(chan error, 1)
	go func() { sent <- d.send(d.master.Addr, topic, body, "") }()
	d.await("the master has stored the message", func() error { return errorUnless(d.hasInLog(d.master, body), "it has not") })

	require.NoError(t, syscall.Kill(d.slave.PID(), syscall.SIGSTOP))
	d.elect(d.slave)
	d.notifyMaster()
	require.NoError(t, <-sent)
	require.False(t, d.hasInLog(d.slave, body))
	d.setMasterKey("haFlowControlEnable", "false")
	require.NoError(t, syscall.Kill(d.slave.PID(), syscall.SIGCONT))

	d.awaitRoles(d.slave, d.master)
	stored, err := d.stored(d.slave, topic)
	require.NoError(t, err)
	require.Equal(t, 1, stored[body], "copies of the acknowledged message")
	d.awaitSameLog(d.slave, d.master)
}

// A slave that stops is not replaced by an election, so its master must not wait for it.
func TestAJavaMasterDoesNotWaitForAStoppedSlave(t *testing.T) {
	d := newDemotion(t, map[string]string{"haMaxTimeSlaveNotCatchup": "3600000"})
	require.NoError(t, d.slave.Stop())
	d.awaitRoles(d.master)
}
