// SPDX-License-Identifier: Apache-2.0

package traces

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// cluster has a Broker without traceTopicEnable, and one that only stores traces.
type cluster struct {
	mu      sync.Mutex
	hangs   bool
	queries int
	records int
	keys    []string
}

func (*cluster) OtherMasters() map[string]string {
	return map[string]string{"a": "a:1", "trace": "trace:1"}
}
func (*cluster) ConnID(context.Context, string) (uint64, error) { return 1, nil }

func (c *cluster) Call(_ context.Context, addr string, _ *protocol.Command) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queries++
	return fmt.Appendf(nil, "traceTopicEnable=%t\nmsgTraceTopicName=audit\n", addr == "trace:1"), nil
}

func (c *cluster) Send(ctx context.Context, broker string, req *protocol.Command) error {
	c.mu.Lock()
	if c.hangs {
		c.mu.Unlock()
		<-ctx.Done()
		return ctx.Err()
	}
	defer c.mu.Unlock()
	properties, _ := req.Field("properties")
	if topic, _ := req.Field("topic"); broker != "trace" || topic != "audit" || len(properties) > message.MaxPropertiesBytes {
		return errors.New("rejected")
	}
	keys, _ := message.Property(properties, message.PropKeys)
	c.keys, c.records = append(c.keys, strings.Fields(keys)...), c.records+bytes.Count(req.Body, []byte{recordEnd})
	return nil
}

func (c *cluster) hang(hangs bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hangs = hangs
}

func inCluster(t *testing.T, test func(t *testing.T, c *cluster, r *Recorder)) {
	synctest.Test(t, func(t *testing.T) {
		c, clock := new(cluster), clockwork.NewRealClock()
		r := New(Deps{Brokers: c, Clock: clock, Wall: clock, MaxBytes: 1 << 20})
		go func() { _ = r.Run(t.Context()) }()
		test(t, c, r)
	})
}

func recall(r *Recorder, messages int) {
	for i := range messages {
		r.Recalled(Client{ID: "client"}, &Message{ID: fmt.Sprintf("%034d", i), Topic: "orders"})
	}
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestRecordsSurviveAnOutageAndAreIndexedOnce(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster, r *Recorder) {
		c.hang(true)
		recall(r, 1)
		recall(r, 2000)
		pass(retryFor / 2)
		c.hang(false)
		pass(5 * time.Second)
		require.Equal(t, 2001, c.records)
		require.Len(t, c.keys, 2000)
		require.EqualValues(t, 2001, r.stored.Load())
		require.Zero(t, r.pending)
		require.Equal(t, 2, c.queries, "one for each connection")
	})
}

func TestEveryDroppedRecordIsCounted(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster, r *Recorder) {
		const records = 20_000
		c.hang(true)
		began := time.Now()
		recall(r, records)
		require.Zero(t, time.Since(began), "recording has waited")
		require.Positive(t, r.overflowed.Load())
		pass(2 * retryFor)
		require.EqualValues(t, records, r.overflowed.Load()+r.failed.Load())
		require.Zero(t, r.pending)
	})
}
