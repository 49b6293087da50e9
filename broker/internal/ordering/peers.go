// SPDX-License-Identifier: Apache-2.0

// peers.go: SYNC_PLACEMENT(9463), with which the Brokers of a topic change its placement and query each other's progress.
// Outcomes: Success; PlacementChanged for a seal that another one has overtaken; InvalidParameter; the errors of a slave.

package ordering

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	stepStatus   = "status"
	stepSeal     = "seal"
	stepActivate = "activate"
	stepProgress = "progress"

	queryTimeout = time.Second
	sealTimeout  = 5 * time.Second // a seal waits for fsyncs and for slaves
)

var (
	// errUnsupported is the failure of Apache RocketMQ, of rocketd 0.3.0, and of a Broker that has never accepted this one's credentials.
	errUnsupported = errors.New("the broker does not take part in placements")
	errNoMaster    = errors.New("no master is registered with the NameServers")
)

// Sync serves SYNC_PLACEMENT.
func (s *Service) Sync(ctx context.Context, c *remoting.Call, h *protocol.SyncPlacementHeader) (*protocol.Empty, error) {
	if h.Broker != s.BrokerName {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the request is for broker %.128s, but this is %s", h.Broker, s.BrokerName)
	}
	body, err := s.serve(ctx, h, c.Request().Body)
	if errors.Is(err, errConflict) {
		return nil, protocol.Errorf(protocol.PlacementChanged, "%v", err)
	}
	c.SetBody(body)
	return nil, err
}

func (s *Service) serve(ctx context.Context, h *protocol.SyncPlacementHeader, body []byte) (_ []byte, err error) {
	var result any
	switch h.Step {
	case stepStatus:
		result, err = s.status(h.Topic)
	case stepProgress:
		result, err = s.progress(h.Topic, h.Version, h.Group)
	case stepSeal:
		var request seal
		if json.Unmarshal(body, &request) != nil || !request.Placement.Valid() || len(request.Sealing) == 0 {
			return nil, protocol.Errorf(protocol.InvalidParameter, "the body is not a valid seal")
		}
		return nil, s.seal(ctx, h.Topic, h.Version, &request)
	case stepActivate:
		if t, known := s.topics.Load(h.Topic); known && s.activate(t, h.Version) {
			err = s.Publish()
		}
		return nil, err
	default:
		return nil, protocol.Errorf(protocol.InvalidParameter, "unknown step %.32q", h.Step)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}

// route returns a topic's route, which is empty for a Broker without NameServers.
func (s *Service) route(ctx context.Context, name string) (*protocol.TopicRoute, error) {
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, queryTimeout)
	defer cancel()
	route, err := s.Cluster.Route(ctx, name)
	if errors.Is(err, rpc.ErrNoNameServer) {
		return &protocol.TopicRoute{}, nil
	}
	return route, err
}

// peers sends the requests about one topic to Brokers by name, including this one.
type peers struct {
	s     *Service
	topic string
	addrs map[string]string // the masters and acting masters in the route

	mu      sync.Mutex
	masters map[string]string // all masters; fetched for the first Broker that addrs lacks
}

func (s *Service) newPeers(name string, route *protocol.TopicRoute) *peers {
	p := &peers{s: s, topic: name, addrs: map[string]string{}}
	for _, b := range route.BrokerDatas {
		p.addrs[b.BrokerName] = b.BrokerAddrs[0]
	}
	return p
}

func (p *peers) addrOf(ctx context.Context, broker string) (_ string, err error) {
	if addr := p.addrs[broker]; addr != "" {
		return addr, nil
	}
	p.mu.Lock()
	masters := p.masters
	p.mu.Unlock()
	if masters == nil {
		if masters, err = p.s.Cluster.Masters(ctx); err != nil {
			return "", err
		}
		p.mu.Lock()
		p.masters = masters
		p.mu.Unlock()
	}
	if masters[broker] == "" {
		return "", errNoMaster
	}
	return masters[broker], nil
}

