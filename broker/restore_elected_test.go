// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/replication"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store/layout"
)

// restore stops the group, and starts it again with the master's store on the first host and new elections.
func (g *syncGroup) restore() {
	master := g.master("<backup>")
	for _, m := range g.members {
		if m != master {
			m.stop()
		}
	}
	master.stop()
	backup := master.dir
	require.NoError(g.t, layout.BeginRestore(vfs.OS, backup))
	for _, name := range []string{"election", "brokerIdentity"} {
		require.NoError(g.t, vfs.RemoveAll(vfs.OS, filepath.Join(backup, name)))
	}
	require.NoError(g.t, layout.FinishRestore(vfs.OS, backup))
	for _, m := range g.members {
		m.dir = g.t.TempDir()
	}
	g.members[0].dir = backup
	if g.controller != nil {
		g.controller.stop()
		g.controller.dir = g.t.TempDir()
		g.startController()
	}
	for _, m := range g.members {
		g.start(m)
		time.Sleep(10 * time.Second)
	}
	if g.controller != nil { // the group is in recovery
		require.NoError(g.t, g.electMaster(1))
	}
	g.awaitInSync(g.members...)
}

func (g *syncGroup) broadcastPull(m *liveMember, clientID string, offset int64) *protocol.Command {
	c := g.staleClient(m, nil)
	body := strings.Replace(heartbeatBody(clientID, "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1)
	require.Equal(g.t, protocol.Success, c.call(protocol.HeartBeat, "", body).Code)
	return c.call(protocol.PullMessage, pullFields("T", offset, ""), "")
}

func TestTheResetsOfARestoreOutlastAFailover(t *testing.T) {
	for _, mode := range []string{"elected", "controller", "dledger"} {
		t.Run(mode, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				g := newSyncGroup(t, mode)
				before := g.master("<old>")
				for _, client := range []string{"current", "late"} {
					g.broadcastPull(before, client, 0)
				}
				g.restore()
				first := g.members[0]
				firstNew := number(t, g.staleClient(first, nil).call(protocol.GetMaxOffset, "topic=T queueId=0", ""), "offset")
				for range 3 {
					require.Equal(t, first, g.master("<new>"))
				}
				require.Equal(t, protocol.Success, g.broadcastPull(first, "current", firstNew).Code)
				time.Sleep(2 * replication.SyncInterval)

				first.stop()
				next := g.master("<after the failover>")
				require.Equal(t, protocol.Success, g.broadcastPull(next, "current", firstNew+2).Code)
				late := g.broadcastPull(next, "late", firstNew+2)
				require.Equal(t, protocol.PullRetryImmediately, late.Code)
				require.Equal(t, firstNew, number(t, late, "nextBeginOffset"))
			})
		})
	}
}

func TestARestoredMasterThatCannotSaveItsResetsAcceptsNoMessage(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g, disk := newMachines(t), vfs.NewMem()
		first := g.members[0]
		first.disk = disk
		require.NoError(t, layout.BeginRestore(disk, first.dir))
		require.NoError(t, layout.FinishRestore(disk, first.dir))
		disk.SetFault(func(op vfs.Op) error {
			if op.Changes() && strings.Contains(op.Name, "consumerOffset.json") && first.logs.contains("a new epoch has begun") {
				return syscall.EIO
			}
			return nil
		})
		for _, m := range g.members {
			g.start(m)
		}
		testkit.Eventually(t, func() bool { return first.logs.contains(replication.ErrResetsUnsaved.Error()) }, "it logs the error")
		time.Sleep(20 * time.Second)
		for _, m := range g.members {
			require.Error(t, g.send(m, "<early>"))
		}
		disk.SetFault(nil)
		require.Equal(t, first, g.master("<one>"))
		require.False(t, layout.IsRestored(disk, first.dir))
	})
}
