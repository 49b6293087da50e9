// SPDX-License-Identifier: Apache-2.0

// pop.go: the POP benchmarks: `mqtools bench pop` (runPop) and, for pops that find no message, `mqtools bench wait`
// (runWait).

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// drainTimeout is how long a pop waits for messages before the benchmark considers the topic empty.
	drainTimeout = 200 * time.Millisecond
	// popsPerGroup caps the waiting pops of one consumer group, because Brokers limit them per group and topic.
	popsPerGroup = 1000
)

// popper is a POP consumer.
type popper struct {
	*options
	peer   remoting.Peer
	broker string // Broker name
	tally  *tally
}

// pop pops up to p.batch messages from any queue. The result is nil if there are none.
func (p *popper) pop(ctx context.Context, group, topic string, wait time.Duration) (*protocol.PopResult, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+callTimeout)
	defer cancel()
	resp, err := p.peer.Call(ctx, protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{
		ConsumerGroup: group, Topic: topic, QueueID: protocol.PopAnyQueue, MaxMsgNums: int32(p.batch), InvisibleMs: p.invisible.Milliseconds(),
		PollMs: wait.Milliseconds(), BornMs: time.Now().UnixMilli(), ExpressionType: protocol.ExpressionTag, Expression: protocol.SubscribeAll,
		Order: new(bool),
	}))
	if err != nil {
		return nil, err
	}
	switch resp.Code {
	case protocol.Success:
	case protocol.PollingTimeout:
		return nil, nil
	default:
		return nil, fmt.Errorf("POP_MESSAGE: response code %d: %s", resp.Code, resp.Remark)
	}
	result := new(protocol.PopResult)
	if err := protocol.CodecOf[protocol.PopResult]("rmq").Decode(resp.Fields, result); err != nil {
		return nil, err
	}
	return result, (&reader{options: p.options, tally: p.tally}).count(resp.Body, false)
}

// acknowledge acknowledges all messages of a pop with one batch request.
func (p *popper) acknowledge(ctx context.Context, popped *protocol.PopResult) error {
	body := protocol.BatchAckBody{BrokerName: p.broker}
	starts := map[string]int64{}
	for entry := range strings.SplitSeq(*popped.StartOffsetInfo, ";") {
		queue, start, _ := strings.CutLast(entry, " ")
		starts[queue], _ = strconv.ParseInt(start, 10, 64)
	}
	for entry := range strings.SplitSeq(*popped.MsgOffsetInfo, ";") {
		queue, offsets, ok := strings.CutLast(entry, " ")
		retry, id, both := strings.Cut(queue, " ")
		queueID, err := strconv.ParseInt(id, 10, 32)
		if !ok || !both || err != nil {
			return fmt.Errorf("POP_MESSAGE: invalid offsets in the response: %q", *popped.MsgOffsetInfo)
		}
		ack := protocol.BatchAck{
			ConsumerGroup: p.group, Topic: p.topic, Retry: retry, StartOffset: starts[queue], QueueID: int32(queueID), ReviveQueue: popped.ReviveQueue,
			PopTimeMs: popped.PopTimeMs, InvisibleMs: popped.InvisibleMs,
		}
		for text := range strings.SplitSeq(offsets, ",") {
			offset, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				return err
			}
			n := int(offset - ack.StartOffset)
			for len(ack.Bits) <= n/8 {
				ack.Bits = append(ack.Bits, 0)
			}
			ack.Bits[n/8] |= 1 << (n % 8)
		}
		body.Acks = append(body.Acks, ack)
	}
	req := protocol.NewRequest[protocol.Empty](protocol.BatchAckMessage, nil)
	var err error
	if req.Body, err = json.Marshal(body); err != nil {
		return err
	}
	return callOK(ctx, p.peer, req)
}

// brokerName queries the Broker's name, which a batch acknowledgement must contain.
func (o *options) brokerName(ctx context.Context) (string, error) {
	peer, err := o.dial(ctx)
	if err != nil {
		return "", err
	}
	defer peer.Close()
	resp, err := peer.Call(ctx, protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil))
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(resp.Body)) {
		if name, ok := strings.CutPrefix(line, "brokerName="); ok {
			return strings.TrimSpace(name), nil
		}
	}
	return "", fmt.Errorf("GET_BROKER_CONFIG: the response (code %d) has no brokerName", resp.Code)
}

