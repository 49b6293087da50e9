// SPDX-License-Identifier: Apache-2.0

// Runs the scenarios of internal/switchover in real time, with Java Brokers and with automatic failover.

package route

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/route/internal/switchover"
	"rocketd/conformance/target"
)

var cannotCheck = regexp.MustCompile("cannot be checked")

// processes implements switchover.World with real processes.
type processes struct {
	*machine
	clusters [2]*target.Cluster
	members  [2][]*target.Server // the Brokers of a region with automatic failover
	routes   [2]*target.Process
}

func (p *processes) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, addr)
}

func (p *processes) NameServer(i int) string { return p.clusters[i].Names.Addr }
func (p *processes) GRPC(i int) string       { return p.clusters[i].GRPC() }

func (p *processes) master(i, slaves int) (master *target.Server) {
	eventually(p, "a master is elected", func() bool {
		master = target.MasterOf(p.members[i], slaves)
		return master != nil
	})
	return master
}

func (p *processes) Crash(i int) {
	if p.members[i] == nil {
		require.NoError(p, p.clusters[i].Broker.Kill())
		require.NoError(p, p.clusters[i].Broker.Start())
		return
	}
	old := p.master(i, 2)
	require.NoError(p, old.Kill())
	p.master(i, 1)
	require.NoError(p, old.Start())
}

func (p *processes) Stop(i int) {
	servers := p.members[i]
	if servers == nil {
		servers = []*target.Server{p.clusters[i].Broker}
	}
	for _, s := range append(servers, p.clusters[i].Names) {
		require.NoError(p, s.Kill())
	}
}

func routeName(from int) string { return switchover.Names[from] + "-to-" + switchover.Names[1-from] }

func (p *processes) StartRoute(from int, keys ...string) {
	if p.routes[from] != nil {
		require.NoError(p, p.routes[from].Kill())
	}
	p.routes[from] = p.route(routeName(from), p.clusters[from], p.clusters[1-from], keys...)
}

// run runs a shell command. A "cannot be checked" warning in its output fails the test.
func (p *processes) run(line string) error {
	out, err := p.shell(line).CombinedOutput()
	if p.Logf("%s\n%s", line, out); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if cannotCheck.Match(out) {
		p.Errorf("%s: %s", line, out)
	}
	return nil
}

// Switch runs the command a second time if it says so. That happens if an elected group changes its master before the
// new offsets are saved, as it may on a busy machine.
func (p *processes) Switch(from int, group string, timeout time.Duration) error {
	line := fmt.Sprintf("rocketd route switch -c %s.conf -g %s --timeout %s", routeName(from), group, timeout)
	err := p.run(line)
	if err != nil && strings.Contains(err.Error(), "run switch again") {
		err = p.run(line)
	}
	return err
}

func TestHistories(t *testing.T) {
	t.Parallel()
	const elected target.Kind = "elected"
	for _, c := range []struct {
		regions [2]target.Kind
		kinds   []switchover.Kind
		events  []switchover.Event
	}{
		{
			[2]target.Kind{target.Java, target.Binary},
			[]switchover.Kind{switchover.Pull, switchover.Pop, switchover.GRPC, switchover.GRPCFIFO},
			[]switchover.Event{switchover.SwitchAll, switchover.SwitchAll, switchover.Disaster},
		},
		{
			[2]target.Kind{target.Binary, target.Java4},
			[]switchover.Kind{switchover.Pull, switchover.PullOrderly},
			[]switchover.Event{switchover.SwitchAll, switchover.KillRoute, switchover.SwitchAll},
		},
		{
			[2]target.Kind{elected, target.Binary},
			[]switchover.Kind{switchover.Pull, switchover.Pop, switchover.PopFIFO},
			[]switchover.Event{switchover.CrashBoth, switchover.SwitchAll, switchover.CrashBoth, switchover.SwitchAll},
		},
	} {
		t.Run(fmt.Sprint(c.regions[0], " and ", c.regions[1]), func(t *testing.T) {
			t.Parallel()
			p := &processes{machine: newMachine(t)}
			for i, kind := range c.regions {
				var o target.Options
				if kind == target.Java || kind == target.Binary {
					o.Proxy = map[string]any{"grpcClientConsumerMinLongPollingTimeoutMillis": 0}
				}
				if kind != elected {
					p.clusters[i] = target.New(t, kind, o)
					continue
				}
				p.clusters[i] = target.New(t, target.Binary, o)
				require.NoError(t, p.clusters[i].Broker.Stop())
				members, err := p.clusters[i].AddElected("broker-e", 0)
				for _, member := range members {
					t.Cleanup(func() { _ = member.Kill() }) // Stop may have killed the Broker already
				}
				require.NoError(t, err)
				p.members[i] = members
				p.master(i, 2)
			}
			report := switchover.Run(t, p, switchover.Options{Seed: 1, Kinds: c.kinds, Events: c.events, Timeout: target.WaitTimeout / 2})
			t.Logf("%+v", report)
			require.Equal(t, 2*len(c.kinds), report.Switches, "each group moves there and back")
		})
	}
}
