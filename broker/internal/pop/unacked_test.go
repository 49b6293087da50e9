// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/delay"
	"rocketd/internal/base/run"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store/metadata"
)

// consumer pops from a Service with a timer and a revive service, in virtual time. It changes each invisible time before its end.
type consumer struct {
	*fixture
	random   *rand.Rand
	receipts []protocol.PopReceipt // of the unacknowledged messages, by offset
}

type counter struct{ atomic.Int64 }

func (c *counter) Add(n int64) { c.Int64.Add(n) }

func newConsumer(t *testing.T, seed uint64) *consumer {
	f := newFixtureWith(t, clockwork.NewRealClock())
	f.Config = func() Config {
		return Config{ReviveInterval: 1000, TimerMaxDelaySec: 60, BrokerPermission: protocol.PermRead}
	}
	f.Schedule = func(m *message.Message, text string) error {
		deliverMs, err := strconv.ParseInt(text, 10, 64)
		if deliverMs > f.nowMs() {
			m.SetProperty(message.PropTimerOutMs, strconv.FormatInt((deliverMs-1)/1000*1000, 10))
			m.Redirect(message.TimerTopic, 0)
		}
		return err
	}
	f.timer = delay.NewTimer(delay.TimerConfig{Root: "/store", Precision: time.Second, RollSlots: 10, FileSize: 1 << 20}, delay.TimerDeps{
		FS: vfs.NewMem(), Log: f.store, Clock: f.Clock, Entered: new(counter), Fired: new(counter),
		Limits: func() delay.TimerLimits { return delay.TimerLimits{SaveEvery: time.Hour} },
	})
	require.NoError(t, f.timer.Open())
	g := run.NewGroup(t.Context())
	g.Go(0, "store", f.store.Run)
	g.Go(1, "timer", f.timer.Run)
	g.Go(1, "revive", f.Run)
	t.Cleanup(func() { require.NoError(t, g.Wait()) })
	return &consumer{fixture: f, random: rand.New(rand.NewPCG(seed, 0))}
}

// invisibleMs returns a time that bypasses the timer, waits in it, or is rolled.
func (c *consumer) invisibleMs() int64 { return []int64{1000, 4000, 25_000}[c.random.IntN(3)] }

func (c *consumer) call(req *protocol.Command) *protocol.Command {
	resp, err := rpc.Check(c.mux.Handle(c.t.Context(), nil, req))
	require.NoError(c.t, err)
	return resp
}

func (c *consumer) popTwo(invisibleMs int64) {
	for range 2 {
		_, err := c.store.Put(&message.Message{Topic: "T", Body: []byte("m"), BornHost: c.StoreHost, StoreHost: c.StoreHost})
		require.NoError(c.t, err)
	}
	c.call(protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{
		ConsumerGroup: "G", Topic: "T", MaxMsgNums: 2, InvisibleMs: invisibleMs, InitMode: protocol.PopInitMin,
	}))
	start := c.committed() - 2
	for i := range int64(2) {
		c.receipts = append(c.receipts, protocol.PopReceipt{
			StartOffset: start, Offset: start + i, PopTimeMs: c.nowMs(), InvisibleMs: invisibleMs, Retry: protocol.PopFromTopic, BrokerName: c.BrokerName,
		})
	}
}

func (c *consumer) change(r *protocol.PopReceipt, invisibleMs int64) {
	resp := c.call(protocol.NewRequest(protocol.ChangeMessageInvisibleTime, &protocol.ChangeInvisibleHeader{
		ConsumerGroup: "G", Topic: "T", Offset: r.Offset, ExtraInfo: r.String(), InvisibleMs: invisibleMs,
	}))
	var result protocol.ChangeInvisibleResult
	require.NoError(c.t, protocol.CodecOf[protocol.ChangeInvisibleResult]("rmq").Decode(resp.Fields, &result))
	r.StartOffset, r.PopTimeMs, r.InvisibleMs = r.Offset, result.PopTimeMs, invisibleMs
}

