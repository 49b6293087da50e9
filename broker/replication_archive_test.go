// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/storage/archive"
	_ "rocketd/internal/storage/archive/zstd"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/vfs"
)

// newArchivingPair returns Brokers that have archived four messages. G has popped two, and acknowledged the first.
func newArchivingPair(t *testing.T, slaveMayAct bool) (_ *pair, unacked protocol.PopReceipt) {
	p := newPair(t, func(c *Config) {
		c.EnableSlaveActingMaster, c.ArchiveReservedTime, c.ArchiveUploadIntervalSeconds, c.CleanResourceInterval = slaveMayAct, 1000, 1, 500
	})
	p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
	for _, body := range []string{"0", "1", "2", "3"} {
		p.mustCall(protocol.SendMessage, sendFields("T", ""), body)
	}
	receipts := p.popAt(p.master, "0", "1")
	p.ackAt(p.master, receipts[0])
	p.until("the slave archives the offset", func() bool { return p.offsetInSlavesArchive() == 1 })
	return p, receipts[1]
}

func (p *pair) offsetInSlavesArchive() int64 {
	contents, err := archive.ReadContents(p.t.Context(), archive.NewDirectory(p.slaveDisk, "/store/archive"))
	require.NoError(p.t, err)
	var file struct {
		Offsets map[string]map[int32]int64 `json:"offsetTable"`
	}
	if data := contents.Metadata["consumerOffset"]; data != nil {
		require.NoError(p.t, fastjson.Unmarshal(data, &file))
	}
	return file.Offsets["T@G"][0]
}

// requireArchivedOffsetFor checks the slave's archive while time passes.
func (p *pair) requireArchivedOffsetFor(d time.Duration, offset int64) {
	p.t.Helper()
	for end := p.clock.Now().Add(d); p.clock.Now().Before(end); p.clock.Advance(time.Second) {
		require.Equal(p.t, offset, p.offsetInSlavesArchive())
	}
}

func TestASlavesArchiveKeepsAPopThatExpiresWhileTheMasterIsDown(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, _ := newArchivingPair(t, false)
		p.stop(p.master)
		p.requireArchivedOffsetFor(2*popAtMs*time.Millisecond, 1)
	})
}

func TestArchivedOffsetsWaitForThePopsOfAnActingMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, unacked := newArchivingPair(t, true)
		p.ackAt(p.master, unacked)
		p.until("the slave archives the ack", func() bool { return p.offsetInSlavesArchive() == 2 })
		p.stop(p.master)
		p.acting()
		receipts := p.popAt(p.slave, "2", "3")
		p.requireArchivedOffsetFor(time.Minute, 2)

		p.gate.close()
		p.startMaster(p.masterDisk)
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		require.NoError(t, p.slave.pops.ReturnBuffered(t.Context(), "0.0.0.0:10911"))
		p.requireArchivedOffsetFor(time.Minute, 2)
		p.stop(p.slave)
		p.startSlave()
		p.slave.replication.SetMembers(map[int64]string{0: "master", 1: "slave"})
		p.requireArchivedOffsetFor(time.Minute, 2)

		p.gate.open()
		p.ackAt(p.master, receipts[0])
		p.until("the offset advances", func() bool { return p.offsetInSlavesArchive() == 3 })
	})
}

func (p *virtualPair) callSlave(code int32, fields string) *protocol.Command {
	conn, err := p.network.Dial(p.t.Context(), "tcp", "slave:10911")
	require.NoError(p.t, err)
	return (&testConn{Raw: remotingtest.NewRaw(p.t, conn), t: p.t}).call(code, fields, "")
}

func TestANewSlaveSkipsNoMessagesThatOnlyItsMastersArchiveHas(t *testing.T) {
	// Each fault stops the slave at another step: before it saves the master's state, and before it records the master's objects.
	for _, file := range []string{"archive.identity", "archive.catalog"} {
		t.Run(file, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, func(c *Config) {
					shortRetention(c)
					c.ArchiveReservedTime = 1000
				})
				p.requestExpiry()
				testkit.Eventually(t, func() bool { return p.master.store.Marks().Min > 0 }, "only the archive has the first messages")
				p.send("T", 1)
				require.NoError(t, p.slave.stop())
				p.slaveDisk = vfs.NewMem()
				p.slaveDisk.SetFault(func(op vfs.Op) error {
					if op.Changes() && (strings.Contains(op.Name, file) || strings.Contains(op.Name+"/", "/archive/")) {
						return syscall.EIO
					}
					return nil
				})
				p.runSlave()
				if file == "archive.catalog" {
					testkit.Eventually(t, func() bool { return p.slave.store.Marks().Min > 0 }, "the slave has records")
					require.Equal(t, protocol.SystemBusy, p.callSlave(protocol.GetMinOffset, "topic=T queueId=0").Code)
				}
				requireNoSkip := func(when string) {
					time.Sleep(61 * time.Second) // a new slave rejects lookups for a minute
					offset, _ := p.callSlave(protocol.GetMinOffset, "topic=T queueId=0").Field("offset")
					require.Equal(t, "0", offset, when)
				}
				requireNoSkip("while the disk fails")

				_ = p.slave.stop() // it may report the fault
				p.slaveDisk.SetFault(nil)
				p.rejected.Store(protocol.GetAllTopicConfig) // the slave does not connect
				p.runSlave()
				requireNoSkip("after a restart without the master")

				p.rejected.Store(0)
				testkit.Eventually(t, func() bool { return p.slave.store.Marks().Min > 0 && p.slave.archive.Known() }, "the slave has the archive")
				requireNoSkip("with the archive")
			})
		})
	}
}
