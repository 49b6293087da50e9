// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

func withLightQueues(c *Config) {
	c.EnableLmq, c.EnableMultiDispatch, c.StoreType = true, true, "defaultRocksDB"
}

// mustServe is call for a request that must succeed.
func (w *testConn) mustServe(code int32, fields, body string) *protocol.Command {
	w.t.Helper()
	resp := w.call(code, fields, body)
	require.Equal(w.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

func (w *testConn) sendWithProps(pairs, body string) {
	w.t.Helper()
	w.mustServe(protocol.SendMessage, sendFields("T", "properties="+props(pairs)), body)
}

func (l *liveBroker) lightBodies(name string) (bodies []string) {
	for _, m := range l.records(name) {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func TestTheFieldLiteTopicSelectsALightQueue(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		b := newBareBroker(t, withLightQueues)
		runStore(t, b.Broker)
		b.runParked()
		b.mustSend("T", "properties="+props("__LITE_TOPIC=bob"), "for bob")
		waiting := b.poll(pullFields("T", 0, "liteTopic=alice sysFlag=6"))
		b.mustSend("T", "properties="+props("__LITE_TOPIC=bob"), "for bob again")
		require.Empty(t, waiting)
		b.advance(time.Second)
		b.mustSend("T", "queueId=2 properties="+props("__LITE_TOPIC=alice"), "for alice")
		require.Equal(t, []string{"for alice"}, bodiesOf(t, (<-waiting).Body))

		batch := message.AppendBatchItem(message.AppendBatchItem(nil, 0, []byte("batched"), props("__LITE_TOPIC=bob")), 0, []byte("plain"), "")
		b.mustSend("T", "batch=true", string(batch))
		resp := b.mustCall(protocol.PullMessage, pullFields("T", 1, "liteTopic=bob sysFlag=5 commitOffset=1"), "")
		require.Equal(t, []string{"for bob again", "batched"}, bodiesOf(t, resp.Body))
		require.Equal(t, map[int32]int64{0: 1}, b.offsets.QueryAll("G", "%LMQ%$T$bob"))
		require.Empty(t, b.offsets.QueryAll("G", "T"))
		require.Equal(t, protocol.PullNotFound, b.call(protocol.PullMessage, pullFields("T", 0, "liteTopic=bob queueId=1"), "").Code)
		resp = b.mustCall(protocol.SearchOffsetByTimestamp, fmt.Sprint("topic=T queueId=0 liteTopic=bob timestamp=", b.nowMs()), "")
		require.EqualValues(t, 2, number(t, resp, "offset"))

		b.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
		require.Zero(t, b.store.LightQueueCount())
		require.Empty(t, b.offsets.TopicsOf("G"))
	})
}

func TestLightQueuesAndGroupsExistWithoutBeingCreated(t *testing.T) {
	b := newBareBroker(t, func(c *Config) { withLightQueues(c); c.AutoCreateSubscriptionGroup = false })
	runStore(t, b.Broker)
	const name, as = "%LMQ%home%+%#", "consumerGroup=%LMQ%device"
	require.Equal(t, protocol.PullNotFound, b.call(protocol.PullMessage, pullFields(name, 0, as), "").Code)
	require.Zero(t, number(t, b.mustCall(protocol.GetMaxOffset, "queueId=0 topic="+name, ""), "offset"))
	require.Zero(t, b.store.LightQueueCount())

	b.mustSend("T", "", "only in the topic")
	b.mustSend("T", "properties="+props("INNER_MULTI_DISPATCH=%LMQ%other,"+name), "one")
	b.mustSend("%LMQ%other", "", "direct")
	require.Equal(t, []string{"one"}, bodiesOf(t, b.mustCall(protocol.PullMessage, pullFields(name, 0, as), "").Body))
	require.Equal(t, []string{"one", "direct"}, bodiesOf(t, b.mustCall(protocol.PullMessage, pullFields("%LMQ%other", 0, as), "").Body))
	queue := as + " queueId=0 topic=" + name
	b.mustCall(protocol.UpdateConsumerOffset, queue+" commitOffset=1", "")
	require.EqualValues(t, 1, number(t, b.mustCall(protocol.QueryConsumerOffset, queue, ""), "offset"))
	require.Contains(t, string(b.mustCall(protocol.GetAllConsumerOffset, "", "").Body), `{"`+name+`@%LMQ%device":1}`)
	require.Empty(t, b.offsets.Progress(), "metrics have no series for each light queue")
	for _, code := range []int32{protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig} {
		require.NotContains(t, string(b.mustCall(code, "", "").Body), message.LMQPrefix)
	}

	// A commit that arrives after the deletion does not skip the messages of the next queue with that name.
	b.mustCall(protocol.DeleteTopicInBroker, "topic="+name, "")
	b.mustCall(protocol.UpdateConsumerOffset, queue+" commitOffset=1", "")
	b.mustSend("T", "properties="+props("INNER_MULTI_DISPATCH="+name), "two")
	require.Zero(t, number(t, b.mustCall(protocol.QueryConsumerOffset, queue, ""), "offset"))
}

func TestInvalidLightQueueRequests(t *testing.T) {
	b := newBareBroker(t, func(c *Config) { withLightQueues(c); c.EnableLmqQuota, c.MaxLmqConsumeQueueNum = true, 1 })
	b.mustSend("T", "properties="+props("INNER_MULTI_DISPATCH=%LMQ%#"), "m")
	var many []string
	for i := range 3000 {
		many = append(many, fmt.Sprint("%LMQ%", i))
	}
	long, end := strings.Repeat("n", 10_000), b.store.Marks().Appended
	send := func(pairs string) string { return sendFields("T", "properties="+props(pairs)) }
	for _, c := range []struct {
		code   int32
		fields string
		want   int32
		remark string
	}{
		{protocol.SendMessage, send("__LITE_TOPIC=a/b"), protocol.MessageIllegal, "contains '/'"},
		{protocol.SendMessage, send("__LITE_TOPIC=a\x00"), protocol.MessageIllegal, `contains '\x00'`},
		{protocol.SendMessage, send("__LITE_TOPIC=a,%LMQ%#"), protocol.MessageIllegal, "contains ','"},
		{protocol.SendMessage, send("__LITE_TOPIC=" + long), protocol.MessageIllegal, "the limit is 255"},
		{protocol.SendMessage, send("DELAY=1 INNER_MULTI_DISPATCH=" + strings.Join(many, ",")), protocol.MessageIllegal, "fit into the properties"},
		{protocol.SendMessage, send("__LITE_TOPIC=second"), protocol.LMQQuotaExceeded, "maxLmqConsumeQueueNum=1"},
		{protocol.SendMessage, send("__LITE_TOPIC=second DELAY=1"), protocol.LMQQuotaExceeded, "maxLmqConsumeQueueNum=1"},
		{protocol.PullMessage, pullFields("T", 0, "liteTopic="+long), protocol.InvalidParameter, "the limit is 255"},
		{protocol.PullMessage, pullFields("%LMQ%../x", 0, ""), protocol.TopicNotExist, "not exist"},
		{protocol.SearchOffsetByTimestamp, "topic=T queueId=0 timestamp=0 liteTopic=a/b", protocol.InvalidParameter, "contains '/'"},
		{protocol.PopMessage, popFields("%LMQ%#", fmt.Sprint("bornTime=", b.nowMs())), protocol.InvalidParameter, "can only be popped in order"},
	} {
		resp := b.call(c.code, c.fields, "m")
		require.Equal(t, c.want, resp.Code, resp.Remark)
		require.Contains(t, resp.Remark, c.remark)
	}
	require.Equal(t, end, b.store.Marks().Appended)
}

func TestASendNeedsThePermissionForItsLightQueues(t *testing.T) {
	var needs []protocol.Need
	b := newBareBrokerWith(t, time.Now(), Deps{Intercept: func(_ context.Context, c *remoting.Call) error {
		found, err := c.Needs()
		needs = slices.Clone(found)
		return err
	}}, withLightQueues)
	batch := message.AppendBatchItem(nil, 0, []byte("m"), props("INNER_MULTI_DISPATCH=%LMQ%$U$b"))
	b.mustSend("T", "batch=true properties="+props("INNER_MULTI_DISPATCH=%LMQ%a,%LMQ%$T$own"), string(batch))
	require.ElementsMatch(t, []protocol.Need{remoting.OnTopic("T", protocol.Pub), remoting.OnTopic("%LMQ%a", protocol.Pub), remoting.OnTopic("%LMQ%$U$b", protocol.Pub)}, needs)
}

// Messages that wait enter their light queues once, when they are delivered. Offsets and deletions reach the slave.
func TestLightQueuesOutliveTheirMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, withLightQueues)
		w := dial(t, p.master, "10911")
		const name = "%LMQ%$T$a"
		half := w.mustServe(protocol.SendMessage, sendFields("T", fmt.Sprintf("sysFlag=4 bornTimestamp=%d properties=%s", p.clock.Now().UnixMilli(),
			props("TRAN_MSG=true PGROUP=P UNIQ_KEY=id-committed __LITE_TOPIC=a"))), "committed")
		w.sendWithProps("__LITE_TOPIC=a DELAY=1", "delayed")
		w.sendWithProps("__LITE_TOPIC=a TIMER_DELAY_SEC=5", "scheduled")
		w.sendWithProps("INNER_MULTI_DISPATCH=%LMQ%gone,"+name, "now")
		require.Equal(t, []string{"now"}, p.master.lightBodies(name))
		id, _ := half.Field("msgId")
		_, phyOffset, err := message.ParseOffsetMsgID(id)
		require.NoError(t, err)
		w.mustServe(protocol.EndTransaction, fmt.Sprintf("producerGroup=P tranStateTableOffset=0 commitLogOffset=%d commitOrRollback=8 msgId=id-committed", phyOffset), "")
		for _, topic := range []string{name, "%LMQ%gone"} {
			w.mustServe(protocol.UpdateConsumerOffset, "consumerGroup=%LMQ%G queueId=0 commitOffset=1 topic="+topic, "")
		}
		want := []string{"now", "committed", "delayed", "scheduled"}
		p.until("the slave has the messages and offsets", func() bool {
			return slices.Equal(p.slave.lightBodies(name), want) && len(p.slave.offsets.TopicsOf("%LMQ%G")) == 2
		})
		w.mustServe(protocol.DeleteTopicInBroker, "topic=%LMQ%gone", "")
		p.until("the slave deletes the queue", func() bool { return p.slave.store.LightQueueCount() == 1 })

		p.promote()
		require.Equal(t, []string{name}, p.master.offsets.TopicsOf("%LMQ%G"))
		w = dial(t, p.master, "10911")
		w.sendWithProps("INNER_MULTI_DISPATCH=%LMQ%gone,"+name, "later")
		require.Equal(t, []string{"later"}, p.master.lightBodies("%LMQ%gone"))
		require.Equal(t, append(want, "later"), p.master.lightBodies(name))
	})
}

