// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

type closablePeer struct {
	remoting.Peer
	id     uint64
	closed bool
}

func (p *closablePeer) ID() uint64         { return p.id }
func (p *closablePeer) RemoteAddr() string { return fmt.Sprintf("10.0.0.%d:999", p.id) }
func (p *closablePeer) LocalAddr() string  { return "10.0.0.9:10911" }
func (p *closablePeer) Close() error       { p.closed = true; return nil }

type fixture struct {
	*Manager
	t     *testing.T
	clock *clockwork.FakeClock
	mux   *remoting.Mux
	log   bytes.Buffer
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, clock: clockwork.NewFakeClock(), mux: remoting.NewMux(zerolog.Nop())}
	disk := vfs.NewMem()
	file := func(name string) *jsontable.File {
		return &jsontable.File{Path: "/config/" + name, FS: disk, Clock: f.clock}
	}
	f.Manager = New(Deps{
		Subscriptions:  noSubscriptions{},
		OnConsumerLeft: func(string, Client, bool) {},

		Clock: f.clock, Log: zerolog.New(&f.log),
		Topics: metadata.NewTopics(file("topics")), Groups: metadata.NewGroups(file("groups")), Filters: metadata.NewFilters(file("filters"), metadata.FilterKit{}),
		Settings:    func() Settings { return Settings{HeartbeatTimeoutMs: 120_000, AutoCreateGroups: true} },
		ParseBody:   func(c *remoting.Call, into any) error { return fastjson.Unmarshal(c.Request().Body, into) },
		OnSubscribe: func(uint64, []protocol.ConsumerData) {}, OnTopicsChanged: func() {}, OnScan: func() {},
	})
	f.CreateGroups = func(names []string, _ func(string) bool) (err error) {
		for i := 0; i < len(names) && err == nil; i++ {
			_, err = f.Groups.Ensure(protocol.NewGroupConfig(names[i]))
		}
		return err
	}
	remoting.Handle(f.mux, protocol.HeartBeat, remoting.NewLane("heartbeat", 10, false), f.Heartbeat)
	return f
}

// heartbeat subscribes a consumer of group g to a topic, and returns the request body.
func (f *fixture) heartbeat(peer *closablePeer, clientID, topic string) []byte {
	body, err := fastjson.Marshal(protocol.Heartbeat{ClientID: clientID, ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: "g", ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering,
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: topic, SubString: "*"}},
	}}})
	require.NoError(f.t, err)
	resp, err := f.mux.Handle(f.t.Context(), peer, &protocol.Command{Code: protocol.HeartBeat, Body: body})
	require.NoError(f.t, err)
	require.Equal(f.t, protocol.Success, resp.Code, resp.Remark)
	return body
}

func TestAHeartbeatIsCachedUntilItsConnectionCloses(t *testing.T) {
	f, peer := newFixture(t), &closablePeer{id: 1}
	body := f.heartbeat(peer, "c", "T")
	cached, ok := f.heartbeats.Again(peer, body)
	require.True(t, ok)
	require.Equal(t, "T", cached.ConsumerDataSet[0].SubscriptionDataSet[0].Topic, "joining does not modify it")
	f.PeerClosed(peer)
	_, ok = f.heartbeats.Again(peer, body)
	require.False(t, ok)
	require.Empty(t, f.Consumers.Names())
}

func TestScanClosesOnlyExpiredConnections(t *testing.T) {
	f, idle, active := newFixture(t), &closablePeer{id: 1}, &closablePeer{id: 2}
	f.heartbeat(idle, "idle", "T")
	f.clock.Advance(121 * time.Second)
	f.heartbeat(active, "active", "T")
	f.Scan()
	require.Equal(t, []bool{true, false}, []bool{idle.closed, active.closed})
}

func TestDuplicateClientIDsAreLogged(t *testing.T) {
	f := newFixture(t)
	for range 3 {
		for _, peer := range []*closablePeer{{id: 1}, {id: 2}} {
			f.heartbeat(peer, "same", "T")
			f.clock.Advance(15 * time.Second)
		}
		f.Scan()
	}
	require.JSONEq(t, `{"level":"warn","group":"g","message":"the consumers at 10.0.0.1:999 and 10.0.0.2:999 have the same client id, same, `+
		`so both get the same messages: give each an instanceName of its own"}`, f.log.String())
}

type noSubscriptions struct{}

func (noSubscriptions) Heartbeat(uint64, string, protocol.ConsumerData, bool) bool { return false }
func (noSubscriptions) Unrecorded(uint64, string) bool                             { return false }
func (noSubscriptions) Record(uint64, ...string) error                             { return nil }
func (noSubscriptions) Leave(string, uint64)                                       {}
func (noSubscriptions) Expire(int64)                                               {}

// Java's ordered consumer cannot renew its locks while the master is down, and goes on pulling from the slave.
func TestASlaveRemembersWhichGroupsAreOrdered(t *testing.T) {
	f, slave := newFixture(t), true
	f.IsSlave = func() bool { return slave }
	f.Locks.TryLockBatch("g", "c", []protocol.MessageQueue{{Topic: "T"}})
	pull := &protocol.PullHeader{ConsumerGroup: "g", Topic: "T", SysFlag: protocol.PullFlagSuspend}
	f.clock.Advance(time.Hour)
	f.Scan()
	require.True(t, f.PullsInOrder(pull))
	slave = false
	f.Scan()
	require.False(t, f.PullsInOrder(pull))
}
