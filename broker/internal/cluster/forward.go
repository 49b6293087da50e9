// SPDX-License-Identifier: Apache-2.0

// forward.go: forwards messages to the masters of other replica groups. An acting master delivers this way, because its
// own commit log is read-only. Java: EscapeBridge.
// Deviations: a topic that no other master has is created there if autoCreateTopicEnable allows it; in Java its
// messages wait. A delivery is complete when the other master has fsynced and replicated it (replication/forwarded.go).
// A committed transactional message is not prepared again.

package cluster

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/transaction"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	// forwardTimeout limits one attempt to forward a message.
	forwardTimeout = 3 * time.Second

	routeTTL  = 10 * time.Second
	maxRoutes = 10_000
	// maxQueuesPerBroker limits the queues that RemoteQueues lists for one master.
	maxQueuesPerBroker = 1024
	// defaultQueues is the queue count of a topic that a forwarded message auto-creates on another master, as in Java.
	defaultQueues = 8
	// reservedPropertyBytes is left free for the properties that the other master adds.
	reservedPropertyBytes = 1024
)

// Queue is a writable queue on another master.
type Queue struct {
	Broker, Addr string
	ID           int32
}

// schedulingProps are the message properties that delay delivery. Forwarding removes them, to avoid a second delay.
var schedulingProps = []string{
	message.PropDelay, message.PropRealTopic, message.PropRealQID, message.PropTranMsg, message.PropTranPreparedOffset, message.PropWait,
}

// ForwardDue delivers a delayed or timer message through another master. slotMs is timerPrecisionMs.
func (c *Client) ForwardDue(m *message.Message, slotMs int64) error {
	out, err := unscheduled(m, slotMs)
	if err != nil {
		return err
	}
	return c.Forward(out, out.Topic)
}

// unscheduled returns a due message in a form that another master delivers immediately. A timer message that only rolls
// over to the next turn of the wheel keeps its delivery time.
func unscheduled(m *message.Message, slotMs int64) (*message.Message, error) {
	topic := m.Topic
	rolls := topic == message.TimerTopic
	if rolls {
		var err error
		if topic, _, err = m.RealTarget(); err != nil {
			return nil, err
		}
	}
	out := m.CopyTo(topic, 0)
	for _, name := range schedulingProps {
		out.RemoveProperty(name)
	}
	if rolls {
		text, _ := m.Property(message.PropTimerOutMs)
		startMs, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, err
		}
		seconds, _ := m.Property(message.PropTimerDelaySec)
		millis, _ := m.Property(message.PropTimerDelayMs)
		if at, _ := m.Property(message.PropTimerDeliverMs); at == "" || seconds != "" || millis != "" {
			// Only the slot of a relative delay is known. Its end is never early.
			out.SetProperty(message.PropTimerDeliverMs, strconv.FormatInt(startMs+slotMs, 10))
		}
		for _, name := range []string{message.PropTimerOutMs, message.PropTimerDelaySec, message.PropTimerDelayMs} {
			out.RemoveProperty(name)
		}
	}
	out.SysFlag &^= message.TranMask
	return out, nil
}

// ForwardHalf sends an unresolved half message to another master, which then checks back with the producer.
func (c *Client) ForwardHalf(half *message.Message) error {
	topic, _, err := half.RealTarget()
	if err != nil {
		return fmt.Errorf("%w: %w", transaction.ErrNoTarget, err)
	}
	out := half.CopyTo(topic, 0)
	for _, name := range schedulingProps {
		if name != message.PropDelay {
			out.RemoveProperty(name)
		}
	}
	out.SetProperty(message.PropTranMsg, "true")
	out.SysFlag = out.SysFlag&^message.TranMask | message.TranPrepared
	return c.Forward(out, topic)
}

// Forward sends a message to another master that hosts topic. For a retry message, topic is the original topic;
// otherwise it is the message's own.
func (c *Client) Forward(m *message.Message, topic string) error {
	ctx, cancel := clockwork.WithTimeout(context.Background(), c.deps.Clock, forwardTimeout)
	defer cancel()
	key := forwardKeyOf(m)
	result, err := c.resumeForward(ctx, key, m, topic)
	if err != nil {
		return err
	}
	select {
	case err = <-result:
	case <-ctx.Done():
		c.overdue.Put(key, result)
		err = fmt.Errorf("the other master has not responded yet: %w", ctx.Err())
	}
	if err != nil {
		c.queues.Remove(topic)
		return fmt.Errorf("failed to forward a message of topic %s: %w", m.Topic, err)
	}
	return nil
}

