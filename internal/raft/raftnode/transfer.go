// SPDX-License-Identifier: Apache-2.0

// transfer.go: transfers of Raft leadership, and the restart of Raft when one never ends.

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// stuckTransferAfter is longer than any transfer that Raft's own timeouts end.
const stuckTransferAfter = 3 * Timeout

var errTransferStuck = errors.New("a transfer of Raft leadership has not ended, and keeps this leader from committing entries")

// transferWatch detects a transfer that never ends. hashicorp/raft 1.7 waits without a timeout for the goroutine that
// replicates to the target. If leadership is lost meanwhile, this voter rejects all entries whenever it is leader again.
type transferWatch struct {
	restart      context.CancelCauseFunc // stops the running Raft instance
	blockedSince time.Time               // since when a transfer has blocked every barrier; used only by watchTransfer
}

// Transfer passes the leadership of r to another voter.
func (n *Node) Transfer(r *raft.Raft, id int64) error {
	if member, isMember := n.current().byID(id); !isMember || member.NonVoter {
		return fmt.Errorf("%d is not a voter", id)
	}
	if err := n.Probe(id); err != nil {
		return err
	}
	return n.Await(r.LeadershipTransferToServer(idOf(id), raft.ServerAddress(n.addrOf(id))))
}

// Barrier waits until the leader r has applied all earlier entries. If repeated calls show that a transfer is stuck, it
// restarts Raft. Only Machine.Serve may call it.
func (n *Node) Barrier(r *raft.Raft) error { return n.watchTransfer(r.Barrier(0).Error()) }

// AwaitBarrier is Barrier with the timeout of Await.
func (n *Node) AwaitBarrier(r *raft.Raft) error { return n.watchTransfer(n.Await(r.Barrier(0))) }

// watchTransfer records the result of a barrier, and returns it.
func (n *Node) watchTransfer(err error) error {
	w := &n.transfers
	switch {
	case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
		w.blockedSince = time.Time{}
	case w.blockedSince.IsZero():
		w.blockedSince = n.Clock.Now()
	case n.Clock.Since(w.blockedSince) >= stuckTransferAfter:
		w.restart(errTransferStuck)
	}
	return err
}
