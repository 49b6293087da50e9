// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"rocketd/internal/base/certs"
	"rocketd/internal/testing/testkit"
)

func TestLargeRequestsWaitForMemory(t *testing.T) {
	s := startServer(t, certs.Disabled, 10, func(c *Config) { c.LimitLargeRequests, c.StreamWindowBytes = true, testLimit })
	client, _ := s.connect()
	check := func(bytes int) codes.Code {
		_, err := healthpb.NewHealthClient(client).Check(testkit.Context(t), &healthpb.HealthCheckRequest{Service: strings.Repeat("s", bytes)})
		return status.Code(err)
	}
	require.Equal(t, codes.ResourceExhausted, check(1<<20), "above MaxRequestBytes")

	require.True(t, s.large.memory.TryAcquire(testLimit))
	waited := make(chan codes.Code, 1)
	go func() { waited <- check(2 * freeBytes) }()
	testkit.Eventually(t, func() bool { return s.large.waiting.Load() == 1 }, "a large request waits")
	require.NoError(t, s.check(client), "a small request does not wait")
	require.Equal(t, codes.ResourceExhausted, check(2*freeBytes), "too many wait")
	require.Empty(t, waited)

	s.large.memory.Release(testLimit)
	require.Equal(t, codes.NotFound, <-waited, "the handler's response to an unknown service")
	require.True(t, s.large.memory.TryAcquire(testLimit), "the reservation is released")
}
