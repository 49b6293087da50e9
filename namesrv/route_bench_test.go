// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"context"
	"strconv"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// BenchmarkRoute measures one in-process route query.
func BenchmarkRoute(b *testing.B) {
	for _, c := range []struct {
		name      string
		brokers   int
		byNetwork string
	}{{"1-broker", 1, ""}, {"1-broker-by-network", 1, networkAddrs}, {"8-brokers", 8, ""}, {"8-brokers-by-network", 8, networkAddrs}} {
		b.Run(c.name, func(b *testing.B) {
			s := benchServer(b, c.brokers, c.byNetwork)
			cmd := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: "A"})
			peer := &fakePeer{id: 1}
			b.ReportAllocs()
			for b.Loop() {
				resp, err := s.Handle(context.Background(), peer, cmd)
				if err != nil || resp.Code != protocol.Success {
					b.Fatal(err, resp)
				}
			}
		})
	}
}

func benchServer(b *testing.B, brokers int, byNetwork string) *Server {
	s, err := New(DefaultConfig(), Deps{FS: vfs.NewMem(), Clock: clockwork.NewFakeClock(), Log: zerolog.Nop()})
	require.NoError(b, err)
	cfg := s.config()
	addrs, err := protocol.ParseNetworkAddrs(byNetwork)
	require.NoError(b, err)
	for i := range brokers {
		reg := &registration{
			endpoint: endpoint{"C", "10.0.0." + strconv.Itoa(i) + ":10911"}, name: "b" + strconv.Itoa(i), expiryMs: 1e6, byNetwork: addrs,
			topics: map[string]*protocol.TopicConfig{"A": topics("A")[0], "B": topics("B")[0]},
		}
		_, err := s.registry.register(reg, cfg)
		require.NoError(b, err)
	}
	return s
}
