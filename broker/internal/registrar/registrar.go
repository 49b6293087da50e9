// SPDX-License-Identifier: Apache-2.0

// Package registrar is a Broker's link to the NameServers. It discovers them, keeps the Broker registered with each,
// computes the addresses that it advertises, and looks up topic routes. Java: BrokerOuterAPI, BrokerController.
//
// registrar.go: the list of NameServers, and which topic changes each of them has accepted.
package registrar

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/notify"
	"rocketd/internal/base/run"
	"rocketd/internal/base/ttlcache"
	"rocketd/protocol"
)

const (
	announceTimeout = 3 * time.Second // how long a topic change waits for the NameServers in total
	announceGrace   = time.Second     // how long to wait for the other NameServers after one has accepted the change
)

// Settings is the part of the Broker's configuration that the Registrar uses. It may change at run time.
type Settings struct {
	Cluster, Name string
	ID            int64
	Permission    int32 // masks the permissions of all topics: brokerPermission, without write during a drain
	HAAddr        string
	Addresses
	Discovery

	Period, Timeout time.Duration // the interval between registrations, and the timeout of each
	Compress        bool
	FullOnly        bool // always register all topics, never only the changed ones

	// ActingMaster enables heartbeats, so that the NameServers detect a failed Broker within NotActiveTimeoutMs.
	ActingMaster                        bool
	NotActiveTimeoutMs                  int64
	HeartbeatInterval, HeartbeatTimeout time.Duration
}

// Topics is what a Broker registers. A changed topic must be a new TopicConfig: changes are detected by pointer.
type Topics struct {
	Configs map[string]*protocol.TopicConfig
	Version protocol.DataVersion
	BootMs  int64

	Mappings map[string]fastjson.Raw // of the static topics in Configs
	deleted  []string                // in a partial registration, the topics that the NameServer must remove
}

// Client sends requests to the NameServers.
type Client interface {
	Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error)
	Oneway(ctx context.Context, addr string, req *protocol.Command) error
}

// Deps are the dependencies of a Registrar.
type Deps struct {
	Clock  clockwork.Clock
	Log    zerolog.Logger
	Client Client
	// Connect, if set, opens Client's connection to a NameServer, and returns a channel that is closed when it ends.
	Connect    func(ctx context.Context, addr string) (closed <-chan struct{}, err error)
	Dial       func(ctx context.Context, network, addr string) (net.Conn, error) // connects to the HTTP address server
	LookupHost func(ctx context.Context, name string) ([]string, error)
	Host       Host

	Settings func() *Settings
	Topics   func() Topics
	// ChangedTopics, if set, returns the topics that have changed since a data version counter, if they are known. A
	// deleted topic is nil.
	ChangedTopics func(counter int64) (changed Topics, known bool)

	Online      func() <-chan struct{} // registration starts once this channel is closed
	NeedsMaster func() bool            // true while a slave is not connected to its master; it then registers every second
	Deposed     func() bool            // true if a failover stops the Broker, which then skips unregistering
	ReplicaID   func() int64           // if set, returns the id that a replica keeps when it is elected master, or 0
	NonEmpty    func() bool            // if set, decides whether requests have diagnostics.NonEmptyField
	Draining    func() bool            // if set and true, the store may be deleted without a loss

	// OnRegistered receives each successful response, with the topics that the NameServer lists as ordered. An error
	// fails the registration.
	OnRegistered func(result *protocol.RegisterBrokerResult, orderedTopics map[string]string) error
	// OnMarkers, if set, receives the marker topics of the namespaces that only other masters of the cluster have declared.
	OnMarkers func(markers []string)
}

// Registrar keeps one Broker registered. Its methods are safe for concurrent use.
type Registrar struct {
	stopped chan struct{} // closed when the context of Run ends

	deps        Deps
	rediscover  notify.Signal
	attemptDone notify.Broadcast // signalled whenever a registration has finished
	routes      *ttlcache.Cache[string, remoteRoute]

	mu         sync.Mutex
	servers    []*nameServer
	changes    uint64 // number of topic changes so far
	registered bool   // some NameServer has accepted a registration since startup
}

// nameServer is the registration state for one NameServer.
type nameServer struct {
	addr    string
	wake    notify.Signal // triggers an immediate registration
	removed chan struct{} // closed when this NameServer is removed from the list

	// Used only by this NameServer's registration goroutine.
	lastTopics      map[string]*protocol.TopicConfig // all topics as of the last accepted registration
	lastCounter     int64                            // the data version counter of lastTopics
	lastPermission  int32
	lastFull        time.Time // when all topics were last registered
	fullScheduled   bool      // a timer will trigger a full registration
	supportsPartial bool      // the NameServer's last response announced support for partial registrations
	wasRocketd      bool      // the last response was from a rocketd NameServer

	closed      <-chan struct{} // closed when the connection of the last registration ends; nil if it has failed
	unreachable bool            // the last registration failed to connect, or lost its connection
	registered  bool            // the last registration that the Broker's shutdown did not interrupt has succeeded

	// Guarded by Registrar.mu.
	changes uint64 // the number of topic changes that this NameServer has accepted
	healthy bool   // this NameServer accepted the last registration
	slow    bool   // waiting for this NameServer has timed out, so Announce skips it until it responds

	failingSince time.Time // when registrations began to fail; zero if the last one succeeded
}

// New returns a Registrar that does no I/O until Run.
func New(deps Deps) *Registrar {
	r := &Registrar{
		deps: deps, rediscover: notify.NewSignal(), stopped: make(chan struct{}),
		routes: ttlcache.New[string, remoteRoute](deps.Clock, routeTTL, maxRoutes),
	}
	if d := deps.Settings().Discovery; !d.Dynamic() {
		r.setServers(splitAddrs(d.NamesrvAddr))
	}
	return r
}

