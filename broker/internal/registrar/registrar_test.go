// SPDX-License-Identifier: Apache-2.0

package registrar

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/rpc"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// fixture is a Registrar whose client records the registrations instead of sending them.
type fixture struct {
	*Registrar
	t     *testing.T
	clock *clockwork.FakeClock

	mu            sync.Mutex
	topics        map[string]*protocol.TopicConfig
	deleted       []string   // the applied lists
	full, partial [][]string // the topic names of each registration
}

func newFixture(t *testing.T, namesrvAddr string) *fixture {
	f := &fixture{t: t, clock: clockwork.NewFakeClock(), topics: map[string]*protocol.TopicConfig{}}
	online := make(chan struct{})
	close(online)
	never := func() bool { return false }
	f.Registrar = New(Deps{
		Clock: f.clock, Client: f, Host: Host{Networks: func() []Network { return nil }},
		Settings: func() *Settings {
			return &Settings{Name: "a", Permission: 6, Period: time.Minute, Timeout: time.Hour, NamesrvAddr: namesrvAddr}
		},
		Topics: func() Topics {
			f.mu.Lock()
			defer f.mu.Unlock()
			return Topics{Configs: maps.Clone(f.topics)}
		},
		Online: func() <-chan struct{} { return online }, NeedsMaster: never, Deposed: never,
		OnRegistered: func(*protocol.RegisterBrokerResult, map[string]string) error { return nil },
	})
	return f
}

func (f *fixture) Oneway(context.Context, string, *protocol.Command) error { return nil }

func (f *fixture) Call(_ context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	switch {
	case addr == "down:1":
		return nil, errors.New("connection refused")
	case req.Code != protocol.RegisterBroker:
		return &protocol.Command{Code: protocol.TopicNotExist}, nil
	}
	body, err := protocol.DecodeRegisterBrokerBody(req.Body, false, req.Version)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	list := &f.partial
	if all, _ := req.Field("allTopics"); all == "true" {
		list = &f.full
	}
	*list = append(*list, slices.Collect(maps.Keys(body.TopicConfigSerializeWrapper.TopicConfigTable)))
	resp := &protocol.Command{}
	resp.SetField(protocol.ExtPartialRegistration, "true")
	if names, ok := req.Field(protocol.ExtDeletedTopics); ok {
		f.deleted = append(f.deleted, names)
	}
	return resp, nil
}

// change adds and deletes topics, and waits until they are registered.
func (f *fixture) change(add []string, remove ...string) {
	f.mu.Lock()
	for _, name := range add {
		f.topics[name] = protocol.NewTopicConfig(name, 1, 1, protocol.PermRead)
	}
	for _, name := range remove {
		delete(f.topics, name)
	}
	f.mu.Unlock()
	f.Announce(f.t.Context())
}

func (f *fixture) awaitFull(n int) {
	f.t.Helper()
	count := func() int { f.mu.Lock(); defer f.mu.Unlock(); return len(f.full) }
	testkit.Eventually(f.t, func() bool { return count() >= n }, "full registrations")
	require.Equal(f.t, n, count())
}

func TestABrokerRegistersAgainWithinASecondOfItsNameServersReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "ns:1")
		var conn atomic.Pointer[chan struct{}] // nil while the NameServer is down
		conn.Store(new(make(chan struct{})))
		f.deps.Clock = clockwork.NewRealClock()
		f.deps.Connect = func(context.Context, string) (<-chan struct{}, error) {
			if closed := conn.Load(); closed != nil {
				return *closed, nil
			}
			return nil, errors.New("connection refused")
		}
		go f.Run(t.Context())
		time.Sleep(2 * time.Second)
		close(*conn.Swap(nil))
		time.Sleep(1500 * time.Millisecond)
		require.Empty(t, f.Healthy())
		f.change([]string{"created-meanwhile"})
		conn.Store(new(make(chan struct{})))
		time.Sleep(maxReconnectBackoff)
		synctest.Wait() // the retry can be due at this very instant
		require.Len(t, f.Healthy(), 1)
		f.awaitFull(2)
		require.Empty(t, f.partial)
	})
}

func TestANewTopicAmongManyIsRegisteredAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "ns:1")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- f.Run(ctx) }()
		defer func() { cancel(); require.NoError(t, <-done) }()
		testkit.Eventually(t, func() bool { return f.CheckReady() == nil }, "the first registration")

		var many []string
		for i := range manyTopics {
			many = append(many, "many"+strconv.Itoa(i))
		}
		f.change(append(many, "first"))
		f.change([]string{"second"})
		f.awaitFull(1)
		require.Equal(t, []string{"second"}, f.partial[1])
		synctest.Wait()
		f.clock.Advance(fullInterval)
		f.awaitFull(2)
		f.change([]string{"third"})
		f.awaitFull(2)
		f.change([]string{"fourth"}, "first")
		f.awaitFull(3)
		require.NotContains(t, f.full[2], "first", "a deleted topic requires a full registration")
	})
}

func TestKnownChangesAreRegisteredWithoutReadingAllTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "ns:1")
		for i := range 20 * manyTopics {
			name := "many" + strconv.Itoa(i)
			f.topics[name] = protocol.NewTopicConfig(name, 1, 1, protocol.PermRead)
		}
		var reads atomic.Int32
		var changed atomic.Pointer[Topics]
		all := f.deps.Topics
		f.deps.Topics = func() Topics { reads.Add(1); return all() }
		f.deps.ChangedTopics = func(int64) (Topics, bool) { return *changed.Load(), true }
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- f.Run(ctx) }()
		defer func() { cancel(); require.NoError(t, <-done) }()
		testkit.Eventually(t, func() bool { return f.CheckReady() == nil }, "the first registration")

		for _, name := range []string{"first", "second"} {
			synctest.Wait()
			f.clock.Advance(fullInterval - time.Second)
			changed.Store(&Topics{Configs: map[string]*protocol.TopicConfig{name: protocol.NewTopicConfig(name, 1, 1, protocol.PermRead)}})
			f.change([]string{name})
		}
		require.Equal(t, [][]string{{"first"}, {"second"}}, f.partial)
		require.EqualValues(t, 1, reads.Load())
		changed.Store(&Topics{Configs: map[string]*protocol.TopicConfig{"second": nil}})
		f.change(nil, "second")
		require.Equal(t, []string{`["second"]`}, f.deleted)
		require.EqualValues(t, 1, reads.Load())
	})
}

func TestANameServerThatHangsIsWaitedForOnce(t *testing.T) {
	r := newFixture(t, "hangs:9876;responds:9876").Registrar
	counts := func(change uint64) []int { accepted, pending := r.count(change); return []int{accepted, pending} }
	for _, ns := range r.servers {
		r.record(ns, 1, true)
	}
	r.record(r.servers[1], 2, true)
	require.Equal(t, []int{1, 1}, counts(2))
	r.markSlow(2)
	r.record(r.servers[1], 3, true)
	require.Equal(t, []int{1, 0}, counts(3))
	r.record(r.servers[0], 3, true)
	require.Equal(t, []int{0, 2}, counts(4), "it is waited for again once it responds")
}

func TestAnErrorResponseOutranksAConnectionError(t *testing.T) {
	f := newFixture(t, "ns:1;down:1")
	_, err := f.Route(t.Context(), "T")
	require.ErrorContains(t, err, "ns:1 responded with code 17")
	require.False(t, rpc.Rejected(err), "a handler must not pass the NameServer's code on to its client")
	_, known := f.RemoteQueues(t.Context(), "T")
	require.True(t, known, "no other Broker has the topic")
	_, known = newFixture(t, "down:1").RemoteQueues(t.Context(), "T")
	require.False(t, known)
}

// A request that waited for a stopped Registrar would delay a former master's change of role.
func TestAnnounceDoesNotWaitAfterTheRegistrarHasStopped(t *testing.T) {
	f := newFixture(t, "responds:9876")
	ctx, stop := context.WithCancel(t.Context())
	stop()
	require.NoError(t, f.Run(ctx))
	f.record(f.servers[0], 0, true)
	returned := make(chan struct{}, 1)
	go func() {
		f.Announce(t.Context())
		returned <- struct{}{}
	}()
	testkit.Eventually(t, func() bool { return len(returned) == 1 }, "Announce returns without its timeout")
}
