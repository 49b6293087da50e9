// SPDX-License-Identifier: Apache-2.0

// forward.go: schedules and limits the relayed requests, and forwards those that concern one queue: pulls, pops,
// offsets and locks. Java: AbstractRemotingActivity, PullMessageActivity, ConsumerManagerActivity.

package relay

import (
	"context"
	"strconv"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/clientrelay"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// Limits on the requests in progress, long polls included. Each has a goroutine.
	maxInFlight          = 100_000
	maxInFlightPerClient = 10_000

	maxPollTime = 10 * time.Minute // as on the Broker
)

var errOverload = &protocol.Error{Code: protocol.SystemBusy, Remark: remoting.Overload}

// handler returns the response to a client's request.
type handler[H any] func(ctx context.Context, r *request, header *H) (*protocol.Command, error)

// admit counts a request unless a limit is reached. On success the caller must call release.
func (se *session) admit() bool {
	own, all := se.inFlight.Add(1), se.server.inFlight.Add(1)
	if own > maxInFlightPerClient || all > maxInFlight {
		se.release()
		return false
	}
	return true
}

func (se *session) release() {
	se.inFlight.Add(-1)
	se.server.inFlight.Add(-1)
}

// serve runs h on the goroutine of the call.
func serve[H any](s *Server, h handler[H]) remoting.Handler[H, protocol.Empty] {
	return func(ctx context.Context, c *remoting.Call, header *H) (*protocol.Empty, error) {
		r := s.requestOf(c)
		if !r.admit() {
			return nil, errOverload
		}
		defer r.release()
		if c.Request().IsOneway() {
			ctx = context.WithoutCancel(ctx) // the client may disconnect right after sending it
		}
		ctx, cancel := clientrelay.WithOffsetQueryTimeout(ctx, s.cfg.Clock, &r.cmd)
		defer cancel()
		resp, err := h(ctx, r, header)
		return &protocol.Empty{}, respond(c, resp, err)
	}
}

// inOrder is serve for an inline lane. It runs h after the connection's earlier one-way requests for the same queue.
func inOrder[H any](s *Server, h handler[H]) remoting.Handler[H, protocol.Empty] {
	return func(ctx context.Context, c *remoting.Call, header *H) (*protocol.Empty, error) {
		turn := s.sessionOf(c).state.Enqueue(c.Request())
		next := serve(s, func(ctx context.Context, r *request, header *H) (*protocol.Command, error) {
			if !turn.Await(ctx) {
				return &protocol.Command{}, ctx.Err()
			}
			return h(ctx, r, header)
		})
		return nil, remoting.Detach(func() (any, error) {
			defer turn.Done()
			return next(ctx, c, header)
		})
	}
}

// forward sends a request to the Broker of the queue in its header.
func forward[H any](ctx context.Context, r *request, _ *H) (*protocol.Command, error) {
	return r.toQueue(ctx, brokerTimeout)
}

func (r *request) toQueue(ctx context.Context, timeout time.Duration) (*protocol.Command, error) {
	broker, _ := r.cmd.Field("bname")
	topic, _ := r.cmd.Field("topic")
	text, _ := r.cmd.Field("queueId")
	queue, _ := strconv.ParseInt(text, 10, 32) // decoding the header has checked it
	broker, err := r.brokerOfQueue(ctx, protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: int32(queue)})
	if err != nil {
		return nil, err
	}
	return r.call(ctx, broker, timeout)
}

// normalizeBody decodes the JSON body and encodes it again, so that the Broker reads the names that the Proxy has
// authorized. Releases of Apache RocketMQ differ in how they match keys.
func (r *request) normalizeBody(body any) (err error) {
	if err := rpc.DecodeBody(&r.cmd, body); err != nil {
		return err
	}
	r.cmd.Body, err = fastjson.Marshal(body)
	return err
}

// lock forwards LOCK_BATCH_MQ and UNLOCK_BATCH_MQ. Clients send one request per Broker.
func lock(ctx context.Context, r *request, _ *protocol.RPC) (*protocol.Command, error) {
	var body protocol.LockBatch
	if err := r.normalizeBody(&body); err != nil {
		return nil, err
	}
	if len(body.MQSet) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "MessageQueue set is empty")
	}
	broker, err := r.brokerOfQueue(ctx, body.MQSet[0])
	if err != nil {
		return nil, err
	}
	return r.call(ctx, broker, brokerTimeout)
}

func (s *Server) pull(ctx context.Context, c *remoting.Call, h *protocol.PullHeader) (*protocol.Empty, error) {
	return nil, s.longPoll(ctx, c, h.SuspendTimeoutMs)
}

func (s *Server) pop(ctx context.Context, c *remoting.Call, h *protocol.PopHeader) (*protocol.Empty, error) {
	return nil, s.longPoll(ctx, c, h.PollMs)
}

// longPoll parks a call while it waits for the Broker.
func (s *Server) longPoll(ctx context.Context, c *remoting.Call, pollMs int64) error {
	r := s.requestOf(c)
	if !r.admit() {
		return errOverload
	}
	r.cmd.Body = nil
	poll := func() (*protocol.Command, error) {
		defer r.release()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.draining, cancel)()
		if err := r.resolvePullOffset(ctx); err != nil {
			return nil, err
		}
		return r.toQueue(ctx, time.Duration(min(max(pollMs, 0), maxPollTime.Milliseconds()))*time.Millisecond+brokerTimeout)
	}
	return clientrelay.Park(c, poll, func(resp *protocol.Command, err error) error {
		if err != nil && s.draining.Err() != nil {
			err = protocol.Errorf(protocol.ServiceNotAvailable, "the Proxy is shutting down")
		}
		return respond(c, resp, err)
	})
}
