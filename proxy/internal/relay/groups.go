// SPDX-License-Identifier: Apache-2.0

// groups.go: the requests about a client's groups, which name no Broker: heartbeats, UNREGISTER_CLIENT(35),
// CHECK_CLIENT_CONFIG(46) and the lists of a group's members. Java: ClientManagerActivity, ConsumerManagerActivity.

package relay

import (
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	// fanOutTimeout is the timeout for one of several Brokers. It is shorter than the 3 s that clients wait.
	fanOutTimeout = 2 * time.Second
	// duplicateWindow is how long the same heartbeat is not forwarded again. Clients send it once per Broker.
	duplicateWindow = time.Second
	// innerProducer is the producer group that every Java and Go client has for its own use.
	innerProducer = "CLIENT_INNER_PRODUCER"

	// Limits of one heartbeat, as on the Broker.
	maxGroups, maxSubscriptions, maxGroupBytes = 10_000, 100_000, 255
)

// heartbeatState describes a session's last heartbeat.
type heartbeatState struct {
	groups  map[string][]string // the sorted Brokers of each consumer group
	brokers []string            // all Brokers that have received a heartbeat
	digest  [sha256.Size]byte
	at      time.Time // zero unless all Brokers accepted it
}

// heartbeat registers the client's producers with all Brokers, any of which may have to check a transaction, and each
// consumer with the Brokers of its topics. The response has no fields, so that clients do not switch to V2 heartbeats,
// which omit the topics.
func heartbeat(ctx context.Context, r *request, _ *protocol.RPC) (*protocol.Command, error) {
	var body protocol.Heartbeat
	if err := rpc.DecodeBody(&r.cmd, &body); err != nil {
		return nil, err
	}
	if err := checkSize(&body); err != nil {
		return nil, err
	}
	parts, groups, err := r.splitHeartbeat(ctx, &body)
	if err != nil {
		return nil, err
	}
	brokers := slices.Sorted(maps.Keys(parts))
	requests, hash := map[string]*request{}, sha256.New()
	for _, broker := range brokers {
		part := *r
		if part.cmd.Body, err = fastjson.Marshal(parts[broker]); err != nil {
			return nil, err
		}
		requests[broker] = &part
		_, _ = hash.Write(slices.Concat([]byte(r.user+"\x00"+broker), part.cmd.Body)) // never fails
	}
	digest, now := [sha256.Size]byte(hash.Sum(nil)), r.server.cfg.Clock.Now()
	r.mu.Lock()
	last := r.heartbeat
	isDuplicate := last.digest == digest && now.Sub(last.at) < duplicateWindow
	if !isDuplicate {
		r.heartbeat = heartbeatState{groups: groups, brokers: slices.Compact(slices.Sorted(slices.Values(slices.Concat(last.brokers, brokers)))), digest: digest}
	}
	r.mu.Unlock()
	if isDuplicate {
		return &protocol.Command{}, nil
	}
	r.saveHeartbeats(requests)
	resp, all, err := fanOut(ctx, brokers, func(broker string) *request { return requests[broker] })
	for _, broker := range brokers {
		r.stayJoined(broker)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if all && r.heartbeat.digest == digest {
		r.heartbeat.at = now
	}
	return resp, err
}

// checkSize limits what a session retains of a heartbeat, and the topic routes that it may query.
func checkSize(body *protocol.Heartbeat) error {
	subscriptions := 0
	for _, consumer := range body.ConsumerDataSet {
		subscriptions += len(consumer.SubscriptionDataSet)
		if len(consumer.GroupName) > maxGroupBytes {
			return protocol.Errorf(protocol.InvalidParameter, "the heartbeat has a name of %d bytes, at most %d are allowed", len(consumer.GroupName), maxGroupBytes)
		}
	}
	if groups := len(body.ConsumerDataSet) + len(body.ProducerDataSet); groups > maxGroups || subscriptions > maxSubscriptions {
		return protocol.Errorf(protocol.InvalidParameter, "a heartbeat with %d groups and %d subscriptions is too large", groups, subscriptions)
	}
	return nil
}

// splitHeartbeat returns the part of a heartbeat for each Broker, and the Brokers of each consumer group. A Broker
// creates a retry topic for each group that it learns of, and a client that names no Broker can consume a retry topic
// only if it is on one Broker.
func (r *request) splitHeartbeat(ctx context.Context, whole *protocol.Heartbeat) (map[string]*protocol.Heartbeat, map[string][]string, error) {
	all, err := r.server.allBrokers(ctx)
	if err != nil {
		return nil, nil, err
	}
	parts, groups := map[string]*protocol.Heartbeat{}, map[string][]string{}
	partFor := func(broker string) *protocol.Heartbeat {
		if parts[broker] == nil {
			parts[broker] = &protocol.Heartbeat{ClientID: whole.ClientID, ProducerDataSet: whole.ProducerDataSet, ConsumerDataSet: []protocol.ConsumerData{}}
		}
		return parts[broker]
	}
	if slices.ContainsFunc(whole.ProducerDataSet, func(p protocol.ProducerData) bool { return p.GroupName != innerProducer }) {
		for _, broker := range all {
			partFor(broker)
		}
	}
	for _, consumer := range whole.ConsumerDataSet {
		brokers := all
		if len(all) > 1 {
			if brokers, err = r.brokersOfConsumer(ctx, &consumer); err != nil {
				return nil, nil, err
			}
		}
		groups[consumer.GroupName] = brokers
		for _, broker := range brokers {
			part := partFor(broker)
			part.ConsumerDataSet = append(part.ConsumerDataSet, consumer)
		}
	}
	return parts, groups, nil
}

// brokersOfConsumer returns the Brokers of a consumer's topics, followed by those that have only its retry topic.
func (r *request) brokersOfConsumer(ctx context.Context, consumer *protocol.ConsumerData) ([]string, error) {
	var own, retry []string
	for i := range consumer.SubscriptionDataSet {
		topic := consumer.SubscriptionDataSet[i].Topic
		if strings.HasPrefix(topic, message.LMQPrefix) { // a light queue has no route, and can be on any Broker
			return r.server.allBrokers(ctx)
		}
		names, err := r.brokersOf(ctx, topic)
		if err != nil {
			return nil, err
		}
		if topic == message.RetryTopic(consumer.GroupName) {
			retry = names
		} else {
			own = append(own, names...)
		}
	}
	slices.Sort(own)
	own = slices.Compact(own)
	return append(own, slices.DeleteFunc(retry, func(name string) bool { return slices.Contains(own, name) })...), nil
}

// fanOut sends a request to each Broker concurrently, and reports whether all accepted theirs. It returns a success if
// any did, because the client cannot tell which Broker a failure concerns, and otherwise the first failure.
func fanOut(ctx context.Context, brokers []string, requestFor func(broker string) *request) (_ *protocol.Command, all bool, _ error) {
	responses, errs := make([]*protocol.Command, len(brokers)), make([]error, len(brokers))
	var calls sync.WaitGroup
	for i, broker := range brokers {
		calls.Go(func() { responses[i], errs[i] = requestFor(broker).call(ctx, broker, timeoutFor(brokers)) })
	}
	calls.Wait()
	failed := 0
	for i, broker := range brokers {
		if _, err := rpc.Check(responses[i], errs[i]); err != nil {
			failed++
			if r := requestFor(broker); ctx.Err() == nil {
				r.server.warnings.Warn().Err(err).Str("peer", r.RemoteAddr()).Str("broker", broker).
					Str("request", protocol.RequestName(r.cmd.Code)).Msg("a relayed request failed")
			}
		}
	}
	if failed > 0 && failed == len(brokers) {
		return responses[0], false, errs[0]
	}
	return &protocol.Command{}, failed == 0, nil
}

func timeoutFor(brokers []string) time.Duration {
	if len(brokers) > 1 {
		return fanOutTimeout
	}
	return brokerTimeout
}

func unregister(ctx context.Context, r *request, _ *protocol.UnregisterClientHeader) (*protocol.Command, error) {
	r.mu.Lock()
	brokers := r.heartbeat.brokers
	r.heartbeat.digest = [sha256.Size]byte{}
	r.mu.Unlock()
	r.saveHeartbeats(nil) // a replay would undo the request
	resp, _, err := fanOut(ctx, brokers, func(string) *request { return r })
	return resp, err
}

// queryGroup queries a Broker that knows the consumer group in the header.
func queryGroup[H any](ctx context.Context, r *request, _ *H) (*protocol.Command, error) {
	group, _ := r.cmd.Field("consumerGroup")
	r.mu.Lock()
	brokers := r.heartbeat.groups[group]
	r.mu.Unlock()
	return r.firstSuccess(ctx, brokers)
}

func checkClientConfig(ctx context.Context, r *request, _ *protocol.RPC) (*protocol.Command, error) {
	var body protocol.CheckClientConfigBody
	if err := r.normalizeBody(&body); err != nil {
		return nil, err
	}
	if body.SubscriptionData == nil {
		return r.firstSuccess(ctx, nil)
	}
	brokers, err := r.brokersOf(ctx, body.SubscriptionData.Topic)
	if err != nil {
		return nil, err
	}
	return r.firstSuccess(ctx, brokers)
}

// firstSuccess tries brokers (default: all) in turn. If none accepts the request, it prefers a Broker's rejection to a
// network error.
func (r *request) firstSuccess(ctx context.Context, brokers []string) (rejection *protocol.Command, err error) {
	if len(brokers) == 0 {
		if brokers, err = r.server.allBrokers(ctx); err != nil {
			return nil, err
		}
	}
	err = protocol.Errorf(protocol.SystemError, "no Broker is registered with the NameServers")
	for _, broker := range brokers {
		var resp *protocol.Command
		switch resp, err = r.call(ctx, broker, timeoutFor(brokers)); {
		case err != nil:
		case resp.Code == protocol.Success:
			return resp, nil
		default:
			rejection = resp
		}
	}
	if rejection != nil {
		return rejection, nil
	}
	return nil, err
}