func (c *consumer) step() {
	switch i, choice := c.random.IntN(4), c.random.IntN(10); {
	case i >= len(c.receipts):
		c.popTwo(c.invisibleMs())
	case choice == 0:
		c.ack(c.receipts[i], c.receipts[i].Offset)
		c.receipts = slices.Delete(c.receipts, i, i+1)
	case choice < 3:
		c.change(&c.receipts[i], c.invisibleMs())
	default:
		const pauseMs = 900
		for i, r := range c.receipts {
			if r.PopTimeMs+r.InvisibleMs <= c.nowMs()+pauseMs {
				c.change(&c.receipts[i], c.invisibleMs())
			}
		}
		time.Sleep(pauseMs * time.Millisecond)
	}
	c.timer.Arrive()
	synctest.Wait()
}

// oldest returns the offset at which the group must resume.
func (c *consumer) oldest() int64 {
	if len(c.receipts) == 0 {
		return c.committed()
	}
	return c.receipts[0].Offset
}

// archived returns the offset that the archive gets.
func (c *consumer) archived(ctx context.Context) int64 {
	committed := c.committed()
	oldest, err := c.OldestUnacked(ctx)
	require.NoError(c.t, err)
	return min(committed, oldest("G", "T", 0))
}

// interleaving runs a function wherever its user checks for cancellation.
type interleaving struct {
	context.Context
	meanwhile func()
}

func (i interleaving) Err() error {
	i.meanwhile()
	return i.Context.Err()
}

func (i interleaving) Done() <-chan struct{} {
	i.meanwhile()
	return i.Context.Done()
}

func TestOldestUnackedUnderConcurrentRequests(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			c := newConsumer(t, seed)
			for range 60 {
				for range 1 + c.random.IntN(8) {
					c.step()
				}
				if c.random.IntN(5) == 0 {
					c.unacked = unackedPops{} // as after a restart
				}
				before, percent := c.oldest(), []int{0, 5, 30}[c.random.IntN(3)]
				archived := c.archived(interleaving{t.Context(), func() {
					if c.random.IntN(100) < percent {
						c.step()
					}
				}})
				require.LessOrEqual(t, archived, c.oldest(), "seed %d skips a message", seed)
				require.GreaterOrEqual(t, archived, before, "seed %d repeats a message", seed)
			}
		})
	}
}

func TestOldestUnackedEndsWithTheRedelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConsumer(t, 0)
		c.EnsureTopic = func(topic *protocol.TopicConfig) (*protocol.TopicConfig, error) { return topic, nil }
		require.NoError(t, c.Groups.Put(protocol.NewGroupConfig("G")))
		c.popTwo(4000)
		require.Zero(t, c.archived(t.Context()))
		c.timer.Arrive()
		time.Sleep(time.Minute)
		oldest, err := c.OldestUnacked(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, math.MaxInt64, oldest("G", "T", 0))
	})
}

func TestOldestUnackedHasAnAckFromTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConsumer(t, 0)
		c.popTwo(4000)
		require.Zero(t, c.archived(t.Context()))
		c.timer.Arrive()
		time.Sleep(4500 * time.Millisecond)
		for _, r := range c.receipts {
			c.ack(r, r.Offset)
		}
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, c.archived(t.Context()))
	})
}

func TestOldestUnackedKeepsTheAckOfACheckpointThatBypassedTheTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConsumer(t, 0)
		time.Sleep(150 * time.Millisecond) // the ack then waits for the timer's next tick
		c.popTwo(1000)
		c.ack(c.receipts[0], 0)
		for range 2 {
			require.EqualValues(t, 1, c.archived(t.Context()))
		}
	})
}

func TestOldestUnackedHasAnAckThatPrecedesItsReturnedCheckpoint(t *testing.T) {
	t.Run("with the flag", func(t *testing.T) { testAckBeforeCheckpoint(t, func(*message.Message) {}) })
	t.Run("from 0.2.0", func(t *testing.T) {
		testAckBeforeCheckpoint(t, func(m *message.Message) { m.Flag, m.BornHost = 0, netip.MustParseAddrPort("127.0.0.2:40000") })
	})
}

