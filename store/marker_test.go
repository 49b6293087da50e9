// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"math/rand"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// A recovery marker in the first format, without the last field of Java's checkpoint and without its own file id, is
// valid whatever that field holds.
func TestMarkerInTheFirstFormatIsValid(t *testing.T) {
	fsys, cfg, bodies := filled(t, 100)
	b := readFile(t, fsys, "/store/"+markerName)
	be := binary.BigEndian
	be.PutUint32(b[12:], be.Uint32(b[12:])&^8)
	clear(b[140:])
	be.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	overwrite(t, fsys, "/store/"+markerName, 0, b)
	overwrite(t, fsys, "/store/checkpoint", 40, be.AppendUint64(nil, 77))
	var was markerState
	require.True(t, was.parse(b))
	require.True(t, was.matchesCheckpoint(javaCheckpoint(readFile(t, fsys, "/store/checkpoint")[:48])))

	fsys.SetFault(func(op vfs.Op) error { // a start that trusts the marker reads no consume queue
		require.False(t, op.Kind == "read" && op.Name == "/store/consumequeue/T/0/"+segmentName(0))
		return nil
	})
	s := newStore(t, fsys, cfg)
	fsys.SetFault(nil)
	require.Equal(t, bodies, readAll(t, s, "T", 0))
	require.NoError(t, s.Close())
	b = readFile(t, fsys, "/store/"+markerName)
	require.True(t, was.parse(b))
	require.False(t, was.oldFormat)
	info, err := fsys.Stat("/store/" + markerName)
	require.NoError(t, err)
	require.Equal(t, info.ID, was.id)
	// The fields that the first format had are still at the same positions.
	require.Equal(t, was.checkpoints[1][:oldCheckpointBytes], b[100:140])
	require.Equal(t, readFile(t, fsys, "/store/checkpoint")[:oldCheckpointBytes], b[100:140])
}

// The checkpoint's last field is the offset of a record up to which the consume queues are durable, or 0 if unknown.
// Java 5.5.0 starts crash recovery there, regardless of the times.
func TestCheckpointNamesARecord(t *testing.T) {
	number := func(fsys vfs.FS) int64 {
		return int64(binary.BigEndian.Uint64(readFile(t, fsys, "/store/checkpoint")[40:]))
	}
	fsys, cfg, _ := filled(t, 50)
	first := number(fsys)
	s := newStore(t, fsys, cfg)
	var ends []int64
	for i := range 60 {
		ends = append(ends, mustPut(t, s, newMessage("T", 0, big(i))).EndOffset)
		if i%10 == 9 {
			require.NoError(t, s.dispatchAll())
			require.NoError(t, s.flushAll())
		}
	}
	at := number(fsys)
	require.Greater(t, at, first)
	require.Less(t, at, ends[59])
	if rec, err := s.Record(at); err != nil { // or the filler at the end of a segment
		seg := s.log.at(at)
		require.EqualValues(t, message.MagicBlank, message.RecordMagic(seg.mapped[at-seg.base:]))
		seg.unpin()
	} else {
		require.NotEmpty(t, rec)
	}
	require.NoError(t, s.TruncateTo(ends[10]))
	require.Zero(t, number(fsys))
	mustPut(t, s, newMessage("T", 0, "more"))
	require.NoError(t, s.Close())
	require.Equal(t, ends[10], number(fsys))

	require.NoError(t, fsys.Remove("/store/consumequeue/T/0/"+segmentName(0)))
	s = newStore(t, fsys, cfg)
	require.Zero(t, number(fsys), "until the queues are rebuilt and get new entries")
	mustPut(t, s, newMessage("T", 0, "more"))
	require.NoError(t, s.Close())
	require.Positive(t, number(fsys))
}

// A master waits for its slaves between Open and Run, and may be killed meanwhile.
func TestAPowerLossIsReportedAfterAKillUntilTheStoreHasRun(t *testing.T) {
	fsys, cfg, _ := filled(t, 200)
	require.NoError(t, vfs.WriteFile(fsys, "/store/abort", nil))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for start, crashed := range []bool{true, true, true, false} {
		s, err := Open(cfg, newDeps(fsys))
		require.NoError(t, err)
		require.Equal(t, crashed, s.Crashed(), "start %d", start)
		if start == 2 {
			require.NoError(t, s.Run(ended))
		}
		fsys = fsys.Clone()
		require.NoError(t, s.Close())
	}
}

