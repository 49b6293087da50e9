// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// listening are fake Brokers that record the NameServer's notifications.
type listening struct {
	t             *testing.T
	notifications chan string
}

// listen starts fake Brokers at the given addresses.
func listen(t *testing.T, f *fixture, addrs ...string) *listening {
	t.Helper()
	l := &listening{t: t, notifications: make(chan string, 16)}
	network := new(remotingtest.Network)
	f.client = remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), network.Dial)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	parts := []func(context.Context) error{f.notifyMembers}
	for _, addr := range addrs {
		mux := remoting.NewMux(zerolog.Nop())
		remoting.Handle(mux, protocol.NotifyMinBrokerIDChange, remoting.NewLane("all", 0, true),
			func(_ context.Context, _ *remoting.Call, h *protocol.MinBrokerIDHeader) (*protocol.Empty, error) {
				l.notifications <- fmt.Sprintf("%s: %d at %s, left %q, came %q", addr, h.MinBrokerID, h.MinBrokerAddr, h.OfflineAddr, h.HAServerAddr)
				return nil, nil
			})
		port, err := network.Listen("tcp", addr)
		require.NoError(t, err)
		server := remoting.NewServer(remoting.DefaultServerConfig(), mux, zerolog.Nop(), remoting.Hooks{})
		parts = append(parts, func(ctx context.Context) error { return server.Serve(ctx, port) })
	}
	for _, part := range parts {
		go func() { ended <- part(ctx) }()
	}
	t.Cleanup(func() {
		cancel()
		for range parts {
			require.NoError(t, <-ended)
		}
	})
	return l
}

// next waits for the given notifications, in any order.
func (l *listening) next(want ...string) {
	l.t.Helper()
	var got []string
	for range want {
		select {
		case one := <-l.notifications:
			got = append(got, one)
		case <-time.After(remotingtest.WaitTimeout):
			l.t.Fatalf("got the notifications %q, want %q", got, want)
		}
	}
	require.ElementsMatch(l.t, want, got)
}

func TestMembersAreNotifiedWhenTheLowestIDChanges(t *testing.T) {
	f := newServer(t, func(c *Config) { c.NotifyMinBrokerIDChanged = true })
	l := listen(t, f, "m:1", "s:1", "s:2")
	acting := map[string]string{"enableActingMaster": "true"}
	f.mustRegister(broker{name: "a", addr: "s:2", id: 2, fields: acting}) // the group has no other member
	f.mustRegister(broker{name: "a", addr: "s:1", id: 1, fields: acting})
	l.next(`s:2: 1 at s:1, left "", came "s:19"`)
	f.mustRegister(broker{name: "a", addr: "m:1", id: 0, fields: acting})
	l.next(`s:1: 0 at m:1, left "", came "m:19"`, `s:2: 0 at m:1, left "", came "m:19"`)

	f.must(protocol.UnregisterBroker, map[string]string{"clusterName": "C", "brokerName": "a", "brokerAddr": "m:1", "brokerId": "0"}, nil)
	l.next(`s:1: 1 at s:1, left "m:1", came ""`, `s:2: 1 at s:1, left "m:1", came ""`)
	f.must(protocol.UnregisterBroker, map[string]string{"clusterName": "C", "brokerName": "a", "brokerAddr": "s:2", "brokerId": "2"}, nil) // not the lowest
	f.mustRegister(broker{name: "a", addr: "s:2", id: 2, fields: acting})
	f.must(protocol.UnregisterBroker, map[string]string{"clusterName": "C", "brokerName": "a", "brokerAddr": "s:1", "brokerId": "1"}, nil)
	l.next(`s:2: 2 at s:2, left "s:1", came ""`)
	require.Empty(t, l.notifications)
}
