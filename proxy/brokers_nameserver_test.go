// SPDX-License-Identifier: Apache-2.0

// Tests of a Proxy whose NameServer restarts.

package proxy_test

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// relay forwards the connections of l to addr. stop closes them and waits until the clients have noticed; l stays open.
func relay(t *testing.T, l *net.TCPListener, addr string) (stop func()) {
	require.NoError(t, l.SetDeadline(time.Time{}))
	var running sync.WaitGroup
	running.Go(func() {
		for {
			in, err := l.AcceptTCP()
			if err != nil {
				return
			}
			defer func() { _ = in.CloseWrite() }()
			out, err := net.Dial("tcp", addr)
			if err != nil {
				return
			}
			running.Go(func() { _, _ = io.Copy(in, out) })
			running.Go(func() {
				_, _ = io.Copy(out, in)
				_, _ = in.Close(), out.Close()
			})
		}
	})
	return sync.OnceFunc(func() {
		_ = l.SetDeadline(time.Unix(1, 0))
		running.Wait()
	})
}

func TestRestartedNameServerIsQueriedLast(t *testing.T) {
	t.Parallel()
	srv, empty := rmqtest.Start(t), rmqtest.Start(t)
	srv.CreateTopic("orders", 1)
	srv.CreateTopic("payments", 1)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	stop := relay(t, l, srv.NamesrvAddr())
	defer stop()
	names := []string{l.Addr().String(), srv.NamesrvAddr()}
	cluster := proxy.NewCluster(func() []string { return names }, nil, testparts.Of(srv).Log)
	defer func() { _ = cluster.Close() }()
	requireRoute := func(topic string) {
		parts, err := cluster.Parts(t.Context(), topic)
		require.NoError(t, err)
		require.Len(t, parts, 1, topic)
	}
	requireRoute("orders")

	stop()
	defer relay(t, l, empty.NamesrvAddr())()
	requireRoute("payments")
}