// A repair, or a startup that fails after recovery, closes the store cleanly. Its possible losses are still reported to
// the first Broker that runs, and to no later one.
func TestLossIsReportedUntilTheStoreHasRun(t *testing.T) {
	fsys, cfg, _ := filled(t, 200)
	require.NoError(t, fsys.Remove("/store/commitlog/"+segmentName(8192)))
	require.NoError(t, Repair(cfg, newDeps(fsys), true, func(Finding) {}))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, runs := range []bool{false, true} {
		s, err := Open(cfg, newDeps(fsys))
		require.NoError(t, err)
		require.False(t, s.Continued())
		require.True(t, s.Crashed())
		if runs {
			require.NoError(t, s.Run(ended))
		}
		require.NoError(t, s.Close())
	}
	for range 2 {
		s, err := Open(cfg, newDeps(fsys))
		require.NoError(t, err)
		require.True(t, s.Continued())
		require.False(t, s.Crashed())
		require.NoError(t, s.Close())
	}
}

// A replica that takes its store for Java's leaves the SyncStateSet, possibly as its only member.
func TestAPowerLossAfterAKillDuringACheckpointIsNotTakenForJava(t *testing.T) {
	disk, cfg, _ := filled(t, 100)
	s := newStore(t, disk, cfg)
	require.NoError(t, s.saveCheckpoint())
	older := readFile(t, disk, "/store/checkpoint")
	mustPut(t, s, newMessage("T", 0, "m"))
	s.checkpoint.setPhysic(s.checkpoint.physicMs()+1, 1)
	require.NoError(t, s.saveCheckpoint())
	s.release()
	newer := readFile(t, disk, "/store/checkpoint")
	require.NotEqual(t, older, newer)
	f, err := disk.Open("/store/checkpoint", vfs.ReadWrite)
	require.NoError(t, err)
	for _, contents := range [][]byte{older, newer} { // the kill comes before the last fsync
		require.NoError(t, f.Sync())
		_, err = f.WriteAt(contents, 0)
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())

	s = newStore(t, disk, cfg)
	defer s.release()
	for seed := range int64(10) {
		rebooted := newStoreAfter(t, disk.CrashClone(rand.New(rand.NewSource(seed))), cfg, "reboot")
		rebooted.release()
		require.False(t, rebooted.UsedByJava(), "seed %d", seed)
	}
}

func TestAFailedCheckpointWriteIsNotTakenForJava(t *testing.T) {
	disk, cfg := vfs.NewMem(), smallConfig("/store")
	deps := newDeps(disk)
	s, err := Open(cfg, deps)
	require.NoError(t, err)
	defer s.release()
	disk.SetFault(func(op vfs.Op) error {
		if op.Name == "/store/checkpoint" {
			return vfs.FullDisk(op)
		}
		return nil
	})
	for ms := int64(1); ms <= 2; ms++ {
		mustPut(t, s, newMessage("T", 0, "m"))
		s.checkpoint.setLogics(ms, 1, ms)
		require.Error(t, s.saveCheckpoint())
		killed := newStore(t, disk.Clone(), cfg)
		require.False(t, killed.UsedByJava())
		killed.release()
	}
}

func TestAKillWithoutAQueueListIsNoPowerLoss(t *testing.T) {
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	for i, start := range []struct {
		boot   string
		killed bool
	}{{"", false}, {"", true}, {"rebooted", false}, {"rebooted", false}} { // no Broker has handled the power loss
		s := newStoreAfter(t, fsys, cfg, start.boot)
		require.Equal(t, start.killed, s.Killed(), "start %d", i)
		mustPut(t, s, newMessage("T", 0, "m"))
		fsys = fsys.Clone()
		require.NoError(t, s.Close())
	}
}
