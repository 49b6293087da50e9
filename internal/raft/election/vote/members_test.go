// SPDX-License-Identifier: Apache-2.0

package vote

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/raft/election"
)

func listOf(ids ...int64) (list []election.Voter) {
	for _, id := range ids {
		list = append(list, election.Voter{ID: id, Addr: fmt.Sprintf("10.0.0.%d:10913", id)})
	}
	return list
}

// addHost returns a voter that has not started, with the given ids in its key.
func (h *cluster) addHost(key ...int64) *testVoter {
	id := int64(len(h.voters) + 1)
	v := &testVoter{h: h, id: id, dir: filepath.Join(filepath.Dir(h.voters[0].dir), fmt.Sprint(id)), stop: func() {}, key: listOf(key...)}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.voters = append(h.voters, v)
	return v
}

func (h *cluster) leader() (leader *testVoter) {
	h.t.Helper()
	h.eventually(func() bool {
		i := slices.IndexFunc(h.voters, func(v *testVoter) bool { return v.Node != nil && v.Leads() })
		if i >= 0 {
			leader = h.voters[i]
		}
		return i >= 0
	}, "a voter leads")
	return leader
}

func (h *cluster) add(v *testVoter) {
	h.t.Helper()
	h.eventually(func() bool { return h.leader().AddVoter(listOf(v.id)[0]) == nil }, "the member is added")
}

func (h *cluster) remove(v *testVoter) {
	h.t.Helper()
	h.eventually(func() bool { return h.leader().RemoveVoter(v.id, nil) == nil }, "the member is removed")
}

func (h *cluster) awaitVoters(ids ...int64) {
	h.t.Helper()
	h.eventually(func() bool {
		return !slices.ContainsFunc(ids, func(id int64) bool {
			v := h.voters[id-1]
			return v.CheckVoter() != nil || !slices.Equal(v.CurrentVoters(), listOf(ids...))
		})
	}, fmt.Sprint("the voters are ", ids))
}

func TestANewMemberVotesOnlyWhenItHasCaughtUp(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		four, five := h.addHost(1, 2, 3, 4, 5), h.addHost(1, 2, 3, 4, 5)
		four.start()
		h.never(four.Votes, "it has not been added")
		h.add(four)
		h.add(five)
		h.awaitVoters(1, 2, 3, 4)
		require.Equal(t, "non-voter", h.leader().DescribeVoters().Members[4].Role)
		five.start()
		h.awaitVoters(1, 2, 3, 4, 5)
		h.voters[0].stop()
		h.voters[1].stop()
		h.eventually(h.commit, "five voters tolerate two failures")
	})
}

func TestAVoterThatIsDownIsReplaced(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		h.voters[2].stop()
		four := h.addHost(1, 2, 4)
		four.start()
		h.add(four)
		h.eventually(func() bool { return four.CheckVoter() == nil }, "it needs no response from the voter that is down")
		h.remove(h.voters[2])
		h.awaitVoters(1, 2, 4)

		h.voters[2].start()
		h.eventually(func() bool { return h.voters[2].logged("is not a member of the Raft group") }, "the removed voter learns of it")
		h.eventually(func() bool { return h.voters[2].CheckVoter() != nil }, "it does not count")
		h.voters[0].stop()
		h.eventually(h.commit, "the new voter counts")
	})
}

func TestAVoterThatMissedItsRemovalLearnsOfIt(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		three := h.voters[2]
		three.partition(true)
		h.eventually(func() bool { return three.logged("the Raft quorum is lost") }, "the voter is isolated")
		h.remove(three)
		h.never(func() bool { return three.logged("is not a member") }, "the leader's last attempt to send the removal fails")

		three.partition(false)
		h.eventually(func() bool { return three.logged("is not a member") }, "the others report the removal")
		require.ErrorContains(t, three.CheckVoter(), "is not a member")

		h.add(three)
		h.eventually(func() bool { return len(h.leader().CurrentVoters()) == 3 }, "it is promoted again")
		three.partition(true)
		h.never(func() bool { return strings.Contains(fmt.Sprint(three.CheckVoter()), "is not a member") }, "the report is outdated")
	})
}

func TestALaggingVoterDoesNotMakeANewOneSeemRemoved(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		three, four, five := h.voters[2], h.addHost(1, 2, 3, 4), h.addHost(1, 2, 3, 4, 5)
		four.start()
		h.add(four)
		h.awaitVoters(1, 2, 3, 4)
		three.stop()
		five.start()
		h.add(five)
		h.eventually(func() bool { return five.CheckVoter() == nil }, "the new member votes")
		for _, v := range []*testVoter{h.voters[0], h.voters[1], four} {
			v.stop()
		}

		three.start()
		h.eventually(func() bool { return five.CheckVoter() != nil }, "the quorum is lost")
		require.ErrorIs(t, five.CheckVoter(), election.ErrNoLeader)
	})
}

