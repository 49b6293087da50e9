// SPDX-License-Identifier: Apache-2.0

// routes.go: queries to the NameServers, and a cache of the queues that topics have on other Brokers.
// Java: TopicRouteInfoManager.

package registrar

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	queryTimeout = 10 * time.Second // the timeout of a query to one NameServer
	routeTimeout = time.Second      // the timeout of a route lookup that a client waits for
	routeTTL     = 10 * time.Second
	maxRoutes    = 10_000
)

// rejectedError is a NameServer's error response. It is not a *protocol.Error, which a handler would pass on to its
// own client.
type rejectedError struct {
	request, addr string
	resp          *protocol.Command
}

func (e *rejectedError) Error() string {
	return fmt.Sprintf("%s: %s responded with code %d: %s", e.request, e.addr, e.resp.Code, e.resp.Remark)
}

// Query sends a request to one NameServer after another until parse accepts a response body. If all fail, it returns
// the last error response, which says more than a connection error, or else the last error.
func (r *Registrar) Query(ctx context.Context, req *protocol.Command, parse func(body []byte) error) error {
	var rejected error
	failed := rpc.ErrNoNameServer
	for _, addr := range r.Addrs() {
		bounded, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, queryTimeout)
		resp, err := r.deps.Client.Call(bounded, addr, req)
		cancel()
		if err != nil {
			failed = err
		} else if resp.Code != protocol.Success {
			rejected = &rejectedError{protocol.RequestName(req.Code), addr, resp}
		} else if err := parse(resp.Body); err != nil {
			failed = fmt.Errorf("%s: failed to parse the response of %s: %w", protocol.RequestName(req.Code), addr, err)
		} else {
			return nil
		}
	}
	if rejected != nil {
		return rejected
	}
	return failed
}

// Route fetches the route of a topic. The result is never nil.
func (r *Registrar) Route(ctx context.Context, topic string) (*protocol.TopicRoute, error) {
	standard := true
	req := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: topic, AcceptStandardJSONOnly: &standard})
	route := new(protocol.TopicRoute)
	return route, r.Query(ctx, req, func(body []byte) error {
		*route = protocol.TopicRoute{}
		return fastjson.Unmarshal(body, route)
	})
}

// remoteRoute is the cached part of a topic's route.
type remoteRoute struct {
	queues    []protocol.QueueData // on other Brokers; nil if the route was never fetched
	orderConf *string
}

// RemoteQueues returns the queues that a topic has on other Brokers, from a cache. While the NameServers are
// unreachable it returns the last result; known is false if there is none. The result must not be modified.
func (r *Registrar) RemoteQueues(ctx context.Context, topic string) (queues []protocol.QueueData, known bool) {
	route, known := r.cachedRoute(ctx, topic)
	return route.queues, known
}

// OrderConf returns the orderTopicConf in a topic's route, or nil, from the cache of RemoteQueues.
func (r *Registrar) OrderConf(ctx context.Context, topic string) *string {
	route, _ := r.cachedRoute(ctx, topic)
	return route.orderConf
}

func (r *Registrar) cachedRoute(ctx context.Context, topic string) (cached remoteRoute, known bool) {
	cached, fresh := r.routes.GetStale(topic)
	if fresh || len(r.Addrs()) == 0 {
		return cached, true
	}
	if cached.queues != nil {
		r.routes.Put(topic, cached) // concurrent callers use the stale entry instead of waiting
	}
	ctx, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, routeTimeout)
	defer cancel()
	route, err := r.Route(ctx, topic)
	if e, rejected := errors.AsType[*rejectedError](err); err != nil && (!rejected || e.resp.Code != protocol.TopicNotExist) {
		return cached, cached.queues != nil
	}
	name := r.deps.Settings().Name
	queues := slices.DeleteFunc(append([]protocol.QueueData{}, route.QueueDatas...), func(q protocol.QueueData) bool { return q.BrokerName == name })
	cached = remoteRoute{queues, route.OrderTopicConf}
	r.routes.Put(topic, cached)
	return cached, true
}
