// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// controlled is the fixture in controller mode. Its Brokers name only the service address of three controllers.
type controlled struct {
	*fixture
	peers, leader, state string
	down                 []string
}

func (c *controlled) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	switch {
	case !strings.HasSuffix(addr, ":9878"):
		return c.fixture.Call(ctx, addr, req)
	case slices.Contains(c.down, addr):
		return nil, errors.New("connect to " + addr)
	case req.Code == protocol.ControllerGetMetadataInfo:
		resp := new(protocol.Command)
		resp.SetField("peers", c.peers)
		resp.SetField("isLeader", strconv.FormatBool(addr == c.leader))
		return resp, nil
	case addr != c.leader:
		return &protocol.Command{Code: protocol.ControllerNotLeader}, nil
	}
	return &protocol.Command{Body: []byte(`{"replicasInfoTable":{` + c.state + `}}`)}, nil
}

func TestControllerFindings(t *testing.T) {
	const (
		master = `{"alive":true,"brokerAddress":"master:1","brokerId":7}`
		status = "mqadmin getSyncStateSet -a c1:9878 -b a"
	)
	for name, tc := range map[string]struct {
		fault         func(c *controlled)
		want, command string
	}{
		"healthy":     {func(*controlled) {}, "", ""},
		"jRaft peers": {func(c *controlled) { c.peers = "c0:9878;c1:9878;c2:9878;" }, "", ""},
		"sole member": {func(c *controlled) { c.peers, c.leader, c.down = "n0:lo:9878;", "all:9878", []string{"lo:9878"} }, "", ""},
		"sole Broker": {func(c *controlled) { delete(c.Brokers, "slave:1") }, "", ""},
		"member down": {func(c *controlled) { c.down = []string{"c2:9878"} }, "watch controller-down", ""},
		"no leader":   {func(c *controlled) { c.leader = "" }, "watch controller-no-leader", "mqadmin getControllerMetaData -a c0:9878"},
		"unreachable": {func(c *controlled) { c.down = []string{"all:9878"} }, "watch controller-no-leader", ""},
		"no master": {func(c *controlled) {
			delete(c.Brokers, "master:1")
			c.state = `"a":{"inSyncReplicas":[` + master + `]}`
		}, "wrong no-master", status},
		"recovering": {
			func(c *controlled) { c.state = `"a":{"recovering":true,"notInSyncReplicas":[` + master + `]}` },
			"watch controller-recovering", "mqadmin electMaster -a c1:9878 -c '' -bn a -b 7",
		},
		"unknown group": {func(c *controlled) { c.state = "" }, "watch controller-recovering", status},
	} {
		t.Run(name, func(t *testing.T) {
			c := &controlled{
				fixture: newFixture(), peers: "n0:c0:9878;n1:c1:9878;n2:c2:9878;", leader: "c1:9878",
				state: `"a":{"masterAddress":"master:1","masterBrokerId":7,"masterEpoch":3,"inSyncReplicas":[` + master + `]}`,
			}
			c.slave.Config = "enableControllerMode=true\ncontrollerAddr=all:9878\n"
			c.master.Config = c.slave.Config + "brokerRole=SYNC_MASTER"
			tc.fault(c)
			a := c.admin()
			a.Client = c
			first := Look(a, nil)
			c.clock.Advance(time.Second)
			s := Look(a, first)
			if tc.want == "" {
				require.Empty(t, s.Findings)
				require.False(t, s.Incomplete)
				require.Equal(t, c.leader, s.Controllers[0].Leader.Addr)
				require.Equal(t, int64(3), s.ReplicaGroups[0].MasterEpoch)
				return
			}
			require.Len(t, s.Findings, 1)
			require.Equal(t, tc.want, s.Findings[0].Level.String()+" "+s.Findings[0].Kind)
			require.Equal(t, tc.command, s.Findings[0].Command)
		})
	}
}
