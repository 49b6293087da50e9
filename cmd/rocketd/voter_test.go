// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/election/vote"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv"
)

// voterFixture holds the configuration and goroutines of a NameServer's voters.
type voterFixture struct {
	*run.Group
	t   *testing.T
	cfg namesrv.Config
	web *web.Server
}

func newVoterFixture(t *testing.T, lists ...string) *voterFixture {
	ctx, stop := context.WithCancel(t.Context())
	c := &voterFixture{run.NewGroup(ctx), t, namesrv.DefaultConfig(), web.New(zerolog.Nop())}
	t.Cleanup(func() {
		stop()
		require.NoError(t, c.Wait())
	})
	c.cfg.MetricsLabel = "port:mine" // collides with a label of the voter metric
	c.cfg.BindAddress, c.cfg.KVConfigPath, c.cfg.ElectionVoters = "127.0.0.1", filepath.Join(t.TempDir(), "kvConfig.json"), strings.Join(lists, ",")
	return c
}

// broker starts a Broker's Raft node, which runs until the test ends or stop is called.
func (c *voterFixture) broker(list string, id int64) (node *vote.Node, stop func()) {
	voters, err := election.ParseVoters(list)
	require.NoError(c.t, err)
	node = vote.New(election.Config{
		Voters: voters, Self: id, Bind: "127.0.0.1", Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Listen: net.Listen, Dial: new(net.Dialer).DialContext,
	})
	node.SetCopy(election.Replica{Broker: id, Log: id})
	stopped, ended := make(chan struct{}), make(chan struct{})
	c.Go(0, "broker", func(ctx context.Context) error {
		defer close(ended)
		ctx, end := context.WithCancel(ctx)
		defer end()
		c.Go(0, "stop", func(context.Context) error {
			select {
			case <-stopped:
				end()
			case <-ctx.Done():
			}
			return nil
		})
		return node.Run(ctx)
	})
	return node, func() {
		close(stopped)
		<-ended
	}
}

func (c *voterFixture) votes() (sum float64) {
	families, err := c.web.Metrics().(prometheus.Gatherer).Gather()
	require.NoError(c.t, err)
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "rocketd_namesrv_can_vote" {
				sum += m.Gauge.GetValue()
			}
		}
	}
	return sum
}

func newList(t *testing.T) string {
	return fmt.Sprintf("1@%s;2@%s;0@%s", testkit.FreeAddr(t), testkit.FreeAddr(t), testkit.FreeAddr(t))
}

// In each of two replica groups with two Brokers, the master stops. The other Broker is elected with the NameServer's
// vote.
func TestANameServerVotesForSeveralGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for four Raft elections")
	}
	lists := []string{newList(t), newList(t)}
	c := newVoterFixture(t, lists...)
	require.NoError(t, (&process{log: zerolog.Nop()}).startVoters(c.Group, &c.cfg, c.web, diagnostics.NewRecorder(clockwork.NewRealClock(), zerolog.Nop())))
	for _, list := range lists {
		one, stop := c.broker(list, 1)
		two, _ := c.broker(list, 2)
		testkit.Eventually(t, one.Leads, "the first Broker is elected")
		state := one.State()
		state.Epoch, state.InSync = 1, []election.Replica{{Broker: 1, Log: 1}, {Broker: 2, Log: 2}}
		testkit.Eventually(t, func() bool { return two.Votes() && one.Change(state) == nil }, "both are in sync")
		stop()
		testkit.Eventually(t, two.Leads, "the second Broker is elected")
	}
	require.Equal(t, 2.0, c.votes())
}

func TestNameServerKeepsRunningWhenVoterFails(t *testing.T) {
	list := newList(t)
	c := newVoterFixture(t, list)
	voters, err := election.ParseVoters(list)
	require.NoError(t, err)
	_, port, err := net.SplitHostPort(election.AddrOf(voters, 0))
	require.NoError(t, err)
	folder := filepath.Join(filepath.Dir(c.cfg.KVConfigPath), "election-"+port)
	require.NoError(t, os.WriteFile(folder, nil, 0o600), "a file blocks the voter's directory")
	logged := make(chan string, 1)
	log := zerolog.New(zerolog.ConsoleWriter{Out: writerFunc(func(b []byte) (int, error) {
		if strings.Contains(string(b), "Raft failed on this voter") {
			logged <- string(b)
		}
		return len(b), nil
	}), NoColor: true})
	require.NoError(t, (&process{log: log}).startVoters(c.Group, &c.cfg, c.web, diagnostics.NewRecorder(clockwork.NewRealClock(), zerolog.Nop())))
	require.Contains(t, <-logged, "election-"+port)
	require.Zero(t, c.votes())
	require.NoError(t, os.Remove(folder))
	c.broker(list, 1)
	c.broker(list, 2)
	testkit.Eventually(t, func() bool { return c.votes() == 1 }, "the NameServer votes once its directory is usable")
}

type writerFunc func(b []byte) (int, error)

func (w writerFunc) Write(b []byte) (int, error) { return w(b) }

func TestInvalidElectionVotersAreRejected(t *testing.T) {
	for list, want := range map[string]string{
		"1@a:1;2@b:1;3@c:1": "electionVoters=1@a:1;2@b:1;3@c:1: the list has no voter with id 0, which is the NameServer's id",
		"1@a:1;0@c:1":       "electionVoters: 2 voters, but at least 3 are needed to tolerate a failure. With two Brokers, a NameServer with the id 0 can be the third",
	} {
		cfg := namesrv.Config{ElectionVoters: list}
		require.EqualError(t, (&process{log: zerolog.Nop()}).startVoters(run.NewGroup(t.Context()), &cfg, web.New(zerolog.Nop()), diagnostics.NewRecorder(clockwork.NewRealClock(), zerolog.Nop())), want)
	}
}
