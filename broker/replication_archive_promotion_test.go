// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store/archive"
)

const archiveInStore = "/store/archive"

func firstPullFields(topic string) string {
	return "consumerGroup=G queueId=0 queueOffset=0 maxMsgNums=32 sysFlag=4 commitOffset=0 suspendTimeoutMillis=0 subscription=* subVersion=0 topic=" + topic
}

// promoteWithoutObjects promotes a new slave that has failed to copy its master's objects.
func promoteWithoutObjects(t *testing.T, fail func(*virtualPair)) *virtualPair {
	p := newPairWithoutSlave(t)
	fail(p)
	p.runSlave()
	p.awaitSlaveRecords()
	time.Sleep(15 * time.Second)
	require.NoError(t, p.master.stop())
	_ = p.slave.stop() // it may report the fault
	p.slaveDisk.SetFault(nil)
	p.denied.Store(0)
	p.masterDisk, p.slaveDisk = p.slaveDisk, p.masterDisk
	p.startStaticMaster()
	return p
}

func failCopies(p *virtualPair) { p.failSlaveArchive(archiveInStore + "/") }

func (p *virtualPair) startStaticMaster() {
	p.master = p.run(p.masterDisk, func(*Config) {})
	time.Sleep(2 * time.Minute)
}

func (p *virtualPair) pullFirst(topic string) *protocol.Command {
	return p.callAt("0.0.0.0:10911", protocol.PullMessage, firstPullFields(topic))
}

func (p *virtualPair) requireConsumersWait() {
	p.t.Helper()
	for _, topic := range []string{"T", "Idle"} {
		resp := p.pullFirst(topic)
		require.Contains(p.t, resp.Remark, "promoted before it had its master's objects", "%s: code %d", topic, resp.Code)
		offset, _ := p.mustCall(protocol.GetMinOffset, "queueId=0 topic="+topic, "").Field("offset")
		require.Equal(p.t, "0", offset, topic)
	}
}

func (p *virtualPair) awaitFirstMessages(code int32) {
	p.t.Helper()
	time.Sleep(2 * time.Minute)
	for _, topic := range []string{"T", "Idle"} {
		resp := p.pullFirst(topic)
		require.Equal(p.t, code, resp.Code, "%s: %s", topic, resp.Remark)
	}
	require.Empty(p.t, p.master.archive.Report().Error)
}

func (p *virtualPair) takeOver(options archive.TakeoverOptions) error {
	contents, err := archive.ReadContents(p.t.Context(), archive.NewDirectory(p.masterDisk, archiveInStore))
	require.NoError(p.t, err)
	return contents.RequestTakeover(p.masterDisk, "/store", options)
}

func TestASlaveThatIsPromotedWithoutItsMastersObjectsSkipsNoMessages(t *testing.T) {
	const lacksPermission = "it may not poll the metadata version"
	for name, fail := range map[string]func(*virtualPair){
		"it cannot save the objects": failCopies,
		lacksPermission:              func(p *virtualPair) { p.denied.Store(protocol.ExchangeBrokerHAInfo) },
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := promoteWithoutObjects(t, fail)
				p.requireConsumersWait()
				require.True(t, p.master.archive.Report().LacksObjects)
				p.send("T", 1)
				require.NoError(t, p.master.stop())
				p.startStaticMaster()
				p.requireConsumersWait()
				require.ErrorContains(t, p.takeOver(archive.TakeoverOptions{Force: true}), "--drop-missing")

				files, err := p.slaveDisk.List(archiveInStore)
				require.NoError(t, err)
				require.NoError(t, p.masterDisk.MkdirAll(archiveInStore))
				for _, file := range files {
					data, err := vfs.ReadFile(p.slaveDisk, archiveInStore+"/"+file.Name)
					require.NoError(t, err)
					require.NoError(t, vfs.WriteFile(p.masterDisk, archiveInStore+"/"+file.Name, data))
				}
				time.Sleep(2 * time.Minute)
				require.True(t, p.master.archive.Report().LacksObjects, "a directory needs the takeover")
				if err := p.takeOver(archive.TakeoverOptions{}); name == lacksPermission { // it has not got the store's ID
					require.ErrorContains(t, err, "--force")
					require.NoError(t, p.takeOver(archive.TakeoverOptions{Force: true}))
				} else {
					require.NoError(t, err)
				}
				p.awaitFirstMessages(protocol.Success)
				require.NoError(t, p.master.stop())
				p.startStaticMaster()
				p.awaitFirstMessages(protocol.Success)
			})
		})
	}
}

