// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"rocketd/internal/base/certs"
	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/remoting"
)

func TestUntrustedClientGetsOnlyHealthChecksAndIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, certs.Disabled, 10, func(cfg *Config) {
			limits := remoting.DefaultServerConfig()
			limits.ProxyProtocolTrustedAddresses = "0.0.0.0/0"
			limits.ApplyConnLimits()
			cfg.Limiter = limits.ConnLimiter
		})
		client, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
				nc, err := bubble.DialGRPC(ctx, addr)
				if err == nil {
					_, err = io.WriteString(nc, "PROXY TCP4 198.51.100.7 10.0.0.1 7 8081\r\n")
				}
				return nc, err
			}))
		require.NoError(t, err)
		defer client.Close()
		require.NoError(t, s.check(client))
		require.Empty(t, s.log.String())

		for range 2 {
			_, err = healthpb.NewHealthClient(client).List(testkit.Context(t), new(healthpb.HealthListRequest))
			require.Equal(t, codes.PermissionDenied, status.Code(err))
			require.Regexp(t, `198\.51\.100\.7 .* trustedNetworks`, err.Error())
		}
		require.Len(t, s.conns, 1, "only the health check has reached a handler")
		require.Equal(t, 1, strings.Count(s.log.String(), "198.51.100.7"))

		s.clock.Advance(remoting.UntrustedLifetime)
		synctest.Wait()
		require.NotEqual(t, connectivity.Ready, client.GetState())
	})
}
