// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

var java4Topics = files("store/config/topics.json", `{"dataVersion":{"counter":1,"timestamp":1},"topicConfigTable":{}}`)

func TestMigrateCheckReportsDifferencesOfTheStore(t *testing.T) {
	in := newInstallation(t)
	keys("flushDiskType=SYNC_FLUSH")(in)
	in.write("store/config/topics.json", `{"topicConfigTable":{"T":{"topicName":"T","attributes":{"cleanup.policy":"COMPACTION"}}}}`)
	out, problems := in.check()
	require.Empty(t, problems)
	require.Regexp(t, `\n  - compaction: Consumers .*\n    What to do: `, out)
	require.Contains(t, out, "(proxy-protocol)\n")
	require.NotContains(t, out, "controller-mode-acks")
}

func TestMigrateCheckFailsIfAJava4MasterWouldStopWaitingForItsSlave(t *testing.T) {
	in := newInstallation(t)
	keys("brokerRole=SYNC_MASTER")(in)
	out, problems := in.check()
	require.Empty(t, problems, "5.x does not wait either")
	require.Contains(t, out, "java4-sync-master: ")

	java4Topics(in)
	out, problems = in.check()
	require.Len(t, problems, 1, out)
	require.Contains(t, problems[0], "set inSyncReplicas=2")

	cmd := in.command("migrate", "check")
	cmd.Env = append(cmd.Env, "ROCKETD_IN_SYNC_REPLICAS=1")
	require.NoError(t, cmd.Run())

	keys("inSyncReplicas=1")(in)
	out, problems = in.check()
	require.Empty(t, problems)
	require.NotContains(t, out, "java4-sync-master")
}

func TestStartWarnsOfDefaultsThatDifferFromJava4(t *testing.T) {
	for id, change := range map[string]func(*installation){
		"java4-sync-master":  keys("brokerRole=SYNC_MASTER"),
		"java4-slave-read":   keys("brokerRole=SLAVE\nbrokerId=1"),
		"java4-txn-interval": all(java4Topics, files("store/consumequeue/RMQ_SYS_TRANS_HALF_TOPIC/0/ignored", "")),
	} {
		t.Run(id, func(t *testing.T) {
			in := newInstallation(t)
			change(in)
			out, stop := in.start("boot success", "broker")
			require.NotNil(t, stop, out)
			stop()
			require.Contains(t, out, "warning: "+id+": ")
		})
	}
}
