// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/i18n"
)

func TestAMissingSlavesErrorIsQuoted(t *testing.T) {
	p := newFixture()
	p.slave.Status = map[string]string{diagnostics.Field: `{"replicationError":"connection refused"}`}
	p.responses = map[int32]*protocol.Command{protocol.GetBrokerHAStatus: {Body: []byte(`{"haConnectionInfo":[]}`)}}
	p.diagnose(0)
	require.Equal(t, "watch slave-missing", p.diagnose(time.Minute))
	require.Contains(t, i18n.English.Text(p.last.Findings[0].Evidence), "The slave slave:1 reports: connection refused.")
}

func TestAMasterThatLacksItsSlaveNamesTheCommandAndTheStraySlave(t *testing.T) {
	p := newFixture()
	body := `{"slaveNotAvailable":true,"haConnectionInfo":[{"addr":"stray:4711","uncounted":true}]}`
	p.responses = map[int32]*protocol.Command{protocol.GetBrokerHAStatus: {Body: []byte(body)}}
	p.diagnose(0)
	require.Equal(t, "watch slave-missing", p.diagnose(time.Minute))
	require.Contains(t, i18n.English.Text(p.last.Findings[0].Evidence), "stray:4711 replicates, but is not a registered")
	require.Contains(t, i18n.English.Text(p.last.Findings[0].Remedy), "mqadmin forgetSlave -b master:1")
}

func TestASlaveThatStaysSlowIsNamed(t *testing.T) {
	p := newFixture()
	slowFor := func(ms string) string {
		body := `{"haConnectionInfo":[{"slow":{"brokerId":1,"delayMillis":70,"evicted":true,"durationMillis":` + ms + `}}]}`
		p.responses = map[int32]*protocol.Command{protocol.GetBrokerHAStatus: {Body: []byte(body)}}
		p.diagnose(time.Minute)
		return p.diagnose(time.Minute)
	}
	require.Empty(t, slowFor("500"))
	require.Equal(t, "watch slave-behind", slowFor("30000"))
	require.Contains(t, i18n.English.Text(p.last.Findings[0].Evidence), "slave:1 (ID 1) acknowledges messages 70 ms later")
}

func TestTheKeysThatKeepASlowSlaveInSyncAreNamed(t *testing.T) {
	for config, want := range map[string]string{
		"inSyncReplicas=2": `network\.$`,
		"inSyncReplicas=1\nminInSyncReplicas=2\nenableControllerMode=true": `network\.$`,
		"inSyncReplicas=1\nminInSyncReplicas=2":                            "set inSyncReplicas=2 on",
		"inSyncReplicas=2\nallAckInSyncStateSet=true":                      "set allAckInSyncStateSet=false on",
		"inSyncReplicas=1\nallAckInSyncStateSet=true":                      "set allAckInSyncStateSet=false, inSyncReplicas=2 on",
	} {
		p := newFixture()
		p.master.Config = config
		body := `{"haConnectionInfo":[{"inSync":true,"slow":{"brokerId":1,"durationMillis":30000}}]}`
		p.responses = map[int32]*protocol.Command{protocol.GetBrokerHAStatus: {Body: []byte(body)}}
		p.diagnose(time.Minute)
		require.Equal(t, "watch slave-behind", p.diagnose(time.Minute), config)
		require.Regexp(t, want, i18n.English.Text(p.last.Findings[0].Remedy), config)
	}
}

func TestASlaveThatNeverHadAMasterMayHaveAnotherBrokerName(t *testing.T) {
	for end, want := range map[string]string{"0": "brokerName probably differs", "100": "Start the master"} {
		p := newFixture()
		p.slave.Name, p.slave.Status = "a-slave", map[string]string{"commitLogMaxOffset": end}
		p.diagnose(0)
		require.Equal(t, "wrong no-master", p.diagnose(time.Minute))
		require.Contains(t, i18n.English.Text(p.last.Findings[0].Remedy), want)
	}
}
