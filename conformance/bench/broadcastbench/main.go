// SPDX-License-Identifier: Apache-2.0

// Package broadcastbench measures what the disk reads and the commit log stores when gRPC clients of a broadcasting group consume
// a backlog. It updates docs/reference/component-benchmarks.md. `make bench-broadcast` runs it, as root.
package broadcastbench

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/compat/fastjson"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const topic, group = "prices", "caches"

// The flags, which Main describes.
var messages, size int

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&messages, "messages", 4000, "messages in the backlog")
	flag.IntVar(&size, "size", 4096, "bytes in a message body")
	benchrun.Main(benchrun.ComponentPage, report)
}

func report() error {
	text := rounds.Header("Clients", "Deliveries", "Backlog, MiB", "Read from disk, MiB", "Added to the commit log, bytes")
	for _, clients := range []int{1, 100} {
		err := benchrun.WithCluster(target.Options{Broker: benchrun.AsyncFlush(nil), Proxy: map[string]any{}}, func(c *target.Cluster) error {
			cells, err := measure(c, clients)
			text += rounds.Row(cells...)
			return err
		})
		if err != nil {
			return err
		}
	}
	fmt.Print(text)
	return benchrun.Publish("bench-broadcast", text)
}

// measure fails unless every client gets every message once.
func measure(c *target.Cluster, clients int) ([]string, error) {
	conn, err := grpc.NewClient(c.GRPC(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	service := v2.NewMessagingServiceClient(conn)
	if err := prepare(c, service, clients); err != nil {
		return nil, err
	}
	readBefore, logBefore, err := counters(c)
	if err != nil {
		return nil, err
	}
	var all errgroup.Group
	for i := range clients {
		all.Go(func() error { return consume(service, clientID(i)) })
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	read, log, err := counters(c)
	mib := func(bytes int64) string { return fmt.Sprintf("%.1f", float64(bytes)/(1<<20)) }
	return []string{strconv.Itoa(clients), rounds.Figure(float64(clients * messages)), mib(logBefore), mib(read - readBefore), fmt.Sprint(log - logBefore)}, err
}

func clientID(i int) string { return fmt.Sprint("client-", i) }

func as(client string) (context.Context, context.CancelFunc) {
	return context.WithTimeout(metadata.AppendToOutgoingContext(context.Background(), "x-mq-client-id", client), 5*time.Minute)
}

// prepare starts the clients, sends the backlog, and evicts it from the page cache.
func prepare(c *target.Cluster, service v2.MessagingServiceClient, clients int) error {
	config, create := protocol.NewGroupConfig(group), protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
	config.Attributes = map[string]string{"+consume.mode": "broadcast"}
	create.Body, _ = fastjson.Marshal(config) // cannot fail
	_, err := rpc.Check(c.Request(create))
	err = errors.Join(err, c.CreateTopic(topic, 4))
	for i := 0; i < clients && err == nil; i++ {
		_, err = rpc.Check(c.Request(protocol.NewRequest(protocol.PopBroadcast,
			&protocol.PopBroadcastHeader{ConsumerGroup: group, Topic: topic, ClientID: clientID(i), AgeMs: new(int64(0))})))
	}
	ctx, cancel := as("producer")
	defer cancel()
	for i := 0; i < messages && err == nil; i++ {
		var resp *v2.SendMessageResponse
		resp, err = service.SendMessage(ctx, &v2.SendMessageRequest{Messages: []*v2.Message{{
			Topic: &v2.Resource{Name: topic}, Body: make([]byte, size), SystemProperties: &v2.SystemProperties{MessageId: fmt.Sprint("id", i)},
		}}})
		err = checkStatus(resp.GetStatus(), err)
	}
	if err != nil {
		return err
	}
	return benchrun.DropLog(benchrun.Bin, c, topic)
}

func checkStatus(status *v2.Status, err error) error {
	if err == nil && status.GetCode() != v2.Code_OK {
		return fmt.Errorf("%v: %s", status.GetCode(), status.GetMessage())
	}
	return err
}

// consume acknowledges each response of a simple consumer in one call.
func consume(service v2.MessagingServiceClient, client string) error {
	ctx, cancel := as(client)
	defer cancel()
	for seen := map[string]bool{}; len(seen) < messages; {
		ack := &v2.AckMessageRequest{Topic: &v2.Resource{Name: topic}, Group: &v2.Resource{Name: group}}
		stream, err := service.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{
			Group: ack.Group, MessageQueue: &v2.MessageQueue{Topic: ack.Topic}, BatchSize: 32, InvisibleDuration: durationpb.New(time.Hour),
		})
		for err == nil {
			var resp *v2.ReceiveMessageResponse
			if resp, err = stream.Recv(); resp.GetStatus() != nil {
				err = checkStatus(resp.GetStatus(), nil)
			} else if m := resp.GetMessage().GetSystemProperties(); m != nil {
				if seen[m.MessageId] {
					return fmt.Errorf("%s got %s twice", client, m.MessageId)
				}
				seen[m.MessageId], ack.Entries = true, append(ack.Entries, &v2.AckMessageEntry{ReceiptHandle: m.GetReceiptHandle()})
			}
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
		resp, err := service.AckMessage(ctx, ack)
		if err := checkStatus(resp.GetStatus(), err); err != nil {
			return err
		}
	}
	return nil
}

// counters returns the bytes that the Broker has read from the disk, and the size of its commit log.
func counters(c *target.Cluster) (read, log int64, err error) {
	number := func(pattern string, text []byte) int64 {
		match := regexp.MustCompile(pattern).FindSubmatch(text)
		if match == nil {
			err = errors.Join(err, fmt.Errorf("no match for %s", pattern))
			return 0
		}
		n, _ := strconv.ParseInt(string(match[1]), 10, 64) // it has only digits
		return n
	}
	usage, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", c.Broker.PID()))
	info, failed := rpc.Check(c.Request(protocol.NewRequest[protocol.Empty](protocol.GetBrokerRuntimeInfo, nil)))
	if err = errors.Join(err, failed); err == nil {
		read, log = number(`\nread_bytes: (\d+)`, usage), number(`"commitLogMaxOffset":"(\d+)"`, info.Body)
	}
	return read, log, err
}
