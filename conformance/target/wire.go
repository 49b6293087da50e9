// SPDX-License-Identifier: Apache-2.0

// Sends raw remoting requests to a cluster, to check state that client libraries hide or compensate for.

package target

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/certs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// readerGroup is the consumer group that Read pulls with. A Java Broker requires a group that exists or can be
// auto-created.
const readerGroup = "conformance_reader"

// call sends one request on a new connection and returns an error unless the response code is SUCCESS.
func call[Result any](addr string, cmd *protocol.Command) (*Result, []byte, error) {
	client := clientOf(addr)
	defer client.Close()
	return callWith[Result](client, addr, cmd)
}

func callWith[Result any](client *remoting.Client, addr string, cmd *protocol.Command) (*Result, []byte, error) {
	resp, err := roundTripWith(client, addr, cmd)
	if err != nil {
		return nil, nil, err
	}
	if resp.Code != protocol.Success {
		return nil, nil, responseError(cmd, resp)
	}
	result := new(Result)
	if err := protocol.CodecOf[Result]("rmq").Decode(resp.Fields, result); err != nil {
		return nil, nil, err
	}
	return result, resp.Body, nil
}

// Request sends a request to the Broker on a new connection and returns the response, whatever its code.
func (c *Cluster) Request(cmd *protocol.Command) (*protocol.Command, error) {
	return roundTrip(c.Broker.Addr, cmd)
}

func roundTrip(addr string, cmd *protocol.Command) (*protocol.Command, error) {
	client := clientOf(addr)
	defer client.Close()
	return roundTripWith(client, addr, cmd)
}

func roundTripWith(client *remoting.Client, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return client.Call(ctx, addr, cmd)
}

// clientOf returns a new client with the TLS settings and credentials that a server needs.
func clientOf(addr string) *remoting.Client {
	cfg := remoting.DefaultClientConfig()
	if _, enforced := tlsEnforced.Load(addr); enforced {
		cfg.TLS = (&certs.TLSConfig{TLSEnable: "true", TLSTestModeEnable: true}).TLSClient(zerolog.Nop())
	}
	keys, _ := signers.Load(addr)
	cfg.Signer, _ = keys.(remoting.Signer)
	return remoting.NewClient(cfg, nil, zerolog.Nop(), new(net.Dialer).DialContext)
}

// tlsEnforced holds the addresses of the servers that require TLS.
var tlsEnforced sync.Map

func responseError(cmd, resp *protocol.Command) error {
	return fmt.Errorf("%s: response code %d: %s", protocol.RequestName(cmd.Code), resp.Code, resp.Remark)
}

// poll calls cond until it returns true or WaitTimeout has passed.
func poll(what string, cond func() (bool, error)) error {
	deadline := time.Now().Add(WaitTimeout)
	for {
		ok, err := cond()
		if ok {
			return nil
		}
		if time.Now().After(deadline) {
			return errors.Join(fmt.Errorf("timed out after %v waiting for %s", WaitTimeout, what), err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// WaitRegistered waits until the NameServer lists the Broker. The "boot success" line only shows that the port is open.
func (c *Cluster) WaitRegistered() error {
	return poll("the Broker to register with the NameServer", func() (bool, error) {
		_, body, err := call[protocol.Empty](c.Names.Addr, protocol.NewRequest[protocol.Empty](protocol.GetBrokerClusterInfo, nil))
		if err != nil {
			return false, err
		}
		var info protocol.ClusterInfo
		if err := fastjson.Unmarshal(body, &info); err != nil {
			return false, err
		}
		return len(info.BrokerAddrTable) > 0, nil
	})
}

// CreateTopic creates a topic and waits for its route.
func (c *Cluster) CreateTopic(topic string, queues int32) error {
	if err := c.updateTopic(topic, queues, ""); err != nil {
		return err
	}
	return c.WaitRoute(topic)
}

// ShareTopic creates a topic with one queue on the Broker, and waits until its route lists the given number of Brokers.
func (c *Cluster) ShareTopic(topic, attributes string, brokers int) error {
	if err := c.updateTopic(topic, 1, attributes); err != nil {
		return err
	}
	return poll("the route of "+topic, func() (bool, error) {
		route, err := c.Route(topic)
		return err == nil && len(route.QueueDatas) == brokers, err
	})
}

func (c *Cluster) updateTopic(topic string, queues int32, attributes string) error {
	_, _, err := call[protocol.Empty](c.Broker.Addr, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: topic, DefaultTopic: message.DefaultTopic, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag, Attributes: attributes,
	}))
	return err
}

// OrderTopic stores a topic's order configuration (ORDER_TOPIC_CONFIG) in the NameServer. Clients then send to that
// fixed number of queues on the Broker.
func (c *Cluster) OrderTopic(topic string, queues int32) error {
	_, _, err := call[protocol.Empty](c.Names.Addr, protocol.NewRequest(protocol.PutKVConfig, &protocol.PutKVConfigHeader{
		Namespace: protocol.NamespaceOrderTopic, Key: topic, Value: fmt.Sprintf("broker-a:%d", queues),
	}))
	return err
}

// WaitRoute waits until the NameServer has a route for the topic.
func (c *Cluster) WaitRoute(topic string) error {
	return poll("the route of "+topic, func() (bool, error) {
		_, err := c.Queues(topic)
		return err == nil, err
	})
}

// Route queries the NameServer for a topic's route.
func (c *Cluster) Route(topic string) (*protocol.TopicRoute, error) {
	_, body, err := call[protocol.Empty](c.Names.Addr, protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: topic}))
	if err != nil {
		return nil, err
	}
	route := new(protocol.TopicRoute)
	return route, fastjson.Unmarshal(body, route)
}

