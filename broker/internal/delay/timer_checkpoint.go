// SPDX-License-Identifier: Apache-2.0

// timer_checkpoint.go: the timer checkpoint, config/timercheck. It holds Java's seven 8-byte numbers and two more;
// those used only for replication are preserved. See docs/format/timer.md. Java: TimerCheckpoint.

package delay

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"path"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

const (
	checkpointFields = 7
	checkpointBytes  = 4096 // the file size that Java memory-maps
)

// checkpoint is the timer state that is durable on disk.
type checkpoint struct {
	readMs      int64 // all messages due before this time are delivered
	logPos      int64 // end of the timer log
	next        int64 // timer queue offset of the next message to enqueue
	coveredEnd  int64 // if above next: readMs also applies to the messages below this timer queue offset
	version     [3]int64
	enqueuedPhy int64 // Timer.enqueuedPhy

	skippedRecallMs int64 // Timer.skippedRecallMs
}

// readCheckpoint reads the checkpoint file. ok is false if there is no checkpoint.
func readCheckpoint(fsys vfs.FS, name string) (c checkpoint, ok bool, err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if errors.Is(err, fs.ErrNotExist) {
		return c, false, nil
	}
	if err != nil {
		return c, false, err
	}
	var b [(checkpointFields + 3) * 8]byte
	n, err := f.ReadAt(b[:], 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err = errors.Join(err, f.Close()); err != nil || n < checkpointFields*8 {
		return c, false, err
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	c = checkpoint{readMs: at(0), logPos: at(1), next: at(2), coveredEnd: at(3), version: [3]int64{at(4), at(5), at(6)}}
	if at(8) == c.next { // otherwise Java has enqueued since, and has left these numbers unchanged
		c.enqueuedPhy = at(7)
	}
	c.skippedRecallMs = at(9)
	return c, c.readMs > 0, nil
}

// CheckPoint returns the encoded checkpoint, as sent to slaves.
func (t *Timer) CheckPoint() ([]byte, error) {
	c, _, err := readCheckpoint(t.fs, t.checkpointFile())
	return c.encode(), err
}

// PastCheckPoint is CheckPoint for a slave that may be a Java Broker. It does not cover the current slot, which a
// stopping timer completes early. As the next master, Java would never read the messages that it adds to that slot.
// Before the first save it names the time at which a new timer starts: from 0, Java would first read every slot since
// 1970, and deliver nothing for twenty minutes.
//
// A returning Java master requests it too, and adopts it unless its own version is higher. It would then skip the roll
// slots of the messages in config/timerunrolled, so a slave that has that file reports the lowest version.
func (t *Timer) PastCheckPoint() ([]byte, error) {
	c, saved, err := readCheckpoint(t.fs, t.checkpointFile())
	if !saved {
		c.readMs = t.floor(max(t.nowMs()-maxOverdueMs, 0))
	}
	c.readMs, c.coveredEnd = min(c.readMs, t.nowMs()), 0
	if limits := t.limits(); limits.Follows || limits.Acting {
		if _, err := t.fs.Stat(t.unrolled.name); !errors.Is(err, fs.ErrNotExist) {
			c.version[0] = -1
		}
	}
	return c.encode(), err
}

// Delivered says how far a timer has delivered: all messages below timer queue offset Next that were due before
// BeforeMs.
type Delivered struct {
	BeforeMs, Next int64
	version        [3]int64
}

func (d Delivered) covers(offset, dueMs int64) bool { return offset < d.Next && dueMs < d.BeforeMs }

// DeliveredOf decodes how far a timer has delivered from its encoded checkpoint (see CheckPoint).
func DeliveredOf(point []byte) Delivered {
	var at [checkpointFields]int64
	for i := range min(len(point)/8, len(at)) {
		at[i] = int64(binary.BigEndian.Uint64(point[8*i:]))
	}
	return Delivered{BeforeMs: at[0], Next: at[3], version: [3]int64(at[4:])}
}

// TakeOver records which scheduled messages a slave delivered while this master was down, so that they are not
// delivered again. Of several slaves, the one with the latest delivery time is kept. Call it before Run.
func (t *Timer) TakeOver(d Delivered) {
	if d.BeforeMs > t.slaveDelivered.BeforeMs {
		t.slaveDelivered = d
	}
}

// deliveredBySlave reports whether a slave delivered a message of the timer queue while this master was down.
// Messages that were due before this master stopped are never attributed to the slave. Nor are POP acks: a second one is
// harmless, and their checkpoint may be in a part of this master's revive queue that the slave did not have.
func (t *Timer) deliveredBySlave(m *message.Message, dueMs int64) bool {
	return t.slaveDelivered.covers(m.QueueOffset, dueMs) && dueMs >= t.deliveredMs && !isPopAck(m)
}

// syncVersion copies the master's checkpoint version on a slave, and increases it when the slave starts delivering. A
// returning Java master only accepts a newer version, and may have advanced its own for a few more seconds.
func (t *Timer) syncVersion(limits *TimerLimits) {
	const lead = 1000
	switch {
	case limits.Follows:
		t.saved.version = limits.Master.version
	case t.wasSlave:
		t.saved.version[2] += lead
	}
	t.wasSlave = limits.Follows
}

// write replaces the checkpoint file atomically.
func (c *checkpoint) write(fsys vfs.FS, name string) error {
	if err := vfs.MkdirAllSync(fsys, path.Dir(name)); err != nil {
		return err
	}
	b := binary.BigEndian.AppendUint64(c.encode(), uint64(c.enqueuedPhy))
	b = binary.BigEndian.AppendUint64(b, uint64(c.next))
	b = binary.BigEndian.AppendUint64(b, uint64(c.skippedRecallMs))
	return vfs.WriteFileAtomic(fsys, name, append(b, make([]byte, checkpointBytes-len(b))...))
}

func (c *checkpoint) encode() []byte {
	b := make([]byte, 0, checkpointBytes)
	for _, x := range [checkpointFields]int64{c.readMs, c.logPos, c.next, max(c.next, c.coveredEnd), c.version[0], c.version[1], c.version[2]} {
		b = binary.BigEndian.AppendUint64(b, uint64(x))
	}
	return b
}
