// SPDX-License-Identifier: Apache-2.0

// state.go: the election state that Raft replicates: epoch, master and SyncStateSet.

package election

import (
	"fmt"
	"math"
	"slices"
)

// State is the election state that the voters replicate with Raft.
type State struct {
	Version int64   `json:"version"` // incremented by every change
	Epoch   int64   `json:"reign"`   // the master's epoch; 0: no master has been elected yet
	Master  Replica `json:"master"`
	// Requests is the master's address for requests, and LogAddr its HA address, from which slaves replicate.
	Requests string `json:"requests"`
	LogAddr  string `json:"logAddr"`
	// InSync is the SyncStateSet: the replicas that have every acknowledged message. It includes the master, and the
	// next master is elected from it.
	InSync []Replica `json:"inSync"`
	// Unconfirmed are the members of InSync that a controller may or may not have added. It is empty with Raft.
	Unconfirmed []Replica `json:"-"`
	// UncleanEpoch is the latest epoch for which a controller has elected a replica that was not in sync. It is 0 with Raft.
	UncleanEpoch int64 `json:"-"`
	// Safe is a commit log offset that all in-sync replicas once confirmed. One that now ends before it has lost
	// messages.
	Safe    int64  `json:"safe"`
	History Epochs `json:"history"` // the epochs of the master's commit log
}

// Allows reports whether a replica may become master: it is in the SyncStateSet, or there has been no master yet.
func (s *State) Allows(c Replica) bool { return s.Epoch == 0 || slices.Contains(s.InSync, c) }

// Replica identifies a Broker and its commit log. A commit log that has lost messages or was recreated gets a new id,
// and so is a different replica.
type Replica struct {
	Broker int64 `json:"broker"`
	Log    int64 `json:"log"`
}

// A controller knows replicas by their broker id alone, so in controller mode the commit log ids are constants.
const (
	ControllerLog = 1
	LearnerLog    = 2 // of a slave with asyncLearner=true, which never joins the SyncStateSet
)

// EpochEntry is the commit log offset at which an epoch starts.
type EpochEntry struct {
	Epoch     int64 `json:"reign"`
	PhyOffset int64 `json:"phyOffset"`
}

// Epochs lists the epochs of a commit log in ascending order. Each epoch ends where the next one starts.
type Epochs []EpochEntry

// maxEpochs limits how many epochs are kept. A Broker that has missed more must replicate the commit log from scratch.
const maxEpochs = 256

// Last returns the latest epoch, or 0 if there is none.
func (h Epochs) Last() int64 {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1].Epoch
}

// Validate returns an error if an epoch or a start offset is negative or out of order.
func (h Epochs) Validate() error {
	before := EpochEntry{Epoch: -1}
	for _, e := range h {
		if e.Epoch <= before.Epoch || e.PhyOffset < before.PhyOffset {
			return fmt.Errorf("epoch %d with start offset %d is out of order", e.Epoch, e.PhyOffset)
		}
		before = e
	}
	return nil
}

// Until returns the epochs that start at or before an offset.
func (h Epochs) Until(phyOffset int64) Epochs {
	for len(h) > 0 && h[len(h)-1].PhyOffset > phyOffset {
		h = h[:len(h)-1]
	}
	return h[max(len(h)-maxEpochs, 0):]
}

// With returns the epochs with a new one appended.
func (h Epochs) With(b EpochEntry) Epochs {
	h = append(slices.Clone(h), b)
	return h[max(len(h)-maxEpochs, 0):]
}

// Parted returns the offset at which two commit logs diverge, or MaxInt64 if they have the same epochs.
func (h Epochs) Parted(other Epochs) int64 {
	if len(h) > 0 && len(other) > 0 { // either list may have dropped its oldest epochs
		h, other = h.since(other[0].Epoch), other.since(h[0].Epoch)
	}
	for i := 0; ; i++ {
		switch {
		case i == len(h) && i == len(other):
			return math.MaxInt64
		case i == len(h):
			return other[i].PhyOffset
		case i == len(other):
			return h[i].PhyOffset
		case h[i] != other[i]:
			return min(h[i].PhyOffset, other[i].PhyOffset)
		}
	}
}

func (h Epochs) since(epoch int64) Epochs {
	from := slices.IndexFunc(h, func(b EpochEntry) bool { return b.Epoch >= epoch })
	if from < 0 {
		return nil
	}
	return h[from:]
}
