// SPDX-License-Identifier: Apache-2.0

package vote

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"rocketd/internal/raft/raftnode"
)

// timeUntil returns the virtual time that passes until cond holds.
func (h *cluster) timeUntil(cond func() bool, what string) time.Duration {
	h.t.Helper()
	began := time.Now()
	h.eventually(cond, what)
	return time.Since(began)
}

func TestAVoterCatchesUpQuicklyAfterALongOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		leader, follower := h.voters[0], h.voters[2]
		for _, outage := range []time.Duration{25 * time.Second, 28 * time.Second} {
			follower.stop()
			h.eventually(h.commit, "the other two commit")
			time.Sleep(outage)
			follower.start()
			took := h.timeUntil(func() bool { return follower.State().Version == leader.State().Version }, "it catches up")
			require.Less(t, took, raftnode.Timeout)
		}
	})
}

func TestAStaleConnectionDoesNotFailAProbe(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		two, three := h.voters[1], h.voters[2]
		require.NoError(t, two.voter.Probe(3))
		three.partition(true)
		three.partition(false)
		require.NoError(t, two.voter.Probe(3))
	})
}

func TestFollowersGiveUpASilentLeaderInTime(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		for range 8 {
			time.Sleep(3 * raftnode.Timeout)
			follower := h.voters[2]
			follower.partition(true)
			took := h.timeUntil(func() bool { return follower.raft.Load().State() == raft.Candidate }, "it becomes a candidate")
			require.LessOrEqual(t, took, 1500*time.Millisecond)
			follower.partition(false)
		}
	})
}
