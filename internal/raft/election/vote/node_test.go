// SPDX-License-Identifier: Apache-2.0

package vote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/internal/raft/election"
	"rocketd/internal/testing/testkit"
)

// testNetwork connects voters and can partition any of them.
type testNetwork struct {
	mu          sync.Mutex
	partitioned map[string]bool // by address
	conns       map[net.Conn][2]string
}

var errPartitioned = errors.New("network partition")

func (i *testNetwork) dial(from string) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.partitioned[from] || i.partitioned[addr] {
			return nil, errPartitioned
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			i.conns[conn] = [2]string{from, addr}
		}
		return conn, err
	}
}

func (i *testNetwork) partition(addr string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.partitioned[addr] = true
	for conn, ends := range i.conns {
		if ends[0] == addr || ends[1] == addr {
			_ = conn.Close()
			delete(i.conns, conn)
		}
	}
}

func (i *testNetwork) heal(addr string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.partitioned, addr)
}

// group is a set of voters in this process.
type group struct {
	t       *testing.T
	network *testNetwork
	list    []election.Voter
	nodes   map[int64]*Node
	end     map[int64]func()
}

func newGroup(t *testing.T, ids ...int64) *group {
	g := &group{t, &testNetwork{partitioned: map[string]bool{}, conns: map[net.Conn][2]string{}}, nil, map[int64]*Node{}, map[int64]func(){}}
	for _, id := range ids {
		g.list = append(g.list, election.Voter{ID: id, Addr: testkit.FreeAddr(t)})
	}
	for _, id := range ids {
		g.start(id, t.TempDir())
	}
	return g
}

