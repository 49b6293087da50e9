// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"math/rand"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// PutEach stores the same bytes and returns the same receipts and errors as separate Put calls, also when segments
// roll.
func TestPutEachMatchesSeparatePuts(t *testing.T) {
	eachDisk(t, func(t *testing.T, fsys vfs.FS, cfg Config) {
		cfg.CommitLogFileSize = 4096
		one, many := cfg, cfg
		one.StorePathRootDir, many.StorePathRootDir = cfg.StorePathRootDir+"/one", cfg.StorePathRootDir+"/many"
		alone, together := newStore(t, fsys, one), newStore(t, fsys, many)
		defer alone.Close()
		defer together.Close()
		rng := rand.New(rand.NewSource(1))
		for n := 0; n < 400; {
			var group []*Pending
			for range 1 + rng.Intn(12) {
				m := newMessage(fmt.Sprint("T", rng.Intn(3)), int32(rng.Intn(2)), strings.Repeat("x", 1+rng.Intn(900)))
				m.Properties = fmt.Sprintf("UNIQ_KEY\x01%d\x02KEYS\x01a b\x02TAGS\x01t%d\x02", n, n%5)
				switch rng.Intn(10) {
				case 0:
					m.SysFlag = message.TranPrepared // gets no consume queue entry
				case 1:
					m.QueueID = -1 // is rejected
				}
				group = append(group, &Pending{Message: *m})
				n++
			}
			together.PutEach(group)
			for _, p := range group {
				receipt, err := alone.Put(&p.Message)
				require.Equal(t, err == nil, p.Err == nil)
				require.Equal(t, receipt, p.Receipt)
			}
		}
		require.Positive(t, len(alone.log.segments()), "files have ended")
		for topic := range 3 {
			for id := range int32(2) {
				name := fmt.Sprint("T", topic)
				require.Equal(t, readAll(t, alone, name, id), readAll(t, together, name, id))
			}
		}
		for i, seg := range alone.log.segments() {
			require.Equal(t, seg.mapped, together.log.segments()[i].mapped)
		}
	})
}

// A failed write loses only its own messages, and leaves no gap in the queue offsets.
func TestOnlyTheFailedWriteIsLost(t *testing.T) {
	disk := vfs.NewMem()
	s := newStore(t, disk, smallConfig("/store"))
	defer s.Close()
	group := func(bodies ...string) (ps []*Pending) {
		for _, body := range bodies {
			ps = append(ps, &Pending{Message: *newMessage("T", 0, body)})
		}
		s.PutEach(ps)
		return ps
	}
	group("0", "1")
	disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "write" && strings.Contains(op.Name, "commitlog") {
			return errors.New("bad block")
		}
		return nil
	})
	for _, p := range group("lost", "lost") {
		require.ErrorIs(t, p.Err, ErrNotWriteable)
	}
	disk.SetFault(nil)
	for i, p := range group("2", "3") {
		require.NoError(t, p.Err)
		require.Equal(t, int64(2+i), p.Receipt.QueueOffset)
	}
	require.Equal(t, []string{"0", "1", "2", "3"}, readAll(t, s, "T", 0))
}

func TestPutCopiesStopsAtTheFirstRejectedMessage(t *testing.T) {
	eachDisk(t, func(t *testing.T, fsys vfs.FS, cfg Config) {
		s := newStore(t, fsys, cfg)
		defer s.Close()
		tooLarge := &message.Message{Topic: "T", Body: make([]byte, s.log.fileSize)}
		receipts, err := s.PutCopies([]*message.Message{newMessage("T", 0, "a"), newMessage("T", 0, "b"), tooLarge, newMessage("T", 0, "c")})
		require.ErrorIs(t, err, ErrMessageIllegal)
		require.Len(t, receipts, 2)
		require.Equal(t, int64(1), receipts[1].QueueOffset)
		require.Equal(t, receipts[1].EndOffset, s.Marks().Appended)
	})
}