func testAckBeforeCheckpoint(t *testing.T, change func(*message.Message)) {
	synctest.Test(t, func(t *testing.T) {
		c := newConsumer(t, 0)
		synctest.Wait()
		ck := &Checkpoint{Topic: "T", Group: "G", BrokerName: c.BrokerName, Count: 2, Diffs: []int32{0, 1}, PopTimeMs: c.nowMs(), InvisibleMs: 9000}
		c.ack(protocol.PopReceipt{PopTimeMs: ck.PopTimeMs, InvisibleMs: ck.InvisibleMs, Retry: protocol.PopFromTopic, BrokerName: c.BrokerName}, 0)
		require.Zero(t, c.archived(t.Context()))
		m, err := ck.Message()
		require.NoError(t, err)
		require.NoError(t, c.BufferRecord(m, 0))
		c.Cluster = sender{send: func(m *message.Message) error {
			c.address(m, 0)
			change(m)
			dueMs, _ := m.Property(message.PropTimerDeliverMs)
			require.NoError(t, c.Schedule(m, dueMs))
			_, err := c.store.Put(m)
			return err
		}}
		require.NoError(t, c.ReturnBuffered(t.Context(), "master"))
		c.Offsets.Commit("G", "T", 0, 2)
		require.EqualValues(t, 1, c.archived(t.Context()))
	})
}

func TestANewCheckpointIsReturnedBeforeTheAckOfTheOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &consumer{fixture: newFixtureWith(t, clockwork.NewRealClock())}
		c.popTwo(4000)
		c.Role = actingMaster{}
		c.change(&c.receipts[1], 25_000)
		var tags []string
		c.Cluster = sender{send: func(m *message.Message) error {
			tags = append(tags, m.Tags())
			return nil
		}}
		require.NoError(t, c.ReturnBuffered(t.Context(), "master"))
		require.Equal(t, []string{"ck", "bAck"}, tags)
	})
}

func TestACheckpointFromDuringTheReturnPrecedesTheAckOfTheOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &consumer{fixture: newFixtureWith(t, clockwork.NewRealClock())}
		c.popTwo(4000)
		c.popTwo(5000)
		c.Role = actingMaster{}
		c.ack(c.receipts[0], 0)
		c.ack(c.receipts[2], 2)
		var tags []string
		c.Cluster = sender{send: func(m *message.Message) error {
			if tags = append(tags, m.Tags()); len(tags) == 1 {
				c.change(&c.receipts[3], 25_000)
			}
			return nil
		}}
		require.NoError(t, c.ReturnBuffered(t.Context(), "master"))
		require.Equal(t, []string{"bAck", "ck", "bAck"}, tags)
	})
}

func TestBufferedRecordsShareTheMastersFsyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pops = 20
		c := &consumer{fixture: newFixtureWith(t, clockwork.NewRealClock())}
		for i := range pops {
			c.popTwo(int64(4000 + i))
		}
		c.Role = actingMaster{}
		for i := range pops {
			c.change(&c.receipts[2*i], 25_000)
		}
		var mu sync.Mutex
		var stored []string
		fsync := make(chan struct{})
		c.Cluster = sender{send: func(m *message.Message) error {
			ck, ack, err := read(m, c.BrokerName)
			mu.Lock()
			if ack != nil {
				assert.Contains(t, stored, fmt.Sprint("ck", ack.Offsets[0]), "an ack follows the response to its message's new checkpoint")
			}
			next := fsync
			mu.Unlock()
			<-next
			mu.Lock()
			defer mu.Unlock()
			if ck != nil {
				stored = append(stored, fmt.Sprint("ck", ck.StartOffset))
			} else {
				stored = append(stored, "ack")
			}
			return err
		}}
		returned := make(chan error, 1)
		go func() { returned <- c.ReturnBuffered(t.Context(), "master") }()
		for range 4 { // the first checkpoint, its ack, the other checkpoints, their acks
			synctest.Wait()
			mu.Lock()
			close(fsync)
			fsync = make(chan struct{})
			mu.Unlock()
		}
		require.NoError(t, <-returned)
		require.Len(t, stored, 2*pops)
		require.False(t, c.HasBuffered())
	})
}

func TestUnreturnedCoversAllMessagesOfAPop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &consumer{fixture: newFixtureWith(t, clockwork.NewRealClock())}
		c.popTwo(4000)
		c.Role = actingMaster{}
		c.popTwo(4000)
		var bounds []int64
		c.Unreturned(func(first metadata.Offset, last int64) { bounds = append(bounds, first.Offset, last) })
		require.Equal(t, []int64{2, 3}, bounds)
	})
}