func TestALightQueueIsPoppedByItsOwnOffsets(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, withLightQueues)
		w := dial(t, p.master, "10911")
		w.sendWithProps("", "shifts the topic's offsets")
		w.sendWithProps("INNER_MULTI_DISPATCH=%LMQ%a", "acknowledged")
		w.sendWithProps("INNER_MULTI_DISPATCH=%LMQ%a", "retried")
		pop := func() *protocol.Command {
			return p.call(p.master, protocol.PopMessage, popFields("%LMQ%a", ""), "")
		}
		resp := pop()
		offsets, _ := resp.Field("msgOffsetInfo")
		require.Equal(t, "0 0 0,1", offsets)
		_, receipts := popped(t, resp)
		receipts[0].Offset = 0 // clients take it from msgOffsetInfo
		require.Equal(t, protocol.Success, w.ack(protocol.AckMessage, ackFields("%LMQ%a", receipts[0]), receipts[0]).Code)
		p.until("the retry is stored", func() bool { return len(p.master.records("%RETRY%G_%LMQ%a")) > 0 })
		require.Equal(t, []string{"retried"}, bodiesOf(t, pop().Body))
		require.Equal(t, []string{"acknowledged", "retried"}, p.master.lightBodies("%LMQ%a"))
	})
}

// The process is killed after a deletion and before the next save of the offsets.
func TestOffsetsOfADeletedLightQueueDoNotComeBack(t *testing.T) {
	disk, clock := vfs.NewMem(), clockwork.NewFakeClock()
	b := newBroker(t, disk, clock, withLightQueues)
	w := dial(t, b, "10911")
	w.sendWithProps("INNER_MULTI_DISPATCH=%LMQ%a,%LMQ%b", "consumed")
	b.offsets.Commit("G", "%LMQ%a", 0, 1)
	b.offsets.Commit("G", "%LMQ%b", 0, 1)
	require.NoError(t, b.offsets.Save())
	require.NoError(t, b.store.DeleteTopic("%LMQ%a"))
	w.sendWithProps("INNER_MULTI_DISPATCH=%LMQ%a", "not consumed")
	b = newBroker(t, disk.Clone(), clock, withLightQueues)
	require.Equal(t, []string{"not consumed"}, b.lightBodies("%LMQ%a"))
	require.Equal(t, []string{"%LMQ%b"}, b.offsets.TopicsOf("G"))
}

