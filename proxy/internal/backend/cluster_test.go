// SPDX-License-Identifier: Apache-2.0

package backend

import (
	"context"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

func configFor(nameServers ...string) Config {
	return Config{
		NameServers: func() []string { return nameServers }, Guard: func() *auth.Guard { return nil },
		IsClientCall: func(context.Context) bool { return true }, Log: zerolog.Nop(),
	}
}

type testPeer struct{ remoting.Peer }

func (testPeer) ID() uint64         { return 1 }
func (testPeer) RemoteAddr() string { return "127.0.0.1:1" }

func producerHeartbeat() *protocol.Command {
	req := protocol.NewRequest[protocol.Empty](protocol.HeartBeat, nil)
	req.Body = []byte(`{"clientID":"client","producerDataSet":[{"groupName":"shop"}]}`)
	return req
}

func TestClusterFindsTopicsAndGroups(t *testing.T) {
	srv := rmqtest.Start(t)
	cl := NewCluster(configFor(srv.NamesrvAddr()))
	defer func() { _ = cl.Close() }()
	parts, err := cl.Parts(t.Context(), "orders")
	require.NoError(t, err)
	require.Empty(t, parts)

	srv.CreateTopic("orders", 3)
	parts, err = cl.Parts(t.Context(), "orders")
	require.NoError(t, err)
	require.Len(t, parts, 1, "a new topic is found immediately")
	require.EqualValues(t, 3, parts[0].WriteQueueNums)
	require.Equal(t, []string{"broker-a"}, cl.Homes(t.Context(), []string{"orders", "unknown"}))
	group, err := cl.Group(t.Context(), "billing")
	require.NoError(t, err)
	require.Equal(t, "billing", group.GroupName)
}

func TestABrokerInANewRouteIsUsableImmediately(t *testing.T) {
	srv := rmqtest.Start(t)
	srv.CreateTopic("orders", 1)
	cl := NewCluster(configFor(srv.NamesrvAddr()))
	defer func() { _ = cl.Close() }()
	whileDown := func(context.Context) (struct{}, error) {
		cl.known.update(cl.known.beginQuery(), 1, nil)
		return struct{}{}, nil
	}
	_, err := cl.brokers.get(t.Context(), "", whileDown)
	require.NoError(t, err)
	_, err = cl.Parts(t.Context(), "orders")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := cl.addrOf(t.Context(), "broker-a")
		return err == nil
	}, cacheTTL*3/4, 10*time.Millisecond)
}

func TestBrokerSeesAClientUntilItIsClosed(t *testing.T) {
	srv := rmqtest.Start(t)
	cl := NewCluster(configFor(srv.NamesrvAddr()))
	defer func() { _ = cl.Close() }()
	_, err := rpc.Check(cl.Handle(t.Context(), "broker-a", testPeer{}, producerHeartbeat()))
	require.NoError(t, err)
	require.Equal(t, 1, srv.Clients("shop"))
	cl.PeerClosed(testPeer{})
	srv.WaitFor("the Broker to remove the client", func() bool { return srv.Clients("shop") == 0 })
}

func TestRouteWithOnlyASlaveNamesTheMissingMaster(t *testing.T) {
	cl := NewCluster(configFor())
	defer func() { _ = cl.Close() }()
	route := &protocol.TopicRoute{BrokerDatas: []protocol.BrokerData{{BrokerName: "broker-a", BrokerAddrs: map[int64]string{1: "127.0.0.1:0"}}}}
	_, err := cl.attributes(t.Context(), "orders", route)
	require.ErrorContains(t, err, "no master of broker broker-a")
}
