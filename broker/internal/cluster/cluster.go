// SPDX-License-Identifier: Apache-2.0

// Package cluster finds the other Brokers of the cluster and sends requests to them. Java: BrokerOuterAPI.
//
// cluster.go: single requests, and the lookup of Brokers at the NameServers.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/run"
	"rocketd/internal/base/ttlcache"
	"rocketd/internal/clientrelay"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// Timeout limits each request to another server.
	Timeout = 10 * time.Second
	// stragglerTimeout is how long AllMembers waits for the other NameServers after the first response.
	stragglerTimeout = time.Second
)

// NameServers queries the Broker's NameServers; see registrar.Registrar.
type NameServers interface {
	Addrs() []string
	LookUp(ctx context.Context) ([]string, error)
	Query(ctx context.Context, req *protocol.Command, parse func(body []byte) error) error
	Route(ctx context.Context, topic string) (*protocol.TopicRoute, error)
}

// Deps are the identity and the dependencies of a Client.
type Deps struct {
	ClusterName, BrokerName string
	BrokerID                int64

	Remoting    *remoting.Client
	Clock       clockwork.Clock
	NameServers NameServers
	RandomInt   func(n int32) int32 // returns a random number in [0, n)
}

// Client sends requests to other Brokers and finds them through the NameServers. It is safe for concurrent use.
type Client struct {
	deps   Deps
	queues *ttlcache.Cache[string, []Queue] // caches each topic's writable queues on other masters

	overdue *ttlcache.Cache[forwardKey, <-chan error]

	draining context.Context // canceled by Drain
	drain    context.CancelFunc
}

// New returns a client. It does no I/O.
func New(deps Deps) *Client {
	draining, drain := context.WithCancel(context.Background())
	return &Client{
		draining: draining, drain: drain,
		deps: deps, queues: ttlcache.New[string, []Queue](deps.Clock, routeTTL, maxRoutes),
		overdue: ttlcache.New[forwardKey, <-chan error](deps.Clock, overdueTTL, maxOverdue),
	}
}

// Drain shortens the timeout of running and later requests to clientrelay.DrainTimeout.
func (c *Client) Drain() { c.drain() }

// Remoting returns the connections to NameServers and other Brokers.
func (c *Client) Remoting() *remoting.Client { return c.deps.Remoting }

// Call sends a request and returns the response if it is a success. An error response becomes an error that
// rpc.Rejected recognizes; a handler that returns this error passes the response code on to its own client.
func (c *Client) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := clientrelay.WithTimeouts(ctx, c.draining, c.deps.Clock, Timeout, clientrelay.DrainTimeout)
	defer cancel()
	resp, err := rpc.Check(c.deps.Remoting.Call(ctx, addr, req))
	if rpc.Rejected(err) {
		err = fmt.Errorf("%s: %s rejected the request: %w", protocol.RequestName(req.Code), addr, err)
	}
	return resp, err
}

// Route returns the route of a topic.
func (c *Client) Route(ctx context.Context, topic string) (*protocol.TopicRoute, error) {
	return c.deps.NameServers.Route(ctx, topic)
}

// Relay sends req to another Broker and makes its response, successful or not, the response of call. longPoll is how
// long that Broker may hold the request.
func (c *Client) Relay(ctx context.Context, call *remoting.Call, addr string, req *protocol.Command, longPoll time.Duration) error {
	ctx, cancel := clientrelay.WithTimeouts(ctx, c.draining, c.deps.Clock, longPoll+Timeout, clientrelay.DrainTimeout)
	defer cancel()
	resp, err := c.deps.Remoting.Call(ctx, addr, req)
	if err == nil {
		clientrelay.CopyResponse(call, resp)
	}
	return err
}

// OtherMasters returns the addresses of the cluster's other masters, ordered by broker name.
func (c *Client) OtherMasters(ctx context.Context) (addrs []string, err error) {
	info, err := c.clusterInfo(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		other := info.BrokerAddrTable[name]
		if name != c.deps.BrokerName && other.Cluster == c.deps.ClusterName && other.BrokerAddrs[0] != "" {
			addrs = append(addrs, other.BrokerAddrs[0])
		}
	}
	return addrs, nil
}

// Masters returns the address of each registered master by broker name, in all clusters.
func (c *Client) Masters(ctx context.Context) (map[string]string, error) {
	info, err := c.clusterInfo(ctx)
	masters := make(map[string]string, len(info.BrokerAddrTable))
	for name, group := range info.BrokerAddrTable {
		masters[name] = group.BrokerAddrs[0]
	}
	return masters, err
}

func (c *Client) clusterInfo(ctx context.Context) (info protocol.ClusterInfo, err error) {
	req := protocol.NewRequest[protocol.Empty](protocol.GetBrokerClusterInfo, nil)
	err = c.deps.NameServers.Query(ctx, req, func(body []byte) error { return fastjson.Unmarshal(body, &info) })
	return info, err
}

// Members returns the registered Brokers of this replica group by id, as the first responding NameServer knows them.
func (c *Client) Members(ctx context.Context) (members map[int64]string, err error) {
	err = c.deps.NameServers.Query(ctx, c.membersRequest(), func(body []byte) (err error) {
		members, err = parseMembers(body)
		return err
	})
	return members, err
}

// AllMembers returns the registered Brokers of this replica group by id. It merges the responses of all NameServers,
// because a NameServer that has just started, or that a slave cannot reach, knows fewer Brokers.
func (c *Client) AllMembers(ctx context.Context) (map[int64]string, error) {
	addrs := c.deps.NameServers.Addrs()
	if len(addrs) == 0 { // a starting Broker has not run NameServer discovery yet
		var err error
		if addrs, err = c.deps.NameServers.LookUp(ctx); err != nil {
			return nil, fmt.Errorf("%w: %w", rpc.ErrDiscovery, err)
		} else if len(addrs) == 0 {
			return nil, rpc.ErrNoNameServer
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	known, errs := make([]map[int64]string, len(addrs)), make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Add(1)
		run.Spawn("members", func() {
			defer wg.Done()
			var resp *protocol.Command
			if resp, errs[i] = c.Call(ctx, addr, c.membersRequest()); errs[i] == nil {
				known[i], errs[i] = parseMembers(resp.Body)
			}
			if errs[i] == nil {
				c.deps.Clock.AfterFunc(stragglerTimeout, cancel)
			}
		})
	}
	wg.Wait()
	if !slices.Contains(errs, nil) {
		return nil, errors.Join(errs...)
	}
	all := map[int64]string{}
	for _, members := range slices.Backward(known) {
		maps.Copy(all, members)
	}
	return all, nil
}

func (c *Client) membersRequest() *protocol.Command {
	return protocol.NewRequest(protocol.GetBrokerMemberGroup,
		&protocol.BrokerMemberGroupHeader{ClusterName: c.deps.ClusterName, BrokerName: c.deps.BrokerName})
}

func parseMembers(body []byte) (map[int64]string, error) {
	var resp protocol.BrokerMemberGroupBody
	if err := fastjson.Unmarshal(body, &resp); err != nil {
		return nil, err
	}
	if resp.BrokerMemberGroup == nil {
		return nil, errors.New("brokerMemberGroup is missing")
	}
	return resp.BrokerMemberGroup.BrokerAddrs, nil
}
