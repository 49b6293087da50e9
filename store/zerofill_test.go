// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func zeroFillConfig(root string) Config {
	cfg := smallConfig(root)
	cfg.CommitLogFileSize, cfg.CommitLogAllocateStep = 2*zeroFillBytes, 2*zeroFillBytes
	cfg.FlushIntervalCommitLog, cfg.QueueTailMaxUnits = 1<<30, 1<<20
	return cfg
}

func isLogWrite(s *Store, op vfs.Op) bool {
	return op.Kind == "write" && path.Dir(op.Name) == s.log.paths.first()
}

func putDurably(t *testing.T, s *Store, topic, body string) {
	m := benchMessage(0)
	m.Topic, m.Body = topic, []byte(body)
	require.NoError(t, s.AwaitFlush(t.Context(), mustPut(t, s, m).EndOffset))
}

func TestFrequentSmallFsyncsOverwriteWrittenBlocks(t *testing.T) {
	for _, dledger := range []bool{false, true} {
		disk, cfg := vfs.NewMem(), zeroFillConfig("/store")
		cfg.DLedger, cfg.DLedgerSelfID = dledger, "n0"
		s := runUntilCleanup(t, newStore(t, disk, cfg))
		written, extending := map[string]int64{}, 0 // under the append lock
		disk.SetFault(func(op vfs.Op) error {
			if isLogWrite(s, op) && op.Off+op.N > written[op.Name] {
				written[op.Name] = op.Off + op.N
				extending++
			}
			return nil
		})
		const steps = 3 // into the second segment
		for s.Marks().Appended < steps*zeroFillBytes-8192 {
			putDurably(t, s, "T", strings.Repeat("x", 4096))
		}
		require.Len(t, written, 2)
		require.Less(t, extending, 2*sampleFsyncs+2*steps, "of 180 sends, only the first ones and one per step write new blocks")
	}
}

func TestRareOrLargeFsyncsWriteNoZeros(t *testing.T) {
	for pause, bytes := range map[time.Duration]int{250 * time.Millisecond: 100, 0: smallFsyncBytes} {
		disk := vfs.NewMem()
		s := runUntilCleanup(t, newStore(t, disk, zeroFillConfig("/store")))
		var fills atomic.Int64
		disk.SetFault(func(op vfs.Op) error {
			if isLogWrite(s, op) && zeros(op.Data) {
				fills.Add(1)
			}
			return nil
		})
		for range 3 * sampleFsyncs {
			putDurably(t, s, "T", strings.Repeat("x", bytes))
			s.deps.Clock.(*clockwork.FakeClock).Advance(pause)
		}
		require.Zero(t, fills.Load())
	}
}

func TestAFailedWriteOfZerosFailsNoSend(t *testing.T) {
	disk := vfs.NewMem()
	s := runUntilCleanup(t, newStore(t, disk, zeroFillConfig("/store")))
	var fills atomic.Int64
	disk.SetFault(func(op vfs.Op) error {
		if isLogWrite(s, op) && zeros(op.Data) {
			fills.Add(1)
			return syscall.EIO
		}
		return nil
	})
	for range 3 * sampleFsyncs {
		putDurably(t, s, "T", "body")
	}
	require.EqualValues(t, 1, fills.Load())
	require.Len(t, readAll(t, s, "T", 0), 3*sampleFsyncs)
}

func TestZerosNeverOverwriteConcurrentAppends(t *testing.T) {
	cfg := zeroFillConfig("/store")
	cfg.CommitLogAllocateStep = 4096
	s := runUntilCleanup(t, newStore(t, vfs.NewMem(), cfg))
	var senders sync.WaitGroup
	for i := range 4 {
		senders.Go(func() {
			topic := fmt.Sprint("T", i)
			for range 150 {
				putDurably(t, s, topic, strings.Repeat("x", 1000))
			}
			require.Len(t, readAll(t, s, topic, 0), 150) // readAll verifies the checksums
		})
	}
	senders.Wait()
}
