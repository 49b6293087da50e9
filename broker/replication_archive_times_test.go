// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store/archive"
)

// newPairWithoutArchive returns Brokers without archive keys. The messages of T and Idle are in a full commit log file.
func newPairWithoutArchive(t *testing.T) *virtualPair {
	p := newSyncPair(t, shortRetention)
	p.send("Idle", 2)
	p.fillCommitLogFile()
	return p
}

func (p *virtualPair) restartMasterWith(times ArchiveSettings) {
	require.NoError(p.t, p.master.stop())
	p.master = p.run(p.masterDisk, func(c *Config) { c.ArchiveSettings = times })
	time.Sleep(time.Minute)
}

func (p *virtualPair) deleteSlavesFirstFile() {
	p.t.Helper()
	time.Sleep(time.Minute) // retention starts after a delay
	require.Equal(p.t, protocol.Success, p.callSlave(protocol.DeleteExpiredCommitLog, "").Code)
	testkit.EventuallyWithin(p.t, time.Minute, func() bool { return p.slave.store.Marks().Min > 0 }, "the slave deletes its first file")
}

func (p *virtualPair) promoteSlave() {
	require.NoError(p.t, p.master.stop())
	require.NoError(p.t, p.slave.stop())
	p.masterDisk, p.slaveDisk = p.slaveDisk, p.masterDisk
	p.startStaticMaster()
}

func TestASlaveArchivesByItsMastersTimes(t *testing.T) {
	for key, times := range map[string]ArchiveSettings{"reserved": {ArchiveReservedTime: 1000}, "unconsumed": {ArchiveUnconsumedTime: 1000}} {
		for name, cutOff := range map[string]func(*virtualPair){
			"without a connection": func(p *virtualPair) { p.rejected.Store(protocol.GetAllTopicConfig) },
			"without permission":   func(p *virtualPair) { p.denied.Store(protocol.GetBrokerConfig) },
		} {
			t.Run(key+" "+name, func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					p := newSyncPair(t, shortRetention)
					p.restartMasterWith(times)
					require.Contains(t, p.logs.String(), "this slave archives by its master's longer retention times")
					p.send("Idle", 2)
					p.fillCommitLogFile()
					time.Sleep(time.Second)
					require.NoError(t, p.slave.stop())
					cutOff(p)
					p.runSlave()
					p.deleteSlavesFirstFile()

					p.promoteSlave()
					p.awaitFirstMessages(protocol.Success)
					require.Contains(t, p.logs.String(), "this master archives for a shorter time than its former master")
				})
			})
		}
	}
}

func TestASlaveStopsArchivingWhenItsMastersTimesAreRemoved(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutArchive(t)
		p.restartMasterWith(ArchiveSettings{ArchiveUnconsumedTime: 1000})
		p.restartMasterWith(ArchiveSettings{})
		p.deleteSlavesFirstFile()
		require.Equal(t, "3", p.slaveMinOffset())
	})
}

func TestAPromotedSlaveArchivesByItsOwnTimes(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutArchive(t)
		p.restartMasterWith(ArchiveSettings{ArchiveUnconsumedTime: 1000})
		p.promoteSlave()
		p.requestExpiry()
		time.Sleep(time.Minute)
		require.Equal(t, protocol.PullOffsetMoved, p.pullFirst("T").Code)

		require.Contains(t, p.master.archive.FormerTimes(), "archiveUnconsumedTime=1000")
		require.NoError(t, p.master.stop())
		p.startStaticMaster()
		require.Empty(t, p.master.archive.FormerTimes())
		require.Equal(t, 1, strings.Count(p.logs.String(), "shorter time than its former master"))
	})
}

func TestASlaveSoonCopiesWhatItsMasterArchivesOfAFileThatItHasDeleted(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutArchive(t)
		p.deleteSlavesFirstFile()
		p.restartMasterWith(ArchiveSettings{ArchiveUnconsumedTime: 1000})
		require.Equal(t, "3", p.slaveMinOffset())
		p.requestExpiry()
		testkit.EventuallyWithin(t, time.Minute, func() bool { return p.master.store.Marks().Min > 0 }, "the master deletes the file")
		time.Sleep(15 * time.Second) // a round of the slave's archive
		require.Equal(t, "0", p.slaveMinOffset())
		time.Sleep(time.Minute)
		p.promoteSlave()
		p.awaitFirstMessages(protocol.Success)
	})
}

func TestASlaveWithAReadOnlyAccountArchivesByItsMastersTimes(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutArchive(t)
		p.denied.Store(protocol.ExchangeBrokerHAInfo)
		p.restartMasterWith(ArchiveSettings{ArchiveReservedTime: 1000})
		require.True(t, p.slave.archive.InUse(), "it archives a full file before retention needs that")
		p.deleteSlavesFirstFile()
		require.NoError(t, p.slave.CheckInSync(t.Context()))
		p.promoteSlave()
		p.awaitFirstMessages(protocol.Success)
	})
}

func TestASlaveKeepsItsOwnTimesIfTheyAreLonger(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPairWithoutArchive(t)
		p.restartMasterWith(ArchiveSettings{ArchiveReservedTime: 1, ArchiveUnconsumedTime: 1})
		for _, times := range []ArchiveSettings{{ArchiveReservedTime: 1000}, {ArchiveUnconsumedTime: 1000}} {
			require.NoError(t, p.slave.stop())
			p.change = func(c *Config) {
				shortRetention(c)
				c.ArchiveSettings = times
			}
			p.runSlave()
			time.Sleep(time.Minute)
			want := archive.Times{ReservedHours: max(times.ArchiveReservedTime, 1), UnconsumedHours: max(times.ArchiveUnconsumedTime, 1)}
			require.Equal(t, want, p.slave.archive.Times())
		}
	})
}
