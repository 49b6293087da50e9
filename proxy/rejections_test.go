// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func TestRejectedSettingsAreLogged(t *testing.T) {
	t.Parallel()
	srv := rmqtest.Start(t)
	log, err := os.Create(filepath.Join(t.TempDir(), "proxy.log"))
	require.NoError(t, err)
	defer func() { _ = log.Close() }()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, err := proxy.New(proxy.DefaultConfig(), proxy.Deps{Brokers: localBroker(srv), Clock: testparts.Of(srv).Clock, Log: zerolog.New(log)})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx, l) }()
	defer func() { cancel(); require.NoError(t, <-ended) }()

	client := dial(t, l.Addr().String(), "client")
	stream, err := client.Telemetry(client.ctx())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
		ClientType: v2.ClientType_LITE_PUSH_CONSUMER.Enum(), PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{Group: resource("unbound")}},
	}}}))
	_, err = stream.Recv()
	require.Error(t, err)
	text, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.Contains(t, string(text), "regular group cannot use LITE mode: unbound")
}

func TestUnknownMethodsAndNestedNamesAreRecordedWithoutTheClientsText(t *testing.T) {
	t.Parallel()
	srv := rmqtest.Start(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, err := proxy.New(proxy.DefaultConfig(), proxy.Deps{Brokers: localBroker(srv), Clock: testparts.Of(srv).Clock, Log: zerolog.Nop()})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx, l) }()
	defer func() { cancel(); require.NoError(t, <-ended) }()

	client := dial(t, l.Addr().String(), "client")
	stream, err := client.Telemetry(client.ctx())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
		PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{Topics: []*v2.Resource{resource("log in at example.com")}}},
	}}}))
	_, err = stream.Recv()
	require.Error(t, err)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	const service = "/apache.rocketmq.v2.MessagingService/"
	for _, method := range []string{service + "example", "/example.Service/Call", service + "PullMessage", service + "UpdateOffset"} {
		require.Equal(t, codes.Unimplemented, status.Code(conn.Invoke(client.ctx(), method, new(v2.Resource), new(v2.Resource))), method)
	}

	report := testparts.Of(srv).Broker.Rejections().Report()
	require.NotContains(t, fmt.Sprint(report), "example")
	require.Contains(t, fmt.Sprint(report), "ILLEGAL_TOPIC: The specified topic[…] contains illegal characters")
	counts := map[string]int64{}
	for _, e := range report {
		if e.Cause == diagnostics.CauseUnsupported {
			counts[e.Request] += e.Count
		}
	}
	require.Equal(t, map[string]int64{"UNKNOWN": 2, "PullMessage": 1, "UpdateOffset": 1}, counts)
}
