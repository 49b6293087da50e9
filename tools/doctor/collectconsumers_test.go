// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/i18n"
)

// sharedClient is a cluster in which one client consumes for 20 lagging groups, and takes a while to report its status.
type sharedClient struct {
	admintest.Cluster
	delay                      time.Duration
	queries, serving, overlaps atomic.Int32
}

func newSharedClient(delay time.Duration) *sharedClient {
	b := &admintest.Broker{Name: "a", Groups: map[string]*admintest.Group{}}
	for i := range 20 {
		b.Groups[fmt.Sprint("g", i)] = &admintest.Group{End: 1, Oldest: 2 * time.Minute, Clients: []string{"app"}}
	}
	return &sharedClient{Brokers: map[string]*admintest.Broker{"a:1": b}, delay: delay}
}

func (c *sharedClient) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.GetConsumerRunningInfo {
		c.queries.Add(1)
		c.overlaps.Add(c.serving.Add(1) - 1)
		defer c.serving.Add(-1)
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(c.delay):
		}
	}
	return c.Cluster.Call(ctx, addr, req)
}

func (c *sharedClient) look(ctx context.Context, prev *Snapshot) *Snapshot {
	return Look(adminclient.Admin{Ctx: ctx, Client: c, Names: []string{admintest.Names}, Clock: clockwork.NewRealClock(), Timeout: time.Second}, prev)
}

func unchecked(s *Snapshot) (text string) {
	for _, line := range s.Unchecked {
		text += i18n.English.Text(line) + "\n"
	}
	return text
}

func TestAClientGetsOneQueryAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSharedClient(10 * time.Millisecond)
		c.look(t.Context(), nil)
		require.EqualValues(t, 20, c.queries.Load())
		require.Zero(t, c.overlaps.Load())
	})
}

func TestAClientThatTimesOutIsNamedAndNotQueriedAgainSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSharedClient(time.Hour)
		var s *Snapshot
		for range 9 {
			s = c.look(t.Context(), s)
			time.Sleep(time.Minute)
		}
		require.EqualValues(t, 1, c.queries.Load())
		require.Contains(t, unchecked(s), "whose consumers did not respond: g0")
		c.delay = 0
		time.Sleep(time.Minute)
		require.NotContains(t, unchecked(c.look(t.Context(), s)), "did not respond")
		require.EqualValues(t, 21, c.queries.Load())
	})
}

func TestAGroupWhoseQueryStartsLateIsQueriedInTheNextSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSharedClient(600 * time.Millisecond) // the second batch of concurrent queries exceeds the shared timeout
		for name, g := range c.Brokers["a:1"].Groups {
			g.Clients = []string{name}
		}
		s := c.look(t.Context(), nil)
		require.NotContains(t, unchecked(s), "did not respond")
		require.Contains(t, unchecked(s), "have not been queried yet")
		s = c.look(t.Context(), s)
		require.Len(t, s.Groups, 20)
		for _, g := range s.Groups {
			require.Len(t, g.reported.members, 1, g.Name)
		}
	})
}

func TestGroupsThatWaitForTheirSharedClientAreQueriedInLaterSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSharedClient(110 * time.Millisecond) // nine queries fit into the timeout
		var s *Snapshot
		for range 3 {
			s = c.look(t.Context(), s)
			require.NotContains(t, unchecked(s), "did not respond")
		}
		require.Len(t, s.Groups, 20)
		for _, g := range s.Groups {
			require.Len(t, g.reported.members, 1, g.Name)
		}
	})
}
