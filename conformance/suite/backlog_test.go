// SPDX-License-Identifier: Apache-2.0

package suite

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

var backlog = flag.Int("backlog", 50_000, "number of messages in the backlog of TestBacklog")

// Consumers join and leave the group while it drains a backlog. Every message must be stored once and delivered, and
// all offsets must be committed.
func TestBacklog(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		count := *backlog
		topic, group := newTopic(t, c, 8), unique(t, "group")
		fill(t, c, topic, count)
		require.NoError(t, c.WaitStored(topic, int64(count)))

		d := newDrain(count)
		defer d.open(count) // also on failure: a blocked consumer cannot shut down
		defer func() {
			if t.Failed() {
				t.Logf("%d of %d messages are missing, the first ones %v; %d offsets are committed; deliveries by consumer: %v",
					d.missing(), count, d.firstMissing(10), committed(t, c, group, topic), d.by)
			}
		}()
		shutdown := map[string]func() error{}
		join := func(name string) {
			pc := newConsumer(t, c, group, topic, everything, d.callback(name), consumer.WithPullBatchSize(32), consumer.WithConsumeMessageBatchMaxSize(32))
			shutdown[name] = pc.Shutdown
			eventually(t, "queues for "+name, func() bool { return d.arrived(name) })
		}
		// The limit blocks all consumers before each join or leave, so every rebalance happens mid-backlog on any
		// machine.
		join("first")
		d.openTo(t, count/10)
		join("second")
		d.openTo(t, 3*count/10)
		join("third")
		d.openTo(t, 5*count/10)
		d.open(6 * count / 10)
		require.NoError(t, shutdown["second"](), "shutdown while consuming")
		d.openTo(t, 6*count/10)
		join("fourth")
		d.open(8 * count / 10)
		require.NoError(t, shutdown["first"]())
		d.openTo(t, 8*count/10)
		join("fifth")
		d.open(count)
		eventually(t, "every message delivered", func() bool { return d.missing() == 0 })
		eventually(t, "every offset committed", func() bool { return committed(t, c, group, topic) == int64(count) })
		held, err := c.Stored(topic)
		require.NoError(t, err)
		require.EqualValues(t, count, held)
		t.Logf("%d messages, %d deliveries, by consumer: %v", count, d.deliveries(), d.by)
	})
}

// fill sends count messages in batches. Each body is the message's number.
func fill(t *testing.T, c *target.Cluster, topic string, count int) {
	const batch, senders = 100, 4
	p := newProducer(t, c)
	send := func(first int) {
		var messages []*primitive.Message
		for i := first; i < min(first+batch, count); i++ {
			messages = append(messages, primitive.NewMessage(topic, strconv.AppendInt(nil, int64(i), 10)))
		}
		if result, err := p.SendSync(context.Background(), messages...); err != nil {
			t.Errorf("batch at %d: %v", first, err)
		} else if result.Status != primitive.SendOK {
			t.Errorf("batch at %d: %v", first, result)
		}
	}
	send(0) // alone: the Go client publishes a new route before the addresses of its Brokers, so a concurrent send can fail
	var sending sync.WaitGroup
	for sender := range senders {
		sending.Go(func() {
			for first := (sender + 1) * batch; first < count && !t.Failed(); first += senders * batch {
				send(first)
			}
		})
	}
	sending.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// drain counts the deliveries of numbered messages, and blocks consumers once limit distinct messages have arrived.
type drain struct {
	mu          sync.Mutex
	limitRaised sync.Cond
	times       []uint16       // deliveries by message number
	by          map[string]int // deliveries by consumer name
	active      map[string]bool
	got         int // distinct messages received
	limit       int
}

func newDrain(count int) *drain {
	d := &drain{times: make([]uint16, count), by: map[string]int{}, active: map[string]bool{}}
	d.limitRaised.L = &d.mu
	return d
}

func (d *drain) callback(name string) callback {
	return func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.active[name] = true
		for d.got >= d.limit && d.limit < len(d.times) {
			d.limitRaised.Wait()
		}
		for _, m := range messages {
			i, err := strconv.Atoi(string(m.Body))
			if err != nil || i < 0 || i >= len(d.times) {
				return consumer.ConsumeRetryLater, fmt.Errorf("%q was never sent", m.Body)
			}
			if d.times[i]++; d.times[i] == 1 {
				d.got++
			}
			d.by[name]++
		}
		return consumer.ConsumeSuccess, nil
	}
}

func (d *drain) arrived(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.active[name]
}

// open raises the limit and wakes the blocked consumers.
func (d *drain) open(limit int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limit = limit
	d.limitRaised.Broadcast()
}

// openTo raises the limit and waits until it is reached.
func (d *drain) openTo(t *testing.T, limit int) {
	d.open(limit)
	eventually(t, fmt.Sprintf("%d messages delivered", limit), func() bool { return d.missing() <= len(d.times)-limit })
}

func (d *drain) missing() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.times) - d.got
}

// firstMissing returns the lowest n numbers that have not been delivered.
func (d *drain) firstMissing(n int) (missing []int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, times := range d.times {
		if times == 0 && len(missing) < n {
			missing = append(missing, i)
		}
	}
	return missing
}

func (d *drain) deliveries() (sum int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, times := range d.times {
		sum += int(times)
	}
	return sum
}