// runPop runs as many POP consumers as there are queues, each with its own connection, until --count messages are
// popped or the topic is empty. A latency covers one pop and its acknowledgement.
func runPop(ctx context.Context, o *options) (*Result, error) {
	if err := o.prepare(ctx); err != nil {
		return nil, err
	}
	broker, err := o.brokerName(ctx)
	if err != nil {
		return nil, err
	}
	var popped atomic.Int64
	m := newMeter(o.pid)
	err = o.eachQueue(func(int32) error {
		peer, err := o.dial(ctx)
		if err != nil {
			return err
		}
		defer peer.Close()
		p := &popper{options: o, peer: peer, broker: broker, tally: newTally()}
		defer func() { m.add(p.tally) }()
		for o.count == 0 || popped.Load() < o.count {
			start, before := time.Now(), p.tally.messages
			result, err := p.pop(ctx, o.group, o.topic, drainTimeout)
			if err != nil || result == nil {
				return err
			}
			if o.ack {
				if err := p.acknowledge(ctx, result); err != nil {
					return err
				}
			}
			popped.Add(p.tally.messages - before)
			p.tally.recordLatency(time.Since(start))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return m.result("pop"), nil
}

// runWait measures an idle server without and then with waiting pops, and reports the difference: Messages is the
// number of pops, CPUPercent is for all of them, and EachKiB is the memory for each.
func runWait(ctx context.Context, o *options) (*Result, error) {
	before := o.watch(ctx, "wait")
	w, err := o.startWaitingPops(ctx)
	if err != nil {
		return nil, err
	}
	r := o.watch(ctx, "wait")
	if err := w.close(); err != nil {
		return nil, err
	}
	pops := o.conns * o.inFlight
	r.Messages, r.CPUPercent = int64(pops), r.CPUPercent-before.CPUPercent
	r.EachKiB = (r.RSSAnonMB - before.RSSAnonMB) * 1e6 / 1024 / float64(pops)
	return r, nil
}

// startWaitingPops starts long-polling POP consumers and returns when the Broker has parked all their requests.
func (o *options) startWaitingPops(ctx context.Context) (*consumers, error) {
	opts := *o
	opts.groups = (o.conns*o.inFlight + popsPerGroup - 1) / popsPerGroup
	if err := opts.prepare(ctx); err != nil {
		return nil, err
	}
	f := new(consumers)
	waiting, stop := context.WithCancel(ctx)
	var peers []remoting.Peer
	f.stop = func() {
		stop()
		for _, peer := range peers {
			peer.Close()
		}
	}
	for i := range o.conns {
		peer, err := o.dial(ctx)
		if err != nil {
			return nil, errors.Join(err, f.close())
		}
		peers = append(peers, peer)
		for j := range o.inFlight {
			p := &popper{options: &opts, peer: peer, tally: newTally()}
			f.all.Go(func() {
				for waiting.Err() == nil {
					if _, err := p.pop(waiting, opts.groupName((i*o.inFlight+j)%opts.groups), o.topic, o.duration+callTimeout); err != nil && waiting.Err() == nil {
						f.failed.CompareAndSwap(nil, &err)
						return
					}
				}
			})
		}
	}
	if err := opts.awaitPops(ctx); err != nil {
		return nil, errors.Join(err, f.close())
	}
	return f, nil
}

// awaitPops waits until the Broker has parked the pops of all groups.
func (o *options) awaitPops(ctx context.Context) error {
	peer, err := o.dial(ctx)
	if err != nil {
		return err
	}
	defer peer.Close()
	for deadline := time.Now().Add(callTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		waiting := 0
		for i := range o.groups {
			resp, err := peer.Call(ctx, protocol.NewRequest(protocol.PollingInfo, &protocol.PollingInfoHeader{ConsumerGroup: o.groupName(i), Topic: o.topic, QueueID: protocol.PopAnyQueue}))
			if err != nil {
				return err
			}
			var info protocol.PollingInfoResult
			if err := protocol.CodecOf[protocol.PollingInfoResult]("rmq").Decode(resp.Fields, &info); err != nil {
				return err
			}
			waiting += int(info.PollingNum)
		}
		if waiting >= o.conns*o.inFlight {
			return nil
		}
	}
	return errors.New("timeout waiting for the Broker to park all pops")
}