// Run registers with every NameServer until ctx ends, and then unregisters.
func (r *Registrar) Run(ctx context.Context) error {
	context.AfterFunc(ctx, func() { close(r.stopped) })
	g := run.NewGroup(ctx)
	r.start(g, r.servers)
	g.Go(0, "NameServer discovery", func(ctx context.Context) error { return r.discover(ctx, g) })
	return g.Wait()
}

func (r *Registrar) start(g *run.Group, servers []*nameServer) {
	for _, ns := range servers {
		g.Go(0, "registration "+ns.addr, func(ctx context.Context) error { return r.keepRegistered(ctx, ns) })
		if r.deps.Settings().ActingMaster {
			g.Go(0, "heartbeats "+ns.addr, func(ctx context.Context) error { return r.sendHeartbeats(ctx, ns) })
		}
	}
}

// setServers replaces the list of NameServers. It returns the added ones and the number of removed ones.
func (r *Registrar) setServers(addrs []string) (added []*nameServer, removed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var servers []*nameServer
	for _, addr := range addrs {
		same := func(ns *nameServer) bool { return ns.addr == addr }
		switch i := slices.IndexFunc(r.servers, same); {
		case slices.ContainsFunc(servers, same):
		case i >= 0:
			servers = append(servers, r.servers[i])
		default:
			ns := &nameServer{addr: addr, wake: notify.NewSignal(), removed: make(chan struct{})}
			added, servers = append(added, ns), append(servers, ns)
		}
	}
	for _, ns := range r.servers {
		if !slices.Contains(servers, ns) {
			close(ns.removed)
			removed++
		}
	}
	r.servers = servers
	return added, removed
}

// TopicsChanged triggers a registration with every NameServer without waiting for it. It returns the change's number.
func (r *Registrar) TopicsChanged() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changes++
	for _, ns := range r.servers {
		ns.wake.Notify()
	}
	return r.changes
}

// Announce registers changed topics and waits for the healthy NameServers, so that an admin tool finds the route of a
// topic that it has just created. A NameServer that has started to hang delays only one call.
func (r *Registrar) Announce(ctx context.Context) {
	change := r.TopicsChanged()
	ctx, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, announceTimeout)
	defer cancel()
	var grace <-chan time.Time
	for {
		attemptDone := r.attemptDone.Changed()
		accepted, pending := r.count(change)
		if pending == 0 {
			return
		}
		if accepted > 0 && grace == nil {
			grace = r.deps.Clock.After(announceGrace)
		}
		select {
		case <-attemptDone:
			continue
		case <-r.stopped: // a request that waited on would delay a change of the role
			return
		case <-grace:
		case <-ctx.Done():
		}
		r.markSlow(change)
		return
	}
}

// count returns how many NameServers have accepted a change, and how many are expected to accept it soon.
func (r *Registrar) count(change uint64) (accepted, pending int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ns := range r.servers {
		switch {
		case ns.healthy && ns.changes >= change:
			accepted++
		case ns.healthy && !ns.slow:
			pending++
		}
	}
	return accepted, pending
}

// markSlow stops Announce from waiting for the NameServers that lack a change, until they respond again.
func (r *Registrar) markSlow(change uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ns := range r.servers {
		ns.slow = ns.slow || ns.changes < change
	}
}

// record stores whether a NameServer accepted a registration, which covered the first `changes` topic changes.
func (r *Registrar) record(ns *nameServer, changes uint64, accepted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ns.healthy, ns.slow = accepted, false
	if accepted {
		r.registered, ns.changes, ns.failingSince = true, max(ns.changes, changes), time.Time{}
	} else if ns.failingSince.IsZero() {
		ns.failingSince = r.deps.Clock.Now()
	}
	r.attemptDone.Notify()
}

// state returns the number of topic changes so far, and whether ns accepted the last registration.
func (r *Registrar) state(ns *nameServer) (changes uint64, healthy bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changes, ns.healthy
}

// Addrs returns the addresses of all NameServers, the healthy ones first, so that a caller that tries them in order
// does not wait for timeouts.
func (r *Registrar) Addrs() []string { return slices.Concat(r.addrsByHealth()) }

// Healthy returns the addresses of the NameServers that accepted the last registration.
func (r *Registrar) Healthy() []string {
	healthy, _ := r.addrsByHealth()
	return healthy
}

// FailingMs returns, by address, for how long registrations have failed at each NameServer; 0 if they succeed.
func (r *Registrar) FailingMs() map[string]int64 {
	now := r.deps.Clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	failing := map[string]int64{}
	for _, ns := range r.servers {
		if failing[ns.addr] = 0; !ns.failingSince.IsZero() {
			failing[ns.addr] = now.Sub(ns.failingSince).Milliseconds()
		}
	}
	return failing
}

func (r *Registrar) addrsByHealth() (healthy, unhealthy []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ns := range r.servers {
		if ns.healthy {
			healthy = append(healthy, ns.addr)
		} else {
			unhealthy = append(unhealthy, ns.addr)
		}
	}
	return healthy, unhealthy
}

// CheckReady returns an error until a NameServer has accepted a registration, unless none is configured.
func (r *Registrar) CheckReady() error {
	dynamic := r.deps.Settings().Dynamic()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.registered || len(r.servers) == 0 && !dynamic:
		return nil
	case len(r.servers) == 0:
		return errors.New("no name server has been found yet")
	}
	return fmt.Errorf("no name server has accepted the registration yet: %s does not respond", r.servers[0].addr)
}