func TestAPromotedSlaveGivesUpItsMastersObjectsOnRequest(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := promoteWithoutObjects(t, failCopies)
		require.NoError(t, p.takeOver(archive.TakeoverOptions{DropMissing: true}))
		p.awaitFirstMessages(protocol.PullOffsetMoved)

		logStart := p.master.store.Marks().Min
		p.requestExpiry()
		testkit.Eventually(t, func() bool { return p.master.store.Marks().Min > logStart }, "uploads and retention continue")
		p.mustCall(protocol.PullMessage, firstPullFields("T")+" queueOffset=3", "")
	})
}

func TestAPromotedSlaveCopiesTheObjectsWhenItsFormerMasterIsBack(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := promoteWithoutObjects(t, failCopies)
		for range 2 {
			p.runSlave()
			p.awaitInSync(1)
			require.NoError(t, p.master.stop())
			require.NoError(t, p.slave.stop())
			p.masterDisk, p.slaveDisk = p.slaveDisk, p.masterDisk
			p.startStaticMaster()
			p.awaitFirstMessages(protocol.Success)
		}
	})
}

func TestANewSlaveOfAMasterWithoutObjectsIsInSyncButSkipsNoMessages(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := promoteWithoutObjects(t, failCopies)
		p.slaveDisk = vfs.NewMem()
		p.runSlave()
		p.awaitInSync(1)
		p.denied.Store(protocol.ExchangeBrokerHAInfo) // the master must not pass for one without an archive
		require.NoError(t, p.master.stop())
		p.startStaticMaster()
		require.NoError(t, p.master.stop())
		require.NoError(t, p.slave.stop())
		p.masterDisk = p.slaveDisk
		p.startStaticMaster()
		p.requireConsumersWait()
	})
}

func TestASlaveOfAReadOnlyArchiveSkipsNoMessagesWhenItIsElected(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			objects := t.TempDir()
			m.configure = func(c *Config) {
				shortRetention(c)
				c.ArchiveURL, c.ArchiveReservedTime = objects, 1000
			}
			g.start(m)
		}
		g.master("<one>")
		g.awaitAllInSync()
		for range 3 {
			g.master(strings.Repeat("x", 3000))
		}
		time.Sleep(time.Minute) // retention starts after a delay
		for _, m := range g.members {
			// The file system's clock is ahead of the virtual one.
			require.NoError(t, os.Chtimes(filepath.Join(m.dir, "commitlog", "00000000000000000000"), time.Time{}, time.Now().Add(-time.Hour)))
			g.mustAdmin(m, protocol.DeleteExpiredCommitLog, "", "")
			testkit.Eventually(t, func() bool { return m.current.Load().store.Marks().Min > 0 }, "only the archive has the first messages")
		}

		for _, m := range slices.Backward(g.members) { // the master stops last, so that it hands nothing over
			m.stop()
			require.NoError(t, archive.MarkAsCopy(vfs.OS, m.dir))
		}
		rebuilt := g.members[2]
		cfg, _ := g.config(rebuilt)
		require.NoError(t, os.RemoveAll(cfg.ArchiveURL))
		rebuilt.dir = t.TempDir()
		for _, m := range g.members {
			g.start(m)
		}
		g.master("<two>")
		g.awaitAllInSync()
		first := g.elected()
		require.True(t, first.current.Load().archive.Report().ReadOnly)
		g.mustAdmin(first, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		g.mustAdmin(first, protocol.PullMessage, firstPullFields("T"), "")

		require.NoError(t, g.tryElect(rebuilt.current.Load().replication.ReplicaID()))
		require.Equal(t, rebuilt, g.master("<three>"))
		time.Sleep(time.Minute)
		_, err := g.admin(rebuilt, protocol.PullMessage, firstPullFields("T"), "")
		require.ErrorContains(t, err, "promoted before it had its master's objects")
	})
}