// resumeForward returns the result of the overdue request for m, or else of a new one.
func (c *Client) resumeForward(ctx context.Context, key forwardKey, m *message.Message, topic string) (<-chan error, error) {
	if result, ok := c.overdue.Remove(key); ok {
		return result, nil
	}
	queues, err := c.RemoteQueues(ctx, topic, m.Topic == topic)
	if err != nil {
		return nil, err
	}
	queue := queues[c.deps.RandomInt(int32(len(queues)))]
	if m.Topic == topic {
		m.QueueID = queue.ID
	}
	return c.startForward(queue, m), nil
}

// Send sends a message to the master at addr, as a producer does. It returns nil if the message was stored and fsynced.
// Java fsyncs it only with SYNC_FLUSH.
func (c *Client) Send(ctx context.Context, addr string, m *message.Message) error {
	return c.send(ctx, addr, c.sendRequest(m))
}

func (c *Client) sendRequest(m *message.Message) *protocol.Command {
	group, _ := m.Property(message.PropProducerGroup)
	if group == "" {
		group = fmt.Sprintf("%s%s_%d", message.BrokerProducerPrefix, c.deps.BrokerName, c.deps.BrokerID)
	}
	trimmed := *m
	trimmed.RemoveProperty(message.PropWait) // with WAIT=false a Java or 0.3.0 master would respond before its fsync
	// best effort: the other master rarely needs all of the reserved space
	trimmed.TrimProperties(message.MaxPropertiesBytes - reservedPropertyBytes)
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: group, Topic: m.Topic, DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: defaultQueues, QueueID: m.QueueID,
		SysFlag: m.SysFlag &^ (message.FlagBornHostV6 | message.FlagStoreHostV6), BornTimestampMs: m.BornTimestampMs, Flag: m.Flag,
		Properties: trimmed.Properties, ReconsumeTimes: m.ReconsumeTimes, Logical: new(false),
	})
	req.SetField(rpc.ExtAwaitDisk, "true")
	req.Body = m.Body
	return req
}

func (c *Client) send(ctx context.Context, addr string, req *protocol.Command) error {
	_, err := rpc.Check(c.deps.Remoting.Call(ctx, addr, req))
	if err == nil || rpc.Rejected(err, protocol.FlushSlaveTimeout, protocol.SlaveNotAvailable) {
		return nil
	}
	return fmt.Errorf("%s: %w", addr, err)
}

// RemoteQueues returns a topic's writable queues on the other masters of this cluster. If there are none and create is
// set, it returns the queues of masters that create topics automatically.
func (c *Client) RemoteQueues(ctx context.Context, topic string, create bool) ([]Queue, error) {
	if queues, ok := c.queues.Get(topic); ok {
		return queues, nil
	}
	var failure error
	names := []string{topic, message.DefaultTopic}
	if !create {
		names = names[:1]
	}
	for _, name := range names {
		route, err := c.deps.NameServers.Route(ctx, name)
		if err != nil {
			failure = err
			continue
		}
		if queues := c.writableQueues(route); len(queues) > 0 {
			c.queues.Put(topic, queues)
			return queues, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("topic %s: no other master accepts messages for the topic", topic), failure)
}

func (c *Client) writableQueues(route *protocol.TopicRoute) (queues []Queue) {
	masters := map[string]string{}
	for _, broker := range route.BrokerDatas {
		if broker.BrokerName != c.deps.BrokerName && broker.Cluster == c.deps.ClusterName && broker.BrokerAddrs[0] != "" {
			masters[broker.BrokerName] = broker.BrokerAddrs[0]
		}
	}
	for _, q := range route.QueueDatas {
		if addr := masters[q.BrokerName]; addr != "" && q.Perm&protocol.PermWrite != 0 {
			for id := range min(q.WriteQueueNums, maxQueuesPerBroker) {
				queues = append(queues, Queue{q.BrokerName, addr, id})
			}
		}
	}
	return queues
}