func TestAChangeThatWouldLoseTheQuorumIsRejected(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		leader := h.leader()
		require.ErrorContains(t, leader.RemoveVoter(2, nil), "add the replacement first")
		require.ErrorContains(t, leader.RemoveVoter(7, nil), `"7" is not a member`)
		require.ErrorContains(t, leader.AddVoter(election.Voter{ID: 3, Addr: "10.0.0.7:10913"}), "remove it first")
		h.voters[2].stop()
		require.ErrorContains(t, leader.RemoveVoter(2, nil), "would lose its quorum: only 1 of the remaining 2 voters can vote (3@10.0.0.3:10913: ")
		require.ErrorContains(t, h.voters[1].RemoveVoter(3, nil), "not the Raft leader")
		require.Equal(t, listOf(1, 2, 3), leader.CurrentVoters())
	})
}

func TestAnOutdatedKeyStartsAndATypoDoesNot(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		one, two, three, four := h.voters[0], h.voters[1], h.voters[2], h.addHost(1, 2, 3, 4)
		three.stop() // it misses the change
		four.start()
		h.add(four)
		h.eventually(func() bool { return four.CheckVoter() == nil }, "the new member votes")
		three.key = listOf(1, 2, 3, 4)
		three.start()
		h.awaitVoters(1, 2, 3, 4)
		h.remove(three)
		h.awaitVoters(1, 2, 4)
		for _, v := range h.voters {
			v.stop()
		}

		for _, key := range [][]election.Voter{listOf(1, 2, 5), append(listOf(1, 2), election.Voter{ID: 4, Addr: "10.0.0.4:10931"})} {
			two.key = key
			two.prepare()
			two.voter.Retry = false
			require.ErrorContains(t, two.Run(t.Context()), "has never been a member; the members are 1@10.0.0.1:10913;2@10.0.0.2:10913;4@10.0.0.4:10913")
		}
		two.key = nil
		two.start()
		four.start()
		h.eventually(h.commit, "the stored members apply")
		require.True(t, two.logged("electionVoters differs from the stored members"))

		one.removeDir()
		three.removeDir()
		one.start()
		three.start()
		h.awaitVoters(1, 2, 4)
		require.False(t, three.Votes(), "two empty voters with the old key found no second group")
	})
}

// A voter with an unchanged number of ids in its new key cannot tell from its own files that it has missed a change.
func TestAVoterThatMissedAChangeOfAddressRejoins(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		two, three := h.voters[1], h.voters[2]
		three.stop()
		for range 2 {
			v := h.addHost(1, 2, 3, int64(len(h.voters)+1))
			v.start()
			h.add(v)
			h.eventually(func() bool { return v.CheckVoter() == nil }, "the new member votes")
		}
		two.stop()
		h.remove(two)
		moved := election.Voter{ID: 2, Addr: "10.0.0.2:20913"}
		require.NoError(t, h.leader().AddVoter(moved))
		three.key = []election.Voter{listOf(1)[0], moved, listOf(3)[0]}
		three.start()
		h.awaitVoters(1, 3, 4, 5)
	})
}

func TestMembersAreNotChangedWhileAVoterDoesNotReportItsStatus(t *testing.T) {
	withCluster(t, func(t *testing.T, h *cluster) {
		h.startAll()
		h.voters[2].stop()
		l, err := h.network.Listen("tcp", "10.0.0.3:10913")
		require.NoError(t, err)
		defer l.Close()
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				time.AfterFunc(5*time.Second, func() { _ = conn.Close() }) // it waits for the rest of the handshake
			}
		}()
		leader, concurrent := h.leader(), make(chan error)
		go func() { concurrent <- leader.AddVoter(listOf(5)[0]) }()
		require.ErrorContains(t, leader.AddVoter(listOf(4)[0]), "does not report its status")
		require.ErrorContains(t, <-concurrent, "does not report its status")
	})
}

// The group grows to five and shrinks to three while voters restart and are partitioned. No committed change is lost.
func TestMembersChangeWhileVotersFail(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, h *cluster) {
				rng := rand.New(rand.NewPCG(seed, 0))
				h.startAll()
				interrupt := func(change func(leader *Node) error) {
					leader := h.leader()
					node, done := leader.Node, make(chan error)
					go func() { done <- change(node) }()
					time.Sleep(time.Duration(rng.IntN(2)*rng.IntN(1500)) * time.Millisecond)
					victim := []*testVoter{leader, h.voters[rng.IntN(len(h.voters))]}[rng.IntN(2)]
					if rng.IntN(2) == 0 {
						victim.stop()
					}
					victim.partition(true)
					<-done
					time.Sleep(time.Duration(rng.IntN(4000)) * time.Millisecond)
					h.commit()
					victim.partition(false)
					victim.start()
				}
				for id := int64(4); id <= 5; id++ {
					v := h.addHost([]int64{1, 2, 3, 4, 5}[:id]...)
					v.start()
					interrupt(func(leader *Node) error { return leader.AddVoter(listOf(id)[0]) })
					h.add(v)
				}
				h.awaitVoters(1, 2, 3, 4, 5)
				h.eventually(h.commit, "all five are in sync")
				for _, v := range h.voters[:2] {
					interrupt(func(leader *Node) error { return leader.RemoveVoter(v.id, nil) })
					h.remove(v)
				}
				h.awaitVoters(3, 4, 5)
				h.eventually(h.commit, "the new voters elect")
			})
		})
	}
}
