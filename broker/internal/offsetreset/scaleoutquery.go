// SPDX-License-Identifier: Apache-2.0

// scaleoutquery.go: queries the other masters in the routes of topics for the consumer groups that read them.
// Java has no equivalent.

package offsetreset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/clients"
	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// maxConcurrentTopics is the number of topics that are queried concurrently.
const maxConcurrentTopics = 64

// groupQuery is the query for the consumer groups of one topic, and its result.
type groupQuery struct {
	Topic string
	// Pending has the names of the Brokers that have not responded yet. If a query starts with none, it takes those in the route.
	Pending []string

	Groups  []string
	Ordered map[string]bool // see clients.TopicGroups; a group is ordered if it is on any Broker
	Failed  error           // why the query must be repeated
	Denied  error           // a Broker does not permit the query, so repeating it is useless
}

// queryGroups runs the queries. timeout limits each request. A server that fails to respond gets no further requests, so
// that it does not use up the time of the other topics.
func (t *Tracker) queryGroups(ctx context.Context, queries []groupQuery, timeout time.Duration) {
	round := &groupRound{deps: &t.deps, timeout: timeout, nameServers: t.deps.NameServers.Healthy()}
	if len(round.nameServers) == 0 {
		round.nameServers = t.deps.NameServers.Addrs()
	}
	var workers sync.WaitGroup
	for first := range min(len(queries), maxConcurrentTopics) {
		workers.Go(func() {
			for i := first; i < len(queries); i += maxConcurrentTopics {
				round.query(ctx, &queries[i])
			}
		})
	}
	workers.Wait()
}

// groupRound is one call of queryGroups.
type groupRound struct {
	deps        *Deps
	timeout     time.Duration
	nameServers []string
	unreachable sync.Map // the error of each address that has not responded
}

func (r *groupRound) query(ctx context.Context, q *groupQuery) {
	masters, err := r.otherMasters(ctx, q)
	if err != nil {
		q.Failed = fmt.Errorf("NameServer: %w", err)
		return
	}
	names := q.Pending
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(masters))
	}
	q.Pending, q.Ordered = nil, map[string]bool{}
	req := protocol.NewRequest(protocol.QueryTopicConsumeByWho, &protocol.TopicConsumersHeader{Topic: q.Topic})
	req.SetField(diagnostics.ScaleOutField, ",")
	for _, name := range names {
		if masters[name] == "" {
			q.Pending, q.Failed = append(q.Pending, name), fmt.Errorf("%s has no master in the topic's route", name)
			continue
		}
		var list clients.TopicGroups
		switch err := r.call(ctx, masters[name], req, &list); {
		case err == nil:
			q.Groups = append(q.Groups, list.GroupList...)
			for group, ordered := range list.Ordered {
				q.Ordered[group] = q.Ordered[group] || ordered
			}
		case rpc.Rejected(err, protocol.NoPermission):
			q.Denied = fmt.Errorf("%s: %w", name, err)
		default:
			q.Pending, q.Failed = append(q.Pending, name), fmt.Errorf("%s: %w", name, err)
		}
	}
}

// otherMasters returns the master's address, or "", for each other broker name in a topic's route. A rocketd NameServer adds
// the replica groups that are down, and the pending ones that have returned without the topic.
func (r *groupRound) otherMasters(ctx context.Context, q *groupQuery) (masters map[string]string, err error) {
	req := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: q.Topic, AcceptStandardJSONOnly: new(true)})
	req.SetField(diagnostics.ScaleOutField, strings.Join(q.Pending, ",")+",")
	rpc.AsTool(req) // a new topic has no route, which doctor must not blame on clients
	masters, responded := map[string]string{}, false
	for _, addr := range r.nameServers {
		var route protocol.TopicRoute
		err = r.call(ctx, addr, req, &route)
		if errors.Is(err, context.Canceled) { // the Broker is stopping, and this NameServer may know more
			return nil, err
		}
		responded = responded || err == nil || rpc.Rejected(err, protocol.TopicNotExist)
		for _, other := range route.BrokerDatas {
			if other.BrokerName != r.deps.BrokerName {
				masters[other.BrokerName] = cmp.Or(masters[other.BrokerName], other.BrokerAddrs[0])
			}
		}
		if len(masters) > 0 && !slices.Contains(slices.Collect(maps.Values(masters)), "") { // otherwise another NameServer may know more
			break
		}
	}
	if !responded {
		return nil, err
	}
	return masters, nil
}

func (r *groupRound) call(ctx context.Context, addr string, req *protocol.Command, body any) error {
	if earlier, failed := r.unreachable.Load(addr); failed {
		return earlier.(error)
	}
	ctx, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, r.timeout)
	defer cancel()
	resp, err := r.deps.Call(ctx, addr, req)
	if err == nil {
		return fastjson.Unmarshal(resp.Body, body)
	}
	if !rpc.Rejected(err) {
		r.unreachable.Store(addr, err)
	}
	return err
}
