// SPDX-License-Identifier: Apache-2.0

// autoswitch_master.go: serves Java slaves in controller mode. Java: AutoSwitchHAConnection.
// Deviation: each chunk is labelled with its own epoch. Java labels the last chunk of an epoch with the next one.

package ha

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
)

const (
	// maxRepeatedHandshakes limits how often a slave may repeat its handshake. A Java slave does so while the response
	// is late or incomplete.
	maxRepeatedHandshakes = 16
	// maxKnownSlaves limits how many Java slaves a master remembers across their connections.
	maxKnownSlaves = 1000
)

var errNotControlled = errors.New("the slave does not run in controller mode: enableControllerMode must be the same on all Brokers of the group")

// AutoSwitchMaster is what a master in controller mode needs to serve Java slaves.
type AutoSwitchMaster struct {
	Epochs        []Epoch      // the epochs of the commit log; the last is this master's
	FileSize      int64        // mappedFileSizeCommitLog
	ConfirmOffset func() int64 // must return a record boundary: a restarted Java slave resumes dispatching there
	// ReplicaLog and LearnerLog stand in for the commit log id, which a Java slave does not have.
	ReplicaLog, LearnerLog int64
}

// AcceptAutoSwitch makes an elected master accept Java slaves in controller mode, too. Call it before Serve.
func (m *Master) AcceptAutoSwitch(a AutoSwitchMaster) {
	if first := a.Epochs[0]; first.StartOffset > m.log.Marks().Min { // Java needs an epoch for every offset
		a.Epochs = slices.Insert(slices.Clone(a.Epochs), 0, Epoch{Number: first.Number - 1})
	}
	labels := slices.CompactFunc(slices.Clone(a.Epochs), func(a, b Epoch) bool { return a.StartOffset == b.StartOffset })
	m.autoSwitch = &autoSwitchMaster{AutoSwitchMaster: a, labels: labels, truncated: map[int64]bool{}}
}

type autoSwitchMaster struct {
	AutoSwitchMaster
	// labels are the epochs as a Java slave can record them: of several that start at one offset it keeps the first.
	labels []Epoch
	// truncated has the ids of the slaves that have compared their commit log with Epochs; guarded by Master.mu.
	truncated map[int64]bool
}

// labelAt returns the epoch that contains an offset, and the offset at which that epoch ends.
func (a *autoSwitchMaster) labelAt(phyOffset int64) (label Epoch, end int64) {
	label = a.labels[0]
	for _, next := range a.labels[1:] {
		if next.StartOffset > phyOffset {
			return label, next.StartOffset
		}
		label = next
	}
	return label, math.MaxInt64
}

// putHead writes a chunk's header. A heartbeat has the epoch of the byte before it, so that the slave does not record
// an epoch without messages, which would keep it from recording the next one.
func (a *autoSwitchMaster) putHead(b []byte, phyOffset int64, size int) {
	label, _ := a.labelAt(phyOffset + int64(size) - 1)
	switchHead{size: int64(size), phyOffset: phyOffset, epoch: label, confirmOffset: a.ConfirmOffset()}.put(b)
}

// greetJavaSlave reads the rest of a handshake that starts with first, and responds with the epochs. On its first
// connection a slave gets all of them, so that it truncates what it has of an epoch that is empty on this master. Later
// it gets the labels, or else it would mistake this master's messages for those and truncate them at every reconnect.
func (m *Master) greetJavaSlave(r *replica, first []byte) error {
	b := append(make([]byte, 0, switchHandshakeBytes), first...)[:switchHandshakeBytes]
	if _, err := io.ReadFull(r.conn, b[len(first):]); err != nil {
		return err
	}
	h, err := parseSwitchHandshake(b)
	if err != nil {
		return err
	}
	r.java, r.handshake = &h, Greeting{Epoch: m.epoch, Broker: h.brokerID, Log: m.autoSwitch.ReplicaLog}
	if h.learner {
		r.handshake.Log = m.autoSwitch.LearnerLog
	}
	epochs := m.autoSwitch.Epochs
	m.mu.Lock()
	if m.autoSwitch.truncated[h.brokerID] {
		epochs = m.autoSwitch.labels
	}
	m.mu.Unlock()
	_, err = r.conn.Write(epochsFrame(epochs, m.log.Marks().Appended))
	return err
}

// joinJavaSlave returns the offset at which the transfer starts, given the one for a slave without syncFromLastFile.
func (m *Master) joinJavaSlave(r *replica, reported, next int64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.autoSwitch.truncated; len(known) < maxKnownSlaves {
		known[r.java.brokerID] = true
	}
	if end := m.log.Marks().Appended; reported == 0 && r.java.fromLastFile {
		return max(next, end-end%m.autoSwitch.FileSize)
	}
	return next
}

// readSwitchReport reads a Java slave's next offset report.
func readSwitchReport(r io.Reader) (int64, error) {
	var b [switchHandshakeBytes]byte
	for range maxRepeatedHandshakes {
		if _, err := io.ReadFull(r, b[:switchReportBytes]); err != nil {
			return 0, err
		}
		switch state := be.Uint32(b[:]); state {
		case stateTransfer:
			return int64(be.Uint64(b[4:])), nil
		case stateHandshake:
			if _, err := io.ReadFull(r, b[switchReportBytes:]); err != nil {
				return 0, err
			}
		default:
			return 0, fmt.Errorf("invalid frame with state %d", state)
		}
	}
	return 0, fmt.Errorf("%d handshakes without an offset report", maxRepeatedHandshakes)
}
