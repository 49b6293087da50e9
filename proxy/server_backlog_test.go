// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"path"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

const unreadLimit = 8 << 20

var largeBody = strings.Repeat("a", 256<<10)

// popCounter counts the POP requests that have started.
type popCounter struct {
	proxy.Brokers
	pops atomic.Int32
}

func (b *popCounter) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.PopMessage {
		b.pops.Add(1)
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

func serveWithSmallLimit(t *testing.T) (srv *rmqtest.Server, endpoint string, pops *atomic.Int32) {
	srv = startServers(t, rmqtest.StoppedClock())
	srv.CreateTopic("orders", 1)
	cfg := proxy.DefaultConfig()
	cfg.MaxUnreadBytes = unreadLimit
	brokers := &popCounter{Brokers: localBroker(srv)}
	return srv, serveWith(t, srv, brokers, cfg), &brokers.pops
}

// dialSlow returns a client that buffers only 64 KiB of a response that the test does not read.
func dialSlow(t *testing.T, endpoint, id string) *rawClient {
	return dial(t, endpoint, id, grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(64<<10))
}

// served reads only the status of a response, and reports whether it is OK rather than the rejection for a full
// backlog.
func served(t *testing.T, stream v2.MessagingService_ReceiveMessageClient) bool {
	t.Helper()
	resp, err := stream.Recv()
	require.NoError(t, err)
	if resp.GetStatus().GetCode() == v2.Code_OK {
		return true
	}
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, resp.GetStatus().GetCode())
	require.Contains(t, resp.GetStatus().GetMessage(), "grpcMaxUnreadBytes=8388608")
	return false
}

func TestSlowConsumerIsThrottledUntilItReads(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, endpoint, _ := serveWithSmallLimit(t)
		slow, other := dialSlow(t, endpoint, "slow"), dial(t, endpoint, "other")
		var waiting []v2.MessagingService_ReceiveMessageClient
		for {
			other.send("orders", largeBody)
			stream := slow.poll(slow.ctx(), "orders", "billing")
			if !served(t, stream) {
				break
			}
			waiting = append(waiting, stream)
			require.LessOrEqual(t, len(waiting)*len(largeBody), unreadLimit/4)
		}
		// The status precedes the encoding of its message, so the limit may have been reached only during the last pop. That
		// message is then invisible for a second.
		advance(srv, 5*time.Second)
		require.Len(t, other.receive("orders", "billing"), 1, "the message that the slow consumer was denied")
		for _, stream := range waiting {
			slow.acknowledge("orders", "billing", slow.all(stream)[0])
		}
		for range 2 * len(waiting) { // the reserved memory is released after each response
			other.send("orders", largeBody)
			require.Len(t, slow.receive("orders", "billing"), 1)
		}
	})
}

// Long polls that started while there was room all get their messages at the same time.
func TestMessagesOverBacklogLimitAreRedeliveredAsFirstAttempts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, endpoint, pops := serveWithSmallLimit(t)
		slow, other := dialSlow(t, endpoint, "slow"), dial(t, endpoint, "other")
		polls := map[string]v2.MessagingService_ReceiveMessageClient{}
		for i := range 12 {
			group := fmt.Sprint("billing", i)
			polls[group] = slow.poll(slow.ctx(), "orders", group)
		}
		srv.WaitFor("the calls to wait", func() bool { return int(pops.Load()) == len(polls) })
		other.send("orders", largeBody)
		var rejected []string
		for group, stream := range polls {
			if !served(t, stream) {
				rejected = append(rejected, group)
			}
		}
		require.LessOrEqual(t, (len(polls)-len(rejected))*len(largeBody), unreadLimit/4)
		advance(srv, 5*time.Second)
		for _, group := range rejected {
			again := other.receive("orders", group)
			require.Len(t, again, 1)
			require.EqualValues(t, 1, again[0].SystemProperties.GetDeliveryAttempt())
		}
	})
}

func TestSlowConsumersShareOneLimitAndAreClosed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, endpoint, _ := serveWithSmallLimit(t)
		srv.CreateTopic("notes", 1)
		other, first := dial(t, endpoint, "other"), dialSlow(t, endpoint, "first")
		other.send("notes", "a response that is written, but never read")
		require.True(t, served(t, first.poll(first.ctx(), "notes", "billing0")))
		body := strings.Repeat("a", 1<<20)
		other.send("orders", body)
		for i, slow := 0, first; served(t, slow.poll(slow.ctx(), "orders", fmt.Sprint("billing", i))); i++ {
			require.LessOrEqual(t, i*len(body), unreadLimit)
			time.Sleep(time.Millisecond) // in virtual time all connections would otherwise have the same lag
			slow = dialSlow(t, endpoint, fmt.Sprint("slow", i))
		}
		other.acknowledge("notes", "reports", other.receive("notes", "reports")[0]) // small responses are still served

		require.True(t, first.conn.WaitForStateChange(first.ctx(), connectivity.Ready), "the connection that has lagged longest is closed")
		for _, topic := range []string{"orders", "notes"} {
			srv.WaitFor("its message to be redelivered", func() bool {
				advance(srv, time.Second)
				return len(srv.Messages("%RETRY%billing0_"+topic)) > 0
			})
			require.Len(t, other.receive(topic, "billing0"), 1)
		}
	})
}