// send returns the body of the response to a request.
func (p *peers) send(ctx context.Context, broker string, req *protocol.Command) ([]byte, error) {
	addr, err := p.addrOf(ctx, broker)
	if err != nil {
		return nil, err
	}
	resp, err := p.s.Cluster.Call(ctx, addr, req)
	switch {
	case isDenied(err) && p.s.stateOf(p.topic).reliesOn(broker): // it counts as down, or a wrong password would break the order
		return nil, fmt.Errorf("%w; give all Brokers the same innerClientAuthenticationCredentials", err)
	case isDenied(err), rpc.Rejected(err, protocol.RequestCodeNotSupported):
		return nil, fmt.Errorf("%w: %w", errUnsupported, err)
	case rpc.Rejected(err, protocol.PlacementChanged):
		return nil, errConflict
	case err != nil:
		return nil, err
	}
	return resp.Body, nil
}

// isDenied recognizes the rejections of ACL 2.0, and those of ACL 1.0, which have the code SystemError.
func isDenied(err error) bool {
	rejection, ok := errors.AsType[*protocol.Error](err)
	return ok && (rejection.Code == protocol.NoPermission || failure.OfRemark(rejection.Remark) == failure.Denied)
}

func (p *peers) call(ctx context.Context, timeout time.Duration, h *protocol.SyncPlacementHeader, body []byte) ([]byte, error) {
	ctx, cancel := clockwork.WithTimeout(ctx, p.s.Clock, timeout)
	defer cancel()
	if h.Topic = p.topic; h.Broker == p.s.BrokerName {
		return p.s.serve(ctx, h, body)
	}
	req := protocol.NewRequest(protocol.SyncPlacement, h)
	req.Body = body
	return p.send(ctx, h.Broker, req)
}

func (p *peers) status(ctx context.Context, broker string) (*status, error) {
	body, err := p.call(ctx, queryTimeout, &protocol.SyncPlacementHeader{Step: stepStatus, Broker: broker}, nil)
	if err != nil {
		return nil, err
	}
	result := new(status)
	if json.Unmarshal(body, result) != nil || !result.Placement.Valid() {
		return nil, errors.New("the response is not a valid status")
	}
	return result, nil
}

func (p *peers) seal(ctx context.Context, broker string, expected int64, request *seal) error {
	body, err := json.Marshal(request)
	if err == nil {
		_, err = p.call(ctx, sealTimeout, &protocol.SyncPlacementHeader{Step: stepSeal, Broker: broker, Version: expected}, body)
	}
	return err
}

func (p *peers) activate(ctx context.Context, broker string, version int64) error {
	_, err := p.call(ctx, queryTimeout, &protocol.SyncPlacementHeader{Step: stepActivate, Broker: broker, Version: version}, nil)
	return err
}

func (p *peers) progress(ctx context.Context, broker string, version int64, group string) (result progress, err error) {
	body, err := p.call(ctx, queryTimeout, &protocol.SyncPlacementHeader{Step: stepProgress, Broker: broker, Version: version, Group: group}, nil)
	if err == nil {
		err = json.Unmarshal(body, &result)
	}
	return result, err
}

// callEach calls f for all names at the same time.
func callEach[T any](ctx context.Context, names []string, f func(ctx context.Context, name string) (T, error)) ([]T, []error) {
	results, errs := make([]T, len(names)), make([]error, len(names))
	g := run.NewGroup(ctx)
	for i, name := range names {
		g.Go(0, "placement request", func(context.Context) error {
			results[i], errs[i] = f(ctx, name)
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	return results, errs
}

// lastRoute returns a topic's current route or, while the NameServers do not respond, the last one.
func (s *Service) lastRoute(ctx context.Context, name string) *protocol.TopicRoute {
	last, fresh := s.routes.GetStale(name)
	if fresh {
		return last
	}
	route, err := s.route(ctx, name)
	if err != nil {
		route = cmp.Or(last, &protocol.TopicRoute{})
	}
	s.routes.Put(name, route)
	return route
}