func TestOffsetsSurviveAChangeOfEnableLmq(t *testing.T) {
	disk, clock := vfs.NewMem(), clockwork.NewFakeClock()
	const mqtt = "%LMQ%%p2p%GID@@@device"
	for run, file := range []string{"consumerOffset.json", "lmqConsumerOffset.json", "lmqConsumerOffset.json", "consumerOffset.json"} {
		b := newBroker(t, disk, clock, func(c *Config) {
			if file != "consumerOffset.json" {
				withLightQueues(c)
			}
		})
		offset, _ := b.offsets.Query("G", "T", 0)
		require.EqualValues(t, run, offset)
		require.Empty(t, b.replication.Manifest.Lost())
		dial(t, b, "10911").sendWithProps("INNER_MULTI_DISPATCH="+mqtt, "m")
		b.offsets.Commit("G", "T", 0, offset+1)
		for _, group := range []string{"G", "%LMQ%GID@@@device"} {
			switch run {
			case 1:
				b.offsets.Commit(group, mqtt, 0, 1)
			case 2:
				require.Equal(t, map[int32]int64{0: 1}, b.offsets.QueryAll(group, mqtt))
			}
		}
		require.NoError(t, b.stop())
		text, err := vfs.ReadFile(disk, "/store/config/"+file)
		require.NoError(t, err)
		require.Contains(t, string(text), `"T@G"`)
	}
}