// The handler of a unary call returns long before its response is read.
func TestUnreadUnaryResponsesAreCounted(t *testing.T) {
	t.Parallel()
	srv, endpoint, _ := serveWithSmallLimit(t)
	slow := dialSlow(t, endpoint, "slow")
	req := &v2.QueryRouteRequest{Topic: resource(strings.Repeat("wide", 30)), Endpoints: &v2.Endpoints{
		Scheme: v2.AddressScheme_IPv4, Addresses: []*v2.Address{{Host: "127.0.0.1", Port: 8081}},
	}}
	srv.CreateTopic(req.Topic.Name, 1000) // each queue repeats the name, which makes more than 128 KiB
	slow.callUntilRejected(v2.MessagingService_QueryRoute_FullMethodName, req)
	dial(t, endpoint, "other").send("orders", "a book")
}

// callUntilRejected repeats a call without reading its responses, which must exceed 128 KiB each.
func (r *rawClient) callUntilRejected(method string, req any) {
	var err error
	for calls := 0; err == nil; calls++ {
		require.LessOrEqual(r.t, calls*(128<<10), unreadLimit/2)
		call, failed := r.conn.NewStream(r.ctx(), new(grpc.StreamDesc), method)
		require.NoError(r.t, failed)
		require.NoError(r.t, call.SendMsg(req))
		if header, _ := call.Header(); header == nil { // the call ended without a response
			err = call.RecvMsg(new(emptypb.Empty))
		}
	}
	require.Equal(r.t, codes.ResourceExhausted, status.Code(err))
	require.ErrorContains(r.t, err, "grpcMaxUnreadBytes")
}

// By default gRPC would compress these responses into buffers that are not tracked.
func TestResponsesToCompressedCallsAreCounted(t *testing.T) {
	t.Parallel()
	_, endpoint, _ := serveWithSmallLimit(t)
	slow := dial(t, endpoint, "slow", grpc.WithStaticStreamWindowSize(64<<10), grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name)))
	noise := make([]byte, 256<<10)
	_, _ = rand.Read(noise)
	req := &v2.AckMessageRequest{Topic: resource("orders"), Group: resource("billing"), Entries: []*v2.AckMessageEntry{{MessageId: hex.EncodeToString(noise)}}}
	slow.callUntilRejected(v2.MessagingService_AckMessage_FullMethodName, req) // the response repeats the id
}

// stallingCalls starts calls that each send 1 MiB and never finish their request.
func stallingCalls(r *rawClient, method string, count int) {
	req := oneMessage("orders", strings.Repeat("a", 1<<20))
	for range count {
		call, err := r.conn.NewStream(r.ctx(), &grpc.StreamDesc{ClientStreams: true}, method)
		if err == nil { // otherwise the connection is already closed
			_ = call.SendMsg(req)
		}
	}
}

func TestIncompleteRequestsShareOneLimit(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports the bytes that a socket has received")
	}
	for _, method := range []string{v2.MessagingService_SendMessage_FullMethodName, v2.MessagingService_ReceiveMessage_FullMethodName} {
		t.Run(path.Base(method), func(t *testing.T) {
			t.Parallel()
			srv := startServers(t, rmqtest.StoppedClock())
			srv.CreateTopic("orders", 1)
			// A request can count as one of the maximum size. Two of them must fit, or both connections can seem equally large.
			cfg := proxy.DefaultConfig()
			cfg.MaxUnreadBytes, cfg.MaxMessageSize = unreadLimit, 2<<20
			endpoint := serveWith(t, srv, localBroker(srv), cfg)
			little, much := dial(t, endpoint, "little"), dial(t, endpoint, "much")
			for range 6 { // completed requests are not counted
				little.send("orders", strings.Repeat("a", 2<<20))
			}
			stallingCalls(little, method, 1)
			much.send("orders", "a book")
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // shorter than the request timeout
			defer cancel()
			closed := make(chan bool, 1)
			go func() { closed <- much.conn.WaitForStateChange(ctx, connectivity.Ready) }()
			stallingCalls(much, method, 2*unreadLimit>>20)
			require.True(t, <-closed, "the connection that holds the most memory is closed")
			require.Equal(t, connectivity.Ready, little.conn.GetState())
		})
	}
}
