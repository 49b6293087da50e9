// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store"
	"rocketd/store/archive"
)

// memoryBucket hides an upload's file from the directory, which would rename it.
type memoryBucket struct{ archive.Objects }

func newMemoryBucket() memoryBucket {
	return memoryBucket{archive.NewDirectory(vfs.NewMem(), "/bucket")}
}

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
	p, bucket := newPairWithoutArchive(t), newMemoryBucket()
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

func (p *virtualPair) restartSlaveWithBucket(bucket memoryBucket) {
	require.NoError(p.t, p.slave.stop())
	p.slave = p.runWithBucket(p.slaveDisk, bucket, func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" })
	p.slave.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
	time.Sleep(2 * time.Minute)
}

func (p *virtualPair) requireSlaveJoinsBucket(bucket memoryBucket) {
	p.t.Helper()
	p.restartSlaveWithBucket(bucket)
	require.NoError(p.t, p.slave.CheckInSync(p.t.Context()))
	report := p.slave.archive.Report()
	require.Empty(p.t, report.Error)
	require.Zero(p.t, report.Damaged)
	require.Equal(p.t, p.master.archive.Report().Objects, report.Objects)
}

func TestTheMasterCanGetABucketBeforeItsSlave(t *testing.T) {
	for name, knowsOfBucket := range map[string]bool{"the slave knows of it": true, "the slave archives to its disk": false} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p, bucket := newPairWithoutArchive(t), newMemoryBucket()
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

func TestASlaveWhoseArchiveURLIsRemovedIsOutOfSync(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, bucket := newPairWithBucketOnMaster(t)
		p.requireSlaveJoinsBucket(bucket)
		require.NoError(t, p.slave.stop())
		p.runSlave()
		time.Sleep(time.Minute)
		require.ErrorContains(t, p.slave.CheckInSync(t.Context()), "correct archiveUrl")
		p.awaitInSync(0)
		p.requireSlaveJoinsBucket(bucket)
	})
}

func TestAMasterServesWhatItsSlaveHasUploadedBeforeTheFirstManifest(t *testing.T) {
	for name, masterFirst := range map[string]bool{"the master gets the bucket first": true, "the slave gets it first": false} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p, bucket := newPairWithoutArchive(t), newMemoryBucket()
				time.Sleep(time.Minute) // retention starts after a delay
				p.mustCall(protocol.DeleteExpiredCommitLog, "", "")
				time.Sleep(time.Minute)
				require.Equal(t, protocol.PullOffsetMoved, p.pullFirst("T").Code)
				restartMaster := func() {
					require.NoError(t, p.master.stop())
					p.master = p.runWithBucket(p.masterDisk, bucket, func(*Config) {})
				}
				if masterFirst {
					restartMaster()
				}
				p.restartSlaveWithBucket(bucket)
				p.callSlave(protocol.DeleteExpiredCommitLog, "")
				time.Sleep(4 * time.Minute)
				require.Positive(t, p.slave.store.Marks().Min)
				if !masterFirst {
					p.restartSlaveWithBucket(bucket)
					restartMaster()
				}
				p.awaitFirstMessages(protocol.Success)
				if masterFirst {
					require.NotContains(t, p.logs.String(), "does not own its archive")
				}
			})
		})
	}
}
