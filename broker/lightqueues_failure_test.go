// SPDX-License-Identifier: Apache-2.0

// lightqueues_failure_test.go: light queues across an elected failover, retention, and a lack of inodes.

package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// A partitioned master stores a message and a deletion that are never confirmed. The next master reuses the offset, and
// the old one drops both when it returns.
func TestLightQueuesFollowAnElectedFailover(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			m.configure = enableLite
			g.start(m)
		}
		first := g.master("probe")
		testkit.Eventually(t, func() bool { return first.logs.contains(`"now":3`) }, "all are in sync")
		send := func(m *liveMember, queues, body string) error {
			return g.sendWith(m, body, props("INNER_MULTI_DISPATCH="+queues))
		}
		call := func(m *liveMember, code int32, fields string) (*protocol.Command, error) {
			return g.call(m, remotingtest.Request(code, fields, ""))
		}
		const offsetOfA = "consumerGroup=%LMQ%G topic=%LMQ%a queueId=0"
		require.NoError(t, send(first, "%LMQ%a,%LMQ%kept,%LMQ%deleted", "one"))
		_, err := call(first, protocol.UpdateConsumerOffset, offsetOfA+" commitOffset=1")
		require.NoError(t, err)
		_, err = call(first, protocol.DeleteTopicInBroker, "topic=%LMQ%deleted")
		require.NoError(t, err)
		for _, m := range g.members {
			testkit.Eventually(t, func() bool {
				offset, _ := m.current.Load().offsets.Query("%LMQ%G", "%LMQ%a", 0)
				return offset == 1
			}, "the offset is replicated")
		}

		g.partition(first)
		require.NoError(t, first.current.Load().store.DeleteTopic("%LMQ%kept"))
		require.Error(t, send(first, "%LMQ%a,%LMQ%unconfirmed", "lost"))
		second := g.master("failover")
		require.NotEqual(t, first, second)
		require.NoError(t, send(second, "%LMQ%a,%LMQ%deleted", "two"))
		resp, err := call(second, protocol.QueryConsumerOffset, offsetOfA)
		require.NoError(t, err)
		require.EqualValues(t, 1, number(t, resp, "offset"))
		g.partition(nil)
		g.requireSameLog("one", "two")

		want := map[string][]string{"%LMQ%a": {"one", "two"}, "%LMQ%kept": {"one"}, "%LMQ%deleted": {"two"}}
		for name, bodies := range want {
			resp, err := call(second, protocol.PullMessage, pullFields(name, 0, "consumerGroup=%LMQ%G"))
			require.NoError(t, err)
			require.Equal(t, bodies, bodiesOf(t, resp.Body), name)
		}
		for _, m := range g.members { // elected slaves serve no pulls
			for name, bodies := range want {
				testkit.Eventually(t, func() bool {
					return slices.Equal(bodies, (&liveBroker{Broker: m.current.Load(), t: t}).lightBodies(name))
				}, m.host+" has "+name)
			}
			require.Equal(t, len(want), m.current.Load().store.LightQueueCount(), m.host)
		}
	})
}

func TestAnEmptyLightQueueKeepsItsOffsetsUntilTheQuotaIsNearlyUsed(t *testing.T) {
	withLiteBroker(t, func(c *Config) {
		c.CommitLogFileSize, c.DeleteWhen, c.FileReservedTime, c.EnableLmqQuota, c.MaxLmqConsumeQueueNum = 4096, "99", 0, true, 3
	}, func(t *testing.T, b *liteBroker) {
		send := func(queues, body string) {
			b.must(protocol.SendMessage, sendFields("P", "properties="+props("INNER_MULTI_DISPATCH="+queues)), body)
		}
		send("%LMQ%idle,%LMQ%busy", "old")
		for _, name := range []string{"%LMQ%idle", "%LMQ%busy"} {
			b.must(protocol.UpdateConsumerOffset, "consumerGroup=%LMQ%G queueId=0 commitOffset=1 topic="+name, "")
		}
		time.Sleep(lightSweepInterval + time.Second)
		require.Equal(t, 2, b.store.LightQueueCount(), "a consumed queue stays while it has messages")
		for range 5 {
			send("%LMQ%busy", strings.Repeat("x", 1500))
		}
		time.Sleep(time.Second)
		b.must(protocol.DeleteExpiredCommitLog, "", "")
		time.Sleep(2 * lightSweepInterval)
		require.Positive(t, b.store.Marks().Min)
		idle, _ := b.store.LightQueue("%LMQ%idle")
		require.Equal(t, []int64{1, 1}, []int64{idle.Min, idle.Max})
		send("%LMQ%third", "m")
		time.Sleep(lightSweepInterval)
		require.Equal(t, 2, b.store.LightQueueCount())
		require.Equal(t, []string{"%LMQ%busy"}, b.offsets.TopicsOf("%LMQ%G"))
		send("%LMQ%idle", "new")
		require.Equal(t, []string{"new"}, bodiesOf(t, b.must(protocol.PullMessage, pullFields("%LMQ%idle", 0, "consumerGroup=%LMQ%G"), "").Body))
	})
}

// scarceInodes is a disk that reports a number of free inodes.
type scarceInodes struct {
	vfs.FS
	free atomic.Int64
}

func (f *scarceInodes) Usage(dir string) (vfs.Usage, error) {
	u, err := f.FS.Usage(dir)
	u.Inodes, u.FreeInodes = 1<<20, f.free.Load()
	return u, err
}

func TestALackOfInodesRejectsOnlyNewLiteTopics(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		disk, clock := &scarceInodes{FS: vfs.NewMem()}, newSteppedClock(time.Now())
		disk.free.Store(1024 + 3) // the reserve, and one light queue
		b := newBroker(t, disk, clock, withLightQueues)
		w := dial(t, b, "10911")
		sendNew := func() *protocol.Command {
			return w.call(protocol.SendMessage, sendFields("T", "properties="+props("__LITE_TOPIC=b")), "b0")
		}
		w.sendWithProps("__LITE_TOPIC=a", "a0")
		resp := sendNew()
		require.Equal(t, protocol.LMQQuotaExceeded, resp.Code)
		require.Contains(t, resp.Remark, "%LMQ%$T$b cannot be created: the partition of /store/consumequeue has too few free inodes")
		w.sendWithProps("__LITE_TOPIC=a", "a1")
		w.sendWithProps("", "ordinary")

		disk.free.Store(1 << 19)
		testkit.Eventually(t, func() bool {
			clock.Advance(time.Second)
			return sendNew().Code == protocol.Success
		}, "the Broker notices the free inodes")
		require.NoError(t, b.stop())
		b = newBroker(t, disk, clock, withLightQueues)
		require.Equal(t, "[a0 a1] [b0]", fmt.Sprint(b.lightBodies("%LMQ%$T$a"), b.lightBodies("%LMQ%$T$b")))
		require.Len(t, b.records("T"), 4, "a rejected message is not stored")
	})
}
