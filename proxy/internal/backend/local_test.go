// SPDX-License-Identifier: Apache-2.0

package backend

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// fakeBroker is a local Broker that has every topic. The Broker of rmqtest, broker-a, is the remote one.
type fakeBroker struct {
	Broker
	name, addr string
	master     bool
	perm       int32
	attributes map[string]string
}

func (b fakeBroker) Name() string              { return b.name }
func (b fakeBroker) IsMaster() bool            { return b.master }
func (b fakeBroker) AdvertisedAddr() string    { return b.addr }
func (b fakeBroker) HostFor(netip.Addr) string { return "local-host" }

func (b fakeBroker) Topic(name string) (*protocol.TopicConfig, bool) {
	config := protocol.NewTopicConfig(name, 1, 1, b.perm)
	config.Attributes = b.attributes
	return config, true
}

func (b fakeBroker) Handle(context.Context, remoting.Peer, *protocol.Command) (*protocol.Command, error) {
	return &protocol.Command{Remark: "local"}, nil
}

func (b fakeBroker) Group(string) (*protocol.GroupConfig, bool) { return nil, false }

// emptySlave has a new disk: no topics, and only the groups that its own clients have created.
type emptySlave struct{ fakeBroker }

func (emptySlave) Topic(string) (*protocol.TopicConfig, bool) { return nil, false }

func (emptySlave) Group(name string) (*protocol.GroupConfig, bool) {
	return protocol.NewGroupConfig(name), true
}

func newLocal(t *testing.T, b fakeBroker, nameServers ...string) *Local {
	l := NewLocal(b, configFor(nameServers...))
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func TestRequestsReachTheMasterOfTheirBrokerName(t *testing.T) {
	srv := rmqtest.Start(t)
	for what, c := range map[string]struct {
		broker fakeBroker
		local  bool
	}{
		"master":         {fakeBroker{name: "broker-a", master: true}, true},
		"slave":          {fakeBroker{name: "broker-a"}, false},
		"acting master":  {fakeBroker{name: "broker-a", addr: srv.BrokerAddr()}, true},
		"another Broker": {fakeBroker{name: "broker-b", master: true}, false},
	} {
		l := newLocal(t, c.broker, srv.NamesrvAddr())
		resp, err := l.Handle(t.Context(), "broker-a", testPeer{}, producerHeartbeat())
		require.NoError(t, err, what)
		require.Equal(t, protocol.Success, resp.Code, what)
		require.Equal(t, c.local, resp.Remark == "local", what)
		_, err = l.Handle(t.Context(), "unknown", testPeer{}, producerHeartbeat())
		require.ErrorIs(t, err, ErrUnknownBroker)
	}
}

func TestASlaveQueriesItsMasterForAGroupThatItLacks(t *testing.T) {
	srv := rmqtest.Start(t)
	slave := newLocal(t, fakeBroker{name: "broker-a"}, srv.NamesrvAddr())
	create := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
	create.Body = []byte(`{"groupName":"billing","consumeMessageOrderly":true}`)
	_, err := slave.remote.Call(t.Context(), srv.BrokerAddr(), create)
	require.NoError(t, err)
	group, err := slave.Group(t.Context(), "billing")
	require.NoError(t, err)
	require.True(t, group.ConsumeMessageOrderly)

	empty := NewLocal(emptySlave{fakeBroker{name: "broker-a"}}, configFor(srv.NamesrvAddr()))
	t.Cleanup(func() { _ = empty.Close() })
	group, err = empty.Group(WithGroupTopics(t.Context(), "orders"), "billing")
	require.NoError(t, err)
	require.True(t, group.ConsumeMessageOrderly, "the slave has created the group itself, without knowing its topic")

	_, err = newLocal(t, fakeBroker{name: "broker-a"}).Group(t.Context(), "billing")
	require.Error(t, err, "without a master the configuration is unknown")
}

// The Proxy reports an unknown Broker as INVALID_RECEIPT_HANDLE, after which clients do not retry an ack.
func TestABrokerThatWasReachedIsOnlyDown(t *testing.T) {
	srv := rmqtest.Start(t)
	l := newLocal(t, fakeBroker{name: "broker-b", master: true}, srv.NamesrvAddr())
	_, err := l.Handle(t.Context(), "broker-a", testPeer{}, producerHeartbeat())
	require.NoError(t, err)
	require.NoError(t, l.Close())
	l.remote = NewCluster(configFor()) // lists no Broker
	_, err = l.Handle(t.Context(), "broker-a", testPeer{}, producerHeartbeat())
	require.Error(t, err)
	require.NotErrorIs(t, err, ErrUnknownBroker)
}

func TestRouteListsTheLocalBrokerWithAndWithoutNameServers(t *testing.T) {
	srv := rmqtest.Start(t)
	srv.CreateTopic("orders", 2)
	hosts := func(nameServers ...string) (all []string) {
		route, err := newLocal(t, fakeBroker{name: "broker-b", master: true}, nameServers...).Route(t.Context(), "orders", netip.Addr{})
		require.NoError(t, err)
		for _, p := range route {
			all = append(all, p.Part.Broker+"@"+p.Hosts[0])
		}
		return all
	}
	require.Equal(t, []string{"broker-a@127.0.0.1", "broker-b@local-host"}, hosts(srv.NamesrvAddr()))
	require.Equal(t, []string{"broker-b@local-host"}, hosts())
}

// With ACL 1.0 the Proxy may have no credentials, and its own Broker would reject and audit the request.
func TestAMasterSendsItselfNoRequestForTopicAttributes(t *testing.T) {
	srv := rmqtest.Start(t)
	srv.CreateTopic("orders", 2)
	for what, c := range map[string]struct {
		broker fakeBroker
		source string
	}{
		"master":                  {fakeBroker{name: "broker-a", master: true}, "local"},
		"slave":                   {fakeBroker{name: "broker-a"}, ""},
		"master not in the route": {fakeBroker{name: "broker-b", master: true}, ""},
	} {
		c.broker.attributes = map[string]string{"source": "local"}
		part, found := newLocal(t, c.broker, srv.NamesrvAddr()).RemotePart(t.Context(), "orders", "broker-a")
		require.True(t, found, what)
		require.Equal(t, c.source, part.Attributes["source"], what)
	}
}

func TestSendsToADrainedBrokerGoToOthers(t *testing.T) {
	srv := rmqtest.Start(t)
	srv.CreateTopic("orders", 2)
	l := newLocal(t, fakeBroker{name: "broker-b", master: true}, srv.NamesrvAddr())
	require.False(t, l.SendRoute(t.Context(), Part{Broker: "broker-b", TopicConfig: protocol.NewTopicConfig("orders", 1, 1, protocol.PermWrite)}).Drained)
	readOnly := Part{Broker: "broker-b", TopicConfig: protocol.NewTopicConfig("orders", 1, 1, protocol.PermRead)}
	require.True(t, l.SendRoute(t.Context(), readOnly).Drained)
	targets, err := l.DrainTargets(t.Context(), readOnly)
	require.NoError(t, err)
	remote, found := l.RemotePart(t.Context(), "orders", "broker-a")
	require.True(t, found)
	require.True(t, remote.isWritable())
	require.Equal(t, []Part{remote, readOnly}, targets)
}
