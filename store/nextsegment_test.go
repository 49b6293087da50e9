// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"fmt"
	"math/rand"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// preparing is a running store that prepares its small segments. It needs a synctest bubble.
type preparing struct {
	*Store
	t      *testing.T
	disk   *vfs.Mem
	cfg    Config
	bodies []string
	stop   func()
}

func newPreparing(t *testing.T) *preparing {
	p := &preparing{t: t, disk: vfs.NewMem(), cfg: smallConfig("/store")}
	p.cfg.CommitLogFileSize = 16 << 10
	p.Store = newStore(t, p.disk, p.cfg)
	p.log.next.minBytes = 0
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	p.stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, p.Close())
	})
	t.Cleanup(p.stop)
	return p
}

// fill appends messages until the commit log has this many quarters of a segment, and 1 KiB more.
func (p *preparing) fill(quarters int64) {
	for p.Marks().Appended < quarters*p.cfg.CommitLogFileSize/4+1024 {
		body := fmt.Sprint(len(p.bodies), strings.Repeat("x", 100))
		mustPut(p.t, p.Store, newMessage("T", 0, body))
		p.bodies = append(p.bodies, body)
		synctest.Wait()
	}
}

func (p *preparing) files() int {
	infos, err := p.disk.List("/store/commitlog")
	require.NoError(p.t, err)
	return len(infos)
}

func TestAppendsNeitherCreateNorAllocateSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPreparing(t)
		p.fill(3)
		var underLock, ahead atomic.Int64
		p.disk.SetFault(func(op vfs.Op) error {
			if path.Dir(op.Name) == "/store/commitlog" && (op.Kind == "create" || op.Kind == "truncate" || op.Kind == "map" || op.Kind == "allocate") {
				if op.Name == p.log.segments()[len(p.log.segments())-1].name || p.log.appended.Load()%p.cfg.CommitLogFileSize > 14<<10 {
					underLock.Add(1) // on the active segment, or when it is full
				} else {
					ahead.Add(1)
				}
			}
			return nil
		})
		p.fill(4 * 4)
		p.disk.SetFault(nil)
		require.Zero(t, underLock.Load())
		require.EqualValues(t, 3*(3+4), ahead.Load(), "three segments with four allocation steps each")
		require.Equal(t, p.bodies, readAll(t, p.Store, "T", 0))
	})
}

func TestPreparedSegmentIsRemoved(t *testing.T) {
	for _, by := range []string{"shutdown", "kill", "power loss", "truncation", "operator"} {
		t.Run(by, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPreparing(t)
				p.fill(2)
				kept, end := len(p.bodies), p.Marks().Appended
				p.fill(4 + 3)
				require.NoError(t, p.flushLog())
				require.Equal(t, 3, p.files())
				disk, boot := p.disk, ""
				switch by {
				case "shutdown":
					p.stop()
					require.Equal(t, 2, p.files())
				case "kill":
					disk = disk.Clone()
				case "power loss":
					require.NoError(t, disk.SyncDir("/store/commitlog"))
					disk, boot = disk.CrashClone(rand.New(rand.NewSource(1))), "reboot"
				case "truncation":
					require.NoError(t, p.TruncateTo(end))
					require.Equal(t, 1, p.files())
					p.bodies = p.bodies[:kept]
					p.fill(3 * 4)
					p.stop()
				case "operator":
					require.NoError(t, disk.Remove(p.log.next.seg.name))
					p.fill(3 * 4)
					p.stop()
				}
				s := newStoreAfter(t, disk, p.cfg, boot)
				require.Equal(t, p.bodies, readAll(t, s, "T", 0))
				require.Equal(t, p.Marks().Appended, s.Marks().Appended)
				require.Len(t, s.log.segments(), int(s.Marks().Appended/p.cfg.CommitLogFileSize)+1)
				require.NoError(t, s.Close())
			})
		})
	}
}

func TestPreparationSparesANearlyFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPreparing(t)
		p.fill(2)
		p.disk.SetCapacity(p.disk.Used() + minFreeSegments*p.cfg.CommitLogFileSize)
		p.fill(3)
		require.Equal(t, p.cfg.CommitLogAllocateStep, p.log.next.seg.allocated)
	})
}

func TestAppendCreatesTheSegmentAfterAFailedPreparation(t *testing.T) {
	for _, kind := range []string{"create", "truncate", "map", "allocate"} {
		synctest.Test(t, func(t *testing.T) {
			p := newPreparing(t)
			p.disk.SetFault(func(op vfs.Op) error {
				if op.Kind == kind && path.Base(op.Name) == segmentName(p.cfg.CommitLogFileSize) {
					return syscall.EIO
				}
				return nil
			})
			p.fill(3)
			require.Nil(t, p.log.next.seg, kind)
			p.disk.SetFault(nil)
			p.fill(5)
			require.Equal(t, p.bodies, readAll(t, p.Store, "T", 0), kind)
		})
	}
}
