// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

const groupLagMetric = "rocketd_group_lag_messages"

func (w *testConn) sendTagged(topic string, tags ...string) {
	w.t.Helper()
	for _, tag := range tags {
		require.Zero(w.t, w.call(protocol.SendMessage, sendFields(topic, "queueId=0 properties="+props("TAGS="+tag)), "m").Code)
	}
}

// runConsumer lets a consumer of G subscribe to T with an expression, calls meanwhile, and disconnects it.
func runConsumer(t *testing.T, b *liveBroker, expression string, meanwhile func()) {
	t.Helper()
	w := dial(t, b, "10911")
	body := strings.Replace(heartbeatBody("c", "G", 0, false, "T", "%RETRY%G"), `"subString":"*"`, `"subString":"`+expression+`"`, 1)
	require.Zero(t, w.call(protocol.HeartBeat, "", body).Code)
	meanwhile()
	w.Close()
	testkit.Eventually(t, func() bool { _, ok := b.clients.Consumers.Group("G"); return !ok }, "the consumer is gone")
}

func TestGroupLagOfADeclaredGroupScalesFromZero(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		b, registry := measuredBroker(t, withAsyncFlush)
		w, lag := dial(t, b, "10911"), func() string { return valueOf(t, registry, groupLagMetric, "consumer_group=G") }
		w.makeTopic(1)
		declare := func(tags string) *protocol.Command {
			return w.call(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","attributes":{"+consume.topics":"T","+consume.tags":"`+tags+`"}}`)
		}
		for _, bad := range []string{"a;b", "a|b", "a||"} {
			require.Contains(t, declare(bad).Remark, "separated by ||")
		}
		require.Zero(t, declare("paid||refund").Code)
		w.sendTagged("T", "viewed", "viewed", "shipped")
		require.Equal(t, "0", lag())
		w.sendTagged("T", "refund")
		require.Equal(t, "1", lag())
		runConsumer(t, b, "viewed", func() { require.Equal(t, "2", lag(), "only the consumers' filter counts") })
		require.Equal(t, "3", lag(), "the next consumer may have either filter")
		runConsumer(t, b, "*", func() {})
		require.Equal(t, "4", lag())
	})
}

func TestGroupLagHasWhatAConsumerCanReduce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		b, registry := measuredBroker(t, withAsyncFlush)
		w, lag := dial(t, b, "10911"), func() string { return valueOf(t, registry, groupLagMetric, "consumer_group=G") }
		w.makeTopic(1)
		w.sendTagged("Old", "a")
		b.offsets.Commit("G", "Old", 0, 0)
		runConsumer(t, b, "a", func() { require.Equal(t, "0", lag()) })
		require.Equal(t, "0", lag(), "the group has left the topic Old")

		w.sendTagged("T", "a", "b")
		require.Equal(t, "1", lag())
		_, err := b.store.Put(&message.Message{Topic: message.RetryTopic("G"), Body: []byte("x")})
		require.NoError(t, err)
		require.Equal(t, "2", lag(), "with a due retry")
		_, err = b.store.Put(&message.Message{Topic: "T", QueueID: 1, Body: []byte("x")})
		require.NoError(t, err)
		require.Equal(t, "2", lag(), "without an unreadable queue")

		require.Zero(t, w.call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
		w.makeTopic(1)
		runConsumer(t, b, "a", func() {})
		w.sendTagged("T", "a", "a", "a")
		require.Equal(t, "4", lag(), "the counts of the deleted topic are gone")
	})
}

func TestGroupLagKeepsPoppedMessagesUntilTheyAreAcknowledged(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		_, w, clock, registry := popMetricsBroker(t)
		_, receipts := popped(t, w.call(protocol.PopMessage, popFields("T", "maxMsgNums=10"), ""))
		require.Equal(t, "10", valueOf(t, registry, groupLagMetric, ""))
		require.Zero(t, w.ack(protocol.AckMessage, ackFields("T", receipts[0]), receipts[0]).Code)
		testkit.Eventually(t, func() bool {
			require.Equal(t, "9", valueOf(t, registry, groupLagMetric, ""))
			clock.Advance(10 * time.Minute)
			return strings.Contains(fmt.Sprint(scrapeOf(t, registry)["rocketmq_consumer_ready_messages"]), "value:9")
		}, "the others are in the retry topic")
		require.Equal(t, "9", valueOf(t, registry, groupLagMetric, ""))
	})
}

// The consumer leaves before the first scrape, and never connects to the slave.
func TestGroupLagMovesToThePromotedSlaveWithItsFilter(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t, masterDisk: vfs.NewMem(), slaveDisk: vfs.NewMem()}}
		start := func(disk *vfs.Mem, change func(*Config)) (*liveBroker, *prometheus.Registry) {
			registry := prometheus.NewRegistry()
			deps := Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.dial, Metrics: registry}
			return startBroker(t, &p.network, deps, change), registry
		}
		master, ofMaster := start(p.masterDisk, nil)
		slave, ofSlave := start(p.slaveDisk, func(c *Config) { c.BrokerID, c.BrokerRole, c.BindAddress = 1, store.Slave, "slave" })
		slave.setMaster("0.0.0.0:10911", "0.0.0.0:10912")
		w := dial(t, master, "10911")
		w.makeTopic(1)
		runConsumer(t, master, "a", func() {})
		w.sendTagged("T", "b", "a", "b")
		time.Sleep(time.Minute) // virtual time
		require.Equal(t, "1", valueOf(t, ofMaster, groupLagMetric, "consumer_group=G"))
		require.Equal(t, "1", valueOf(t, ofSlave, "rocketmq_consumer_lag_messages", "consumer_group=G"))
		require.Empty(t, scrapeOf(t, ofSlave)[groupLagMetric])

		require.NoError(t, master.stop())
		require.NoError(t, slave.stop())
		for _, disk := range []*vfs.Mem{p.slaveDisk, p.masterDisk} {
			next, registry := start(disk, nil)
			require.Equal(t, "1", valueOf(t, registry, groupLagMetric, "consumer_group=G"))
			require.NoError(t, next.stop())
		}
	})
}