func (g *group) start(id int64, dir string) {
	n := New(election.Config{
		Voters: g.list, Self: id, Bind: "127.0.0.1", Dir: dir, Clock: clockwork.NewRealClock(), Log: zerolog.Nop(),
		Listen: net.Listen, Dial: g.network.dial(election.AddrOf(g.list, id)),
	})
	if id != 0 {
		n.SetCopy(election.Replica{Broker: id, Log: 100 + id})
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	end := sync.OnceFunc(func() {
		cancel()
		assert.NoError(g.t, <-ended) // OnceFunc would turn the Goexit of require into a panic
	})
	g.nodes[id], g.end[id] = n, end
	g.t.Cleanup(end)
}

// leader waits until one of these voters leads.
func (g *group) leader(ids ...int64) *Node {
	g.t.Helper()
	var leader *Node
	testkit.Eventually(g.t, func() bool {
		leader = nil
		for _, id := range ids {
			if g.nodes[id].Leads() {
				leader = g.nodes[id]
			}
		}
		return leader != nil
	}, fmt.Sprintf("one of %v leads", ids))
	return leader
}

// beginEpoch commits a new epoch with the given SyncStateSet.
func beginEpoch(t *testing.T, n *Node, inSync ...election.Replica) election.State {
	t.Helper()
	next := n.State()
	next.Epoch++
	next.Master, next.InSync = n.replica, inSync
	require.NoError(t, n.Change(next))
	return n.State()
}

func (g *group) awaitEpoch(id int64, epoch int64) {
	g.t.Helper()
	testkit.Eventually(g.t, func() bool { return g.nodes[id].State().Epoch == epoch }, fmt.Sprintf("voter %d knows epoch %d", id, epoch))
}

func TestLeadershipGoesToAnInSyncReplica(t *testing.T) {
	g := newGroup(t, 1, 2, 3)
	first := g.leader(1, 2, 3)
	require.Equal(t, int64(1), first.Self, "the first of the list begins")
	beginEpoch(t, first, election.Replica{Broker: 1, Log: 101}, election.Replica{Broker: 3, Log: 103})
	g.awaitEpoch(2, 1)
	g.awaitEpoch(3, 1)
	require.ErrorIs(t, g.nodes[2].Change(election.State{}), ErrNotLeading)

	g.network.partition(first.Addr())
	third := g.leader(2, 3)
	require.Equal(t, int64(3), third.Self, "2 does not have all messages")
	testkit.Eventually(t, func() bool { return !first.Leads() }, "a partitioned leader steps down")
	require.ErrorIs(t, first.Change(first.State()), ErrNotLeading)
	beginEpoch(t, third, election.Replica{Broker: 3, Log: 103})
	g.network.heal(first.Addr())
	g.awaitEpoch(1, 2)

	g.end[3]()
	testkit.Eventually(t, func() bool {
		return g.nodes[1].raft.Load().State().String() != "Follower" || g.nodes[2].raft.Load().State().String() != "Follower"
	}, "the others notice")
	require.False(t, g.nodes[1].Leads() || g.nodes[2].Leads(), "no other voter is in sync")
}

// Addr returns the voter's Raft address.
func (n *Node) Addr() string { return election.AddrOf(n.Voters, n.Self) }

func TestANameServerVotesAndNeverLeads(t *testing.T) {
	g := newGroup(t, 0, 1, 2)
	first := g.leader(1)
	beginEpoch(t, first, election.Replica{Broker: 1, Log: 101}, election.Replica{Broker: 2, Log: 102})
	g.end[1]()
	second := g.leader(2)
	beginEpoch(t, second, election.Replica{Broker: 2, Log: 102})
	require.False(t, g.nodes[0].Leads())
	g.awaitEpoch(0, 2)
}

func TestALogThatLostMessagesIsNotInSync(t *testing.T) {
	g := newGroup(t, 1, 2, 3)
	first := g.leader(1)
	beginEpoch(t, first, election.Replica{Broker: 1, Log: 101}, election.Replica{Broker: 2, Log: 102}, election.Replica{Broker: 3, Log: 103})
	g.awaitEpoch(2, 1)
	g.nodes[2].SetCopy(election.Replica{Broker: 2, Log: 999})
	g.end[1]()
	require.Equal(t, int64(3), g.leader(2, 3).Self)
}

func TestRaftStateSurvivesARestart(t *testing.T) {
	g := newGroup(t, 1, 2, 3)
	beginEpoch(t, g.leader(1), election.Replica{Broker: 1, Log: 101}, election.Replica{Broker: 2, Log: 102})
	dirs := map[int64]string{}
	for id, n := range g.nodes {
		dirs[id] = n.Dir
		g.end[id]()
	}
	for id, dir := range dirs {
		g.start(id, dir)
	}
	leader := g.leader(1, 2, 3)
	require.NotEqual(t, int64(3), leader.Self)
	require.Equal(t, int64(1), leader.State().Epoch)

	g.end[3]()
	g.list = append(g.list[:2:2], election.Voter{ID: 4, Addr: g.list[2].Addr})
	n := New(election.Config{
		Voters: g.list, Self: 1, Bind: "127.0.0.1", Dir: dirs[3], Clock: clockwork.NewRealClock(), Log: zerolog.Nop(),
		Listen: func(string, string) (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }, Dial: new(net.Dialer).DialContext,
	})
	require.ErrorContains(t, n.Run(t.Context()), "differs from the voters stored in")
}

func TestUnknownVotersAreRejected(t *testing.T) {
	g := newGroup(t, 1, 2, 3)
	first := g.leader(1)
	conn, err := net.Dial("tcp", first.Addr())
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte(strings.Repeat("GET / HTTP/1.1\r\n", 20)))
	require.NoError(t, err)
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(10*time.Second)))
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
	require.False(t, errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "timeout"), "the connection is closed: %v", err)
	require.True(t, first.Leads())

	g.end[3]()
	var logged strings.Builder
	ctx, end := context.WithCancel(t.Context())
	other := New(election.Config{
		Voters: []election.Voter{g.list[1], g.list[0], g.list[2]}, Self: 3, Bind: "127.0.0.1", Dir: t.TempDir(), Clock: clockwork.NewRealClock(),
		Log: zerolog.New(zerolog.ConsoleWriter{Out: writerFunc(func(b []byte) (int, error) {
			if bytes.Contains(b, []byte("no majority")) {
				logged.Write(b)
				end()
			}
			return len(b), nil
		}), NoColor: true}), Listen: net.Listen, Dial: new(net.Dialer).DialContext,
	})
	require.NoError(t, other.Run(ctx))
	require.Contains(t, logged.String(), "the peer closed the connection: its electionVoters differs")
}

type writerFunc func(b []byte) (int, error)

func (w writerFunc) Write(b []byte) (int, error) { return w(b) }
