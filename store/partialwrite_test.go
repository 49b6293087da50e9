// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// failWrite makes the next commit log write fail after some bytes, and also the given number of attempts to erase them.
func failWrite(disk *vfs.Mem, after int64, erasing int) {
	disk.SetFault(func(op vfs.Op) error {
		switch {
		case !strings.HasPrefix(op.Name, "/store/commitlog/"):
		case op.Kind == "write" && after >= 0:
			cut := &vfs.Cut{Bytes: after, Err: syscall.ENOSPC}
			after = -1
			return cut
		case op.Kind == "zero" && erasing > 0:
			erasing--
			return syscall.ENOSPC
		}
		return nil
	})
}

// A write of several messages fails at various bytes. None of them is ever read, whatever is appended next and however
// the store is stopped, even if erasing them fails at first.
func TestPartialWriteIsNeverRead(t *testing.T) {
	for after := int64(0); after < 2000; after += 97 {
		for _, next := range []string{"", "another length", "rejected 0"} {
			for erasing := range 3 {
				disk, cfg := vfs.NewMem(), smallConfig("/store")
				s := newStore(t, disk, cfg)
				mustPut(t, s, newMessage("T", 0, "first"))
				want := []string{"first"}
				failWrite(disk, after, erasing)
				var rejected []*Pending
				for i := range 6 {
					rejected = append(rejected, &Pending{Message: *newMessage("T", 0, fmt.Sprint("rejected ", i))})
				}
				s.PutEach(rejected)
				for _, p := range rejected {
					require.ErrorIs(t, p.Err, ErrNotWriteable)
				}
				if erasing == 2 {
					_, err := s.Put(newMessage("T", 0, "too early"))
					require.ErrorIs(t, err, ErrNotWriteable, "appends are rejected until the partial write is erased")
				}
				if next != "" {
					mustPut(t, s, newMessage("T", 0, next))
					want = append(want, next)
				} else if erasing > 0 {
					require.NoError(t, s.flushLog(), "the flusher erases it, too")
				}
				disk.SetFault(nil)
				killed := newStore(t, disk.Clone(), cfg)
				require.Equal(t, want, readAll(t, killed, "T", 0), "killed, %d bytes written", after)
				killed.release()
				require.NoError(t, s.Close())
				s = newStore(t, disk, cfg)
				require.Equal(t, want, readAll(t, s, "T", 0), "closed, %d bytes written", after)
				require.False(t, s.UsedByJava())
				s.release()
			}
		}
	}
}

// A replica's write fails midway, and a new master continues with other messages.
func TestPartialReplicatedWriteIsNeverRead(t *testing.T) {
	master, cfg := newStore(t, vfs.NewMem(), smallConfig("/store")), smallConfig("/store")
	for i := range 10 {
		mustPut(t, master, newMessage("T", 0, fmt.Sprint("rejected ", i)))
	}
	chunk := make([]byte, master.Marks().Appended)
	_, err := master.ReadRaw(0, chunk)
	require.NoError(t, err)
	for after := int64(0); after < int64(len(chunk)); after += 101 {
		disk := vfs.NewMem()
		s := newStore(t, disk, cfg)
		failWrite(disk, after, int(after%2))
		require.ErrorIs(t, s.AppendRaw(0, chunk), ErrNotWriteable)
		mustPut(t, s, newMessage("T", 0, "of another master"))
		killed := newStore(t, disk.Clone(), cfg)
		require.Equal(t, []string{"of another master"}, readAll(t, killed, "T", 0), "%d bytes written", after)
		killed.release()
		require.NoError(t, s.Close())
	}
	require.NoError(t, master.Close())
}

// The flusher blocks on the disk while erasing a partial write. The store reports itself busy, so that sends do not
// block too.
func TestErasingWaitsForTheDisk(t *testing.T) {
	disk, deps := vfs.NewMem(), newDeps(vfs.NewMem())
	clock := clockwork.NewFakeClockAt(deps.Clock.Now())
	deps.FS, deps.Clock = disk, clock
	s, err := Open(smallConfig("/store"), deps)
	require.NoError(t, err)
	mustPut(t, s, newMessage("T", 0, "first"))
	failWrite(disk, 50, 1)
	_, err = s.Put(newMessage("T", 0, "rejected"))
	require.ErrorIs(t, err, ErrNotWriteable)
	waits, resume, done := make(chan struct{}), make(chan struct{}), make(chan error)
	disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "zero" && waits != nil {
			close(waits)
			waits = nil
			<-resume
		}
		return nil
	})
	begun := waits
	go func() { done <- s.flushLog() }()
	<-begun
	clock.Advance(time.Minute)
	require.True(t, s.PageCacheBusy())
	require.True(t, s.MayWait(1))
	close(resume)
	require.NoError(t, <-done)
	require.False(t, s.PageCacheBusy())
	require.NoError(t, s.Close())
}