// Queues queries the NameServer for the number of read queues of a topic that is on one Broker.
func (c *Cluster) Queues(topic string) (int32, error) {
	route, err := c.Route(topic)
	if err != nil {
		return 0, err
	}
	if len(route.QueueDatas) != 1 {
		return 0, fmt.Errorf("the route of %s has %d brokers", topic, len(route.QueueDatas))
	}
	return route.QueueDatas[0].ReadQueueNums, nil
}

// Range queries the Broker for a queue's min offset and max offset (the offset after the last message).
func (c *Cluster) Range(topic string, queue int32) (low, high int64, err error) {
	first, _, err := call[protocol.GetMinOffsetResult](c.Broker.Addr, protocol.NewRequest(protocol.GetMinOffset, &protocol.GetMinOffsetHeader{Topic: topic, QueueID: queue}))
	if err != nil {
		return 0, 0, err
	}
	end, _, err := call[protocol.GetMaxOffsetResult](c.Broker.Addr, protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetHeader{Topic: topic, QueueID: queue}))
	if err != nil {
		return 0, 0, err
	}
	return first.Offset, end.Offset, nil
}

// Stored returns how many messages all queues of a topic hold.
func (c *Cluster) Stored(topic string) (int64, error) {
	queues, err := c.Queues(topic)
	if err != nil {
		return 0, err
	}
	var sum int64
	for queue := range queues {
		low, high, err := c.Range(topic, queue)
		if err != nil {
			return 0, err
		}
		sum += high - low
	}
	return sum, nil
}

// WaitStored waits until all queues of a topic together hold at least count messages.
func (c *Cluster) WaitStored(topic string, count int64) error {
	return poll(fmt.Sprintf("%d messages in %s", count, topic), func() (bool, error) {
		held, err := c.Stored(topic)
		return err == nil && held >= count, err
	})
}

// Committed returns a consumer group's committed offset for a queue, or -1 if there is none.
func (c *Cluster) Committed(group, topic string, queue int32) (int64, error) {
	cmd := protocol.NewRequest(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetHeader{ConsumerGroup: group, Topic: topic, QueueID: queue})
	resp, err := roundTrip(c.Broker.Addr, cmd)
	switch {
	case err != nil:
		return 0, err
	case resp.Code == protocol.QueryNotFound:
		return -1, nil
	case resp.Code != protocol.Success:
		return 0, responseError(cmd, resp)
	}
	var result protocol.QueryConsumerOffsetResult
	err = protocol.CodecOf[protocol.QueryConsumerOffsetResult]("rmq").Decode(resp.Fields, &result)
	return result.Offset, err
}

// Record is a decoded message with its raw commit log record.
type Record struct {
	message.Message
	Raw []byte
}

// Read pulls all messages of a topic, queue by queue in offset order.
func (c *Cluster) Read(topic string) ([]Record, error) {
	queues, err := c.Queues(topic)
	if err != nil {
		return nil, err
	}
	return c.ReadQueues(topic, queues)
}

// ReadQueues is Read for a topic that is on several Brokers. It pulls queues 0 to queues-1 from this cluster's Broker.
func (c *Cluster) ReadQueues(topic string, queues int32) (all []Record, err error) {
	for queue := range queues {
		if all, err = c.readQueue(all, topic, queue); err != nil {
			return nil, fmt.Errorf("%s, queue %d: %w", topic, queue, err)
		}
	}
	return all, nil
}

func (c *Cluster) readQueue(all []Record, topic string, queue int32) ([]Record, error) {
	next, end, err := c.Range(topic, queue)
	if err != nil {
		return nil, err
	}
	client := clientOf(c.Broker.Addr) // one connection per pull would exhaust the ephemeral ports on a long queue
	defer client.Close()
	for next < end {
		result, body, err := callWith[protocol.PullResult](client, c.Broker.Addr, protocol.NewRequest(protocol.PullMessage, &protocol.PullHeader{
			ConsumerGroup: readerGroup, Topic: topic, QueueID: queue, QueueOffset: next, MaxMsgNums: 32,
			SysFlag: protocol.PullFlagSubscription, Subscription: "*", ExpressionType: "TAG",
		}))
		if err != nil {
			return nil, fmt.Errorf("offset %d of %d: %w", next, end, err)
		}
		for len(body) > 0 {
			if len(body) < message.PeekBytes || int(message.RecordSize(body)) > len(body) {
				return nil, fmt.Errorf("offset %d: %d bytes are not a message", next, len(body))
			}
			r := Record{Raw: body[:message.RecordSize(body)]}
			if err := message.DecodeRecord(r.Raw, &r.Message); err != nil {
				return nil, fmt.Errorf("offset %d: %w", next, err)
			}
			if r.QueueOffset != next || r.QueueID != queue || r.Topic != topic {
				return nil, fmt.Errorf("offset %d: the message says %s, queue %d, offset %d", next, r.Topic, r.QueueID, r.QueueOffset)
			}
			all, body, next = append(all, r), body[len(r.Raw):], next+1
		}
		if result.NextBeginOffset != next {
			return nil, fmt.Errorf("the next offset should be %d, not %d", next, result.NextBeginOffset)
		}
	}
	return all, nil
}
