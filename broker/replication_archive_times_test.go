// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/storage/archive"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store"
	"rocketd/vfs"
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

		require.NoError(t, p.master.stop())
		p.startStaticMaster()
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

// memoryBucket hides an upload's file from the directory, which would rename it.
type memoryBucket struct{ archive.Objects }

func (b memoryBucket) Put(ctx context.Context, name string, from io.ReaderAt, size int64) error {
	return b.Objects.Put(ctx, name, io.NewSectionReader(from, 0, size), size)
}

func (p *virtualPair) runWithBucket(disk *vfs.Mem, bucket memoryBucket, change func(*Config)) *liveBroker {
	deps := Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.dial, Log: zerolog.New(&p.logs), Intercept: p.count}
	deps.OpenBucket = func(archive.Bucket) (archive.Objects, error) { return bucket, nil }
	return startBroker(p.t, &p.network, deps, func(c *Config) {
		c.ArchiveURL, c.ArchiveReservedTime = "s3://bucket", 1000
		shortRetention(c)
		change(c)
	})
}

// newPairWithBucketOnMaster returns a slave that has deleted a file before its master archived it.
func newPairWithBucketOnMaster(t *testing.T) (*virtualPair, memoryBucket) {
	p, bucket := newPairWithoutArchive(t), memoryBucket{archive.NewDirectory(vfs.NewMem(), "/bucket")}
	p.deleteSlavesFirstFile()
	require.NoError(t, p.master.stop())
	p.master = p.runWithBucket(p.masterDisk, bucket, func(*Config) {})
	p.requestExpiry()
	time.Sleep(2 * time.Minute)
	require.Contains(t, p.logs.String(), "this slave does not use its master's bucket")
	require.EqualValues(t, 1, p.slave.archive.Report().Damaged)
	return p, bucket
}

func TestASlaveWithoutItsMastersBucketSkipsNoMessagesWhenItIsPromoted(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, bucket := newPairWithBucketOnMaster(t)
		p.promoteSlave()
		require.Contains(t, p.pullFirst("T").Remark, "the archive is unavailable")

		require.NoError(t, p.master.stop())
		p.master = p.runWithBucket(p.masterDisk, bucket, func(*Config) {})
		time.Sleep(5 * time.Minute)
		p.awaitFirstMessages(protocol.Success)
	})
}

func TestASlaveFindsItsMissingObjectsOnceItHasItsMastersBucket(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, bucket := newPairWithBucketOnMaster(t)
		p.requireSlaveJoinsBucket(bucket)
	})
}

func (p *virtualPair) requireSlaveJoinsBucket(bucket memoryBucket) {
	p.t.Helper()
	require.NoError(p.t, p.slave.stop())
	p.slave = p.runWithBucket(p.slaveDisk, bucket, func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" })
	p.slave.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
	time.Sleep(2 * time.Minute)
	report := p.slave.archive.Report()
	require.Empty(p.t, report.Error)
	require.Zero(p.t, report.Damaged)
	require.Equal(p.t, p.master.archive.Report().Objects, report.Objects)
}

func TestTheMasterCanGetABucketBeforeItsSlave(t *testing.T) {
	for name, knowsOfBucket := range map[string]bool{"the slave knows of it": true, "the slave archives to its disk": false} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p, bucket := newPairWithoutArchive(t), memoryBucket{archive.NewDirectory(vfs.NewMem(), "/bucket")}
				require.NoError(t, p.master.stop())
				if !knowsOfBucket {
					p.denied.Store(protocol.ExchangeBrokerHAInfo)
				}
				p.master = p.runWithBucket(p.masterDisk, bucket, func(c *Config) { c.ArchiveUploadIntervalSeconds = 10 })
				time.Sleep(time.Minute)
				p.fillCommitLogFile() // of which the master has already uploaded a part
				time.Sleep(time.Minute)
				require.Equal(t, knowsOfBucket, !p.slave.archive.InUse())
				p.denied.Store(0)
				p.requireSlaveJoinsBucket(bucket)
			})
		})
	}
}
