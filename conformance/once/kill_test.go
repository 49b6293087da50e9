// SPDX-License-Identifier: Apache-2.0

package once

import (
	"context"
	"errors"
	"flag"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

var rounds = flag.Int("once.rounds", 2, "kills in each test")

// underLoad kills Brokers while senders retry each message, on one Broker after another, until it is acknowledged.
// Before each kill it stores one extra message and retries it as if the response had been lost, so every round produces
// a duplicate send.
func underLoad(t *testing.T, brokers []*target.Server, victim func() *target.Server) (acked map[string]bool) {
	client := newClient(t)
	var retries atomic.Int64
	send := func(body []byte) error {
		for try, began := 0, time.Now(); time.Since(began) < target.WaitTimeout && !t.Failed(); try++ {
			ctx, cancel := context.WithTimeout(t.Context(), target.WaitTimeout)
			resp, err := client.Call(ctx, brokers[try%len(brokers)].Addr, order("T", string(body), ""))
			cancel()
			if err == nil && resp.Code == protocol.Success {
				return nil
			}
			if retries.Add(1); try >= len(brokers) {
				time.Sleep(10 * time.Millisecond)
			}
		}
		return errors.New("no Broker accepted the message")
	}
	load := target.StartLoad(8, send)
	defer load.End()
	var lostResponses []string
	for range *rounds {
		count, killed := load.Count(), victim()
		testkit.Eventually(t, func() bool { return load.Count() > count+200 }, "sends")
		key := time.Now().String()
		mustCall(t, &target.Cluster{Broker: killed}, order("T", key, ""))
		require.NoError(t, killed.Kill())
		retried := make(chan error, 1)
		go func() { retried <- send([]byte(key)) }()
		if len(brokers) > 1 {
			testkit.Eventually(t, func() bool { return len(retried) == 1 }, "another Broker takes over")
		}
		require.NoError(t, killed.Start())
		require.NoError(t, <-retried)
		lostResponses = append(lostResponses, key)
	}
	acked = load.End()
	for _, key := range lostResponses {
		acked[key] = true
	}
	t.Logf("%d messages, %d retries", len(acked), retries.Load())
	return acked
}

func TestKillsOfOneBrokerLeaveNoDuplicates(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{Broker: map[string]string{"flushDiskType": "SYNC_FLUSH"}})
	require.NoError(t, c.ShareTopic("T", window, 1))
	acked := underLoad(t, []*target.Server{c.Broker}, func() *target.Server { return c.Broker })
	target.RequireOnce(t, acked, copies(t, "T", c))
}

func TestKillsOfElectedMastersLeaveNoDuplicates(t *testing.T) {
	t.Parallel()
	group := *target.New(t, target.Binary, target.Options{})
	members, err := group.AddElected("elected", 0)
	t.Cleanup(func() {
		for _, m := range members {
			require.NoError(t, m.Kill())
		}
	})
	require.NoError(t, err)
	master := func() *target.Server {
		require.Eventually(t, func() bool {
			group.Broker = target.MasterOf(members, 2)
			return group.Broker != nil
		}, target.WaitTimeout, 20*time.Millisecond)
		return group.Broker
	}
	master()
	require.NoError(t, group.ShareTopic("T", window, 1))
	acked := underLoad(t, members, master)
	master()
	target.RequireOnce(t, acked, copies(t, "T", &group))
}

// With two broker names, nothing is lost, and the only duplicates are retries that went to the other broker name.
func TestKillsWithTwoNamesLoseNothing(t *testing.T) {
	t.Parallel()
	a := target.New(t, target.Binary, target.Options{})
	b := addBroker(t, a, target.Binary, "broker-b", nil)
	require.NoError(t, errors.Join(a.ShareTopic("T", window, 1), b.ShareTopic("T", window, 2)))
	acked := underLoad(t, []*target.Server{a.Broker, b.Broker}, func() *target.Server { return a.Broker })
	atA, atB := copies(t, "T", a), copies(t, "T", b)
	t.Logf("%d duplicates from retries to the other broker name", len(atA)+len(atB)-len(acked))
	for body := range acked {
		require.Equal(t, 1, max(atA[body], atB[body]), body)
	}
}
