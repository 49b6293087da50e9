// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// voterStates returns what GET_VOTERS shows, as in "1 leader in-sync;2 voter;".
func (g *memberGroup) voterStates(master *liveMember) string {
	var all protocol.Voters
	require.NoError(g.t, fastjson.Unmarshal([]byte(g.mustAdmin(master, protocol.GetVoters, "", "")), &all))
	var text strings.Builder
	for _, m := range all.Members {
		text.WriteString(m.ID + " " + m.Role + map[bool]string{true: " in-sync"}[*m.InSync] + ";")
	}
	return text.String()
}

func TestABrokerIsReplacedOnline(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		four := &liveMember{host: "10.0.0.4", dir: t.TempDir(), disk: vfs.OS, logs: new(logBuffer)}
		g.members = append(g.members, four)
		one, two, three := g.members[0], g.members[1], g.members[2]
		for _, m := range g.members {
			m.configure = func(c *Config) { c.InSyncReplicas = 2 }
			cfg, deps := g.config(m)
			if cfg.ElectionVoters = voters; m == four {
				cfg.ElectionVoters += ";4@10.0.0.4:10913"
			}
			var err error
			m.Member, err = NewMember(cfg, deps, newVote)
			require.NoError(t, err)
			g.run(m, m.Run)
		}
		require.Equal(t, one, g.master("<one>"))
		await := func(states string) {
			t.Helper()
			testkit.Eventually(t, func() bool { return g.voterStates(one) == states }, states)
		}
		update := func(fields string) error {
			_, err := g.admin(one, protocol.UpdateVoters, fields, "")
			return err
		}
		require.ErrorContains(t, update("add=4"), "add a voter as id@host:port")
		require.NoError(t, update("add=4@10.0.0.4:10913"))
		await("1 leader in-sync;2 voter in-sync;3 voter in-sync;4 voter in-sync;")
		require.ErrorContains(t, update("remove=1"), "first move that role")

		require.NoError(t, update("remove=3"))
		testkit.Eventually(t, func() bool { return one.logs.contains(`"before":4,"now":3`) }, "a removed Broker leaves the SyncStateSet although it runs")
		testkit.Eventually(t, func() bool {
			err := three.CheckInSync(t.Context())
			return err != nil && strings.Contains(err.Error(), "not a member")
		}, "the removed Broker learns of its removal")
		two.stop()
		await("1 leader in-sync;2 voter;4 voter in-sync;")
		require.ErrorContains(t, update("remove=4"), "fewer replicas would be in sync than inSyncReplicas=2")

		g.start(two) // with the outdated key
		await("1 leader in-sync;2 voter in-sync;4 voter in-sync;")
		g.mustAdmin(one, protocol.ControllerElectMaster, "brokerName=broker-a brokerId=4 clusterName=DefaultCluster designateElect=true", "")
		one.stop()
		require.Equal(t, four, g.master("<two>"))
		require.True(t, bytes.Contains(four.commitLog(t), []byte("<one>")))
	})
}

func TestTheOnlyInSyncReplicaIsNotRemoved(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		g.mustAdmin(g.members[0], protocol.UpdateBrokerConfig, "", "inSyncReplicas=1")
		g.stallReplication(true)
		testkit.Eventually(t, func() bool {
			return g.send(g.members[0], "<two>") == nil && g.voterStates(g.members[0]) == "1 leader in-sync;2 voter;3 voter;"
		}, "the slaves leave the SyncStateSet")
		_, err := g.admin(g.members[0], protocol.UpdateVoters, "remove=1", "")
		require.ErrorContains(t, err, "broker 1 is the only in-sync replica")
	})
}
