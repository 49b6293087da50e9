// SPDX-License-Identifier: Apache-2.0

// commitdelay_test.go: senders on a slow disk, in virtual time.

package store

import (
	"math/rand/v2"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

const slowFsync = 4 * time.Millisecond

// slowDiskSends measures durable sends to a store whose commit log takes slowFsync for an fsync.
type slowDiskSends struct {
	t             *testing.T
	store         *Store
	sends, waited atomic.Int64
}

func newSlowDiskSends(t *testing.T) *slowDiskSends {
	disk, cfg := vfs.NewMem(), zeroFillConfig("/store")
	cfg.FlushDiskType, cfg.CommitLogFileSize, cfg.FlushIntervalConsumeQueue = SyncFlush, 8<<20, 1<<30
	deps := newDeps(disk)
	deps.Clock = clockwork.NewRealClock()
	s, err := Open(cfg, deps)
	require.NoError(t, err)
	putDurably(t, runUntilCleanup(t, s), "T", "creates the files")
	disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" && path.Dir(op.Name) == s.log.paths.first() {
			time.Sleep(slowFsync)
		}
		return nil
	})
	t.Cleanup(func() { disk.SetFault(nil) })
	return &slowDiskSends{t: t, store: s}
}

func (d *slowDiskSends) send() {
	m, began := benchMessage(0), time.Now()
	m.Topic, m.Body = "T", []byte("body")
	receipt, err := d.store.Put(m)
	if assert.NoError(d.t, err) && assert.NoError(d.t, d.store.AwaitFlush(d.t.Context(), receipt.EndOffset)) {
		d.sends.Add(1)
		d.waited.Add(int64(time.Since(began)))
	}
}

// fsyncsPerSend returns the average latency of a send, in fsyncs.
func (d *slowDiskSends) fsyncsPerSend() float64 {
	return float64(d.waited.Load()) / float64(d.sends.Load()) / float64(slowFsync)
}

func TestSynchronousSendersShareEachFsync(t *testing.T) {
	for _, senders := range []int{1, 2, 4, 32} {
		synctest.Test(t, func(t *testing.T) {
			d := newSlowDiskSends(t)
			var running sync.WaitGroup
			for i := range senders {
				running.Go(func() {
					for range 100 {
						time.Sleep(200*time.Microsecond + time.Duration(i)*time.Microsecond) // the round trip to the client
						d.send()
					}
				})
			}
			running.Wait()
			require.Less(t, d.fsyncsPerSend(), 1.25, "%d senders; two groups that take turns would wait for two fsyncs", senders)
		})
	}
}

func TestIndependentSendersAreHardlyDelayed(t *testing.T) {
	for _, perFsync := range []float64{4, 20} {
		synctest.Test(t, func(t *testing.T) {
			d, random := newSlowDiskSends(t), rand.New(rand.NewPCG(1, 2))
			var running sync.WaitGroup
			for range int(400 * perFsync) {
				time.Sleep(time.Duration(random.ExpFloat64() * float64(slowFsync) / perFsync))
				running.Go(d.send)
			}
			running.Wait()
			require.Less(t, d.fsyncsPerSend(), 1.55, "%v sends per fsync; without any delay, each waits for one and a half", perFsync)
		})
	}
}
