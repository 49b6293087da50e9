// SPDX-License-Identifier: Apache-2.0

// A gRPC producer and a SimpleConsumer, which reach the Brokers through the Proxy.

package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const grpcInvisible = 20 * time.Second

type grpcClient struct {
	*client
	addr     string
	api      v2.MessagingServiceClient
	resource *v2.Resource // the topic and the group
}

func grpcClients(l *load, endpoints ...Endpoint) {
	l.useTopic(2, "+message.type=NORMAL")
	l.subscribe(history.Subscription{Pop: true})
	// A new gRPC consumer can start at the latest message, so the group pops once before the first send.
	l.setUp(protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{ConsumerGroup: l.topic, Topic: l.topic, QueueID: -1, MaxMsgNums: 1,
		InitMode: protocol.PopInitMax, InvisibleMs: grpcInvisible.Milliseconds(), BornMs: l.env.Now().Add(giveUpAfter).UnixMilli()}), protocol.PollingTimeout, protocol.PullNotFound)
	l.spawn("producer", func(c *client) {
		var proxies []*grpcClient
		for _, e := range endpoints {
			proxies = append(proxies, dialProxy(c, e.Addr))
		}
		c.produce(500*time.Millisecond, func(*client) { pick(c.random, proxies...).publish() })
	})
	l.spawn("consumer", func(c *client) {
		for _, e := range endpoints {
			g := dialProxy(c, e.Addr)
			go c.repeat(errorBackoff, g.keepSettings)
			for _, broker := range e.Brokers {
				go c.repeat(300*time.Millisecond, func() { g.receive(broker) })
			}
		}
	})
}

func dialProxy(c *client, addr string) *grpcClient {
	dial, reconnect := c.env.Dial(c.name), backoff.DefaultConfig
	reconnect.MaxDelay = 5 * time.Second
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithPerRPCCredentials(attemptDelay{}), grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: requestTimeout}),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
	must(err)
	context.AfterFunc(c.ctx, func() { _ = conn.Close() })
	return &grpcClient{c, addr, v2.NewMessagingServiceClient(conn), &v2.Resource{Name: c.topic}}
}

// attemptDelay lets each attempt of a call take time. After a failed write, grpc-go retries in a loop until its reader has
// seen the error too, and the simulator preempts no goroutine.
type attemptDelay struct{}

func (attemptDelay) RequireTransportSecurity() bool { return false }

func (attemptDelay) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	time.Sleep(time.Millisecond)
	return map[string]string{}, nil
}

// within returns the context of a call. A crash ends the call by closing the connection.
func (g *grpcClient) within(timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(metadata.AppendToOutgoingContext(context.Background(), "x-mq-client-id", g.name, "x-mq-language", "JAVA", "x-mq-client-version", "5.0.7"), timeout)
}

// grpcResponse treats every error as an unknown outcome, because the Proxy may have reached a Broker.
func grpcResponse(status *v2.Status, err error) response {
	if status.GetCode() != v2.Code_OK {
		return failure(noResponse, fmt.Sprint(status.GetMessage(), " ", err))
	}
	return response{Command: &protocol.Command{}}
}

// keepSettings reports the consumer's settings, and returns when the stream ends.
func (g *grpcClient) keepSettings() {
	ctx, cancel := g.within(time.Hour)
	defer cancel()
	stream, err := g.api.Telemetry(ctx)
	if err == nil {
		err = stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{ClientType: new(v2.ClientType_SIMPLE_CONSUMER),
			RequestTimeout: durationpb.New(requestTimeout), PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{Group: g.resource}}}}})
	}
	for err == nil {
		_, err = stream.Recv()
	}
}

func (g *grpcClient) publish() {
	ctx, cancel := g.within(requestTimeout)
	defer cancel()
	m := g.newMessageFor(history.Queue{Topic: g.topic})
	m.Class = history.Proxied
	end := g.begin(&m.Op)
	r, err := g.api.SendMessage(ctx, &v2.SendMessageRequest{Messages: []*v2.Message{{Topic: g.resource, Body: m.body, SystemProperties: &v2.SystemProperties{
		MessageId: m.key, MessageType: v2.MessageType_NORMAL, BornTimestamp: timestamppb.New(g.env.Now()), BornHost: g.name}}}})
	end(grpcResponse(r.GetStatus(), err))
}

func (g *grpcClient) receive(broker string) {
	const suspend = 5 * time.Second
	ctx, cancel := g.within(requestTimeout + suspend)
	defer cancel()
	request := response{addr: g.addr, start: g.env.History.Now()}
	stream, err := g.api.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{Group: g.resource, BatchSize: 16,
		InvisibleDuration: durationpb.New(grpcInvisible), LongPollingTimeout: durationpb.New(suspend),
		MessageQueue:     &v2.MessageQueue{Topic: g.resource, Id: -1, Broker: &v2.Broker{Name: broker}},
		FilterExpression: &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: "*"}})
	if err != nil {
		return
	}
	for _, m := range readBatch(stream) {
		properties := m.GetSystemProperties()
		handle, malformed := protocol.ParsePopReceipt(properties.GetReceiptHandle())
		must(malformed)
		op := history.Op{Kind: history.Deliver, Subject: subjectOf(m.GetBody()), Group: g.topic, Offset: handle.Offset,
			Queue: history.Queue{Broker: handle.BrokerName, Topic: g.topic, ID: handle.QueueID}, Lease: grpcInvisible, Receipt: int(g.serial.Add(1))}
		if handle.Retry != protocol.PopFromTopic {
			op.Queue.Topic = message.PopRetryTopic(g.topic, g.topic)
		}
		if g.observe(op, request); !g.misbehaves(5) {
			go g.acknowledge(op, properties)
		}
	}
}

// readBatch returns the messages of a stream that has ended without an error. A SimpleConsumer discards those of any other.
func readBatch(stream v2.MessagingService_ReceiveMessageClient) (batch []*v2.Message) {
	for {
		switch r, err := stream.Recv(); {
		case errors.Is(err, io.EOF):
			return batch
		case err != nil, r.GetStatus() != nil && r.GetStatus().GetCode() != v2.Code_OK:
			return nil
		case r.GetMessage() != nil:
			batch = append(batch, r.GetMessage())
		}
	}
}

func (g *grpcClient) acknowledge(op history.Op, properties *v2.SystemProperties) {
	ctx, cancel := g.within(requestTimeout)
	defer cancel()
	op.Kind, op.Lease = history.Ack, 0
	end := g.begin(&op)
	r, err := g.api.AckMessage(ctx, &v2.AckMessageRequest{Group: g.resource, Topic: g.resource,
		Entries: []*v2.AckMessageEntry{{MessageId: properties.GetMessageId(), ReceiptHandle: properties.GetReceiptHandle()}}})
	end(grpcResponse(r.GetStatus(), err))
}
