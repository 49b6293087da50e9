// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/rmqtest/grpctest"
	"rocketd/tools/adminclient"
)

func TestAPlanIsExecutedAsPreviewedOrNotAtAll(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(50)
	old := s.post("plan", skipAll)
	s.advance(5 * time.Minute)
	old.confirm().says(410, "has expired")
	moved := s.post("plan", skipAll).says(200, "50 skipped", "more than 5 before")
	s.commit("billing", "orders", 0, 6)
	plan := moved.confirm().says(409, "nothing was changed", "44 skipped")
	require.EqualValues(t, 6, s.offset("billing", "orders", 0))
	s.commit("billing", "orders", 0, 7)
	s.order("orders", 0, 50)
	plan.confirm().says(200, "broker-a/0 7 50 reset")
	require.EqualValues(t, 50, s.offset("billing", "orders", 0), "what came after the preview is not skipped")
	plan.confirm().says(200, "broker-a/0 7 50 reset")
	require.Regexp(t, `"user":"\(this machine\)","from":"127.0.0.1:\d+","what":"Reset billing.*broker-a/0 from 7 to 50`, s.log.String())
	s.get("changes").follow("Reset billing").press("Undo").confirm()
	require.EqualValues(t, 7, s.offset("billing", "orders", 0))
	s.post("plan", "change=offsets&group=billing&topic=orders&to=first").says(200, "7 redelivered")
	byTime := s.post("plan", "change=offsets&group=billing&topic=orders&to=time&time="+s.clock.Now().Add(-2*time.Minute).Format("2006-01-02T15:04")).says(200, "43 skipped")
	s.mqadmin("", strings.TrimPrefix(textOf(byTime.element("pre", "")), "mqadmin"))
	require.EqualValues(t, 50, s.offset("billing", "orders", 0), "the command does the same")
}

// Such a Broker would treat a reset of one queue as a reset of all queues to timestamp 0.
func TestResetIsRejectedWithRunningConsumersAndNoServerSideReset(t *testing.T) {
	t.Parallel()
	s := inProcess(t, rmqtest.Config("useServerSideResetOffset", "false"))
	s.backlog(5)
	plan := s.post("plan", skipAll).says(200)
	s.join("billing", "one", "orders", "*")
	plan.confirm().says(409, "Stop them first")
	require.Zero(t, s.offset("billing", "orders", 0))
}

func TestDeadLetters(t *testing.T) {
	t.Parallel()
	const resend = "change=resend&group=billing&"
	s := inProcess(t)
	ids := s.backlog(6)
	for _, id := range ids {
		s.deadLetter("billing", id)
	}
	adminclient.Each(slices.Repeat(ids[5:], 999), func(_ int, id string) { s.deadLetter("billing", id) })
	s.await("dead", "billing 1,005 1,005").follow("billing").follow("Continue").says(200, `State (\S+ \S+ \S+ \S+ broker-a orders 1 order-5 new ){100}Scanned 101`, "101 to 200 of 1,005")
	require.Equal(t, 1006, strings.Count(s.get("dead.csv?group=billing").raw, "\n"))
	s.post("plan", resend+"which=new").says(200, "Resend 1,000 dead letters", "Repeat the action")

	three := resend + "pick=0/0/broker-a&pick=1/0/broker-a&pick=2/0/broker-a"
	s.servers.Inject(rmqtest.Fault{On: rmqtest.Sends, Times: 1, Refuse: 14})
	s.post("plan", three).confirm().says(200, "Sent: 2 of 3", "2 of them still count as new")
	s.get("dead?group=billing").says(200, "order-0 new .* order-1 resent .* order-2 resent .* order-3 new")
	mine, theirs := s.post("plan", resend+"pick=0/0/broker-a"), s.post("plan", resend+"pick=0/0/broker-a")
	mine.confirm().says(200, "Sent: 1 of 1")
	theirs.confirm().says(409, "may have been resent before")
	require.Len(t, s.stored("%RETRY%billing"), 3)
	s.get("dead?group=billing").says(200, "1,002 new of 1,005")

	s.post("plan", resend+"to=topic&pick=3/0/broker-a").says(200, "a second time").confirm()
	require.Equal(t, "order-3", s.stored("orders")[6].Keys())
	s.call(s.admin, protocol.LockBatchMQ, protocol.LockBatch{ConsumerGroup: "billing", ClientID: "one", MQSet: []protocol.MessageQueue{{Topic: "orders", BrokerName: "broker-a"}}})
	s.post("plan", resend+"pick=4/0/broker-a&pick=5/0/broker-a").confirm().says(200, "Sent: 0 of 2", "the group consumes in order")
	s.post("plan", "change=seen&group=billing&which=new").says(200, "Mark 1,002 dead letters").confirm()
	require.NotContains(t, s.newBrowser().serve().await("", "Highest lag").text, "new dead letter", "another console knows it, too")
	s.mqadmin("", "updateTopicPerm -t %DLQ%billing -p 2 -b "+s.broker)
	s.await("dead?group=billing&all=1", "mqadmin updateTopicPerm -b .* -t %DLQ%billing -p 6")
	s.get("dead.csv?group=billing&all=1").says(409)
}

func TestACompressedBodyIsTruncatedOnThePageAndResentUnchanged(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing")
	bomb := testkit.Bomb(500)
	id := s.sendWith(message.FlagCompressed, "orders", 0, string(bomb), "mine", "kept")
	s.deadLetter("billing", id)
	s.await("", "1 new dead letter")
	require.True(t, string(bomb) == s.await("message?id="+id, "Only the first 64.0 KiB").follow("Download").raw)
	s.post("plan", "change=resend&group=billing&which=new").confirm()
	again := s.stored("%RETRY%billing")[0]
	require.True(t, bytes.Equal(bomb, again.Body))
	require.Equal(t, []any{message.FlagCompressed, int32(0), s.stored("orders")[0].ID(), "kept"}, []any{again.SysFlag, again.ReconsumeTimes, again.ID(), message.ParseProperties(again.Properties)["mine"]})
}

func TestAConsumerWithGRPCShowsAndGetsItsDeadLetter(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing")
	s.mqadmin("", "updateSubGroup -g billing -r 1 -b "+s.broker)
	c, err := mq.NewSimpleConsumer(&mq.Config{Endpoint: grpctest.Serve(t, s.servers), ConsumerGroup: "billing", Credentials: &credentials.SessionCredentials{}},
		mq.WithSimpleAwaitDuration(5*time.Second), mq.WithSimpleSubscriptionExpressions(map[string]*mq.FilterExpression{"orders": mq.SUB_ALL}))
	require.NoError(t, err)
	require.NoError(t, c.Start())
	defer c.GracefulStop()
	s.order("orders", 0, 7)
	var got []*mq.MessageView
	receive := func() bool { got, _ = c.Receive(t.Context(), 1, 20*time.Second); return len(got) > 0 }
	s.until(func() string { return "a dead letter" }, func() bool {
		if receive() {
			s.advance(time.Minute)
		}
		return strings.Contains(s.get("").text, "1 new dead letter")
	})
	s.await("group?name=billing", `GO.* orders \(\*\)`)
	s.post("plan", "change=resend&group=billing&which=new").says(200, "orders 1 billing only").confirm().says(200, "Sent: 1 of 1")
	s.until(func() string { return "the message" }, receive)
	require.Equal(t, []any{"orders", []string{"order-7"}, int32(1)}, []any{got[0].GetTopic(), got[0].GetKeys(), got[0].GetDeliveryAttempt()})
	require.Len(t, s.stored("orders"), 1)
	s.await("", "Nothing is wrong Checked 1 Broker and 1 group")
}

func TestSendConsumeDirectlyAndRecall(t *testing.T) {
	t.Parallel()
	s := inProcess(t, rmqtest.Config("recallMessageEnable", "true"), rmqtest.Config("timerPrecisionMs", "1000"))
	s.topic("orders", 1, "billing")
	s.join("billing", "one", "orders", "the database is away")
	s.await("groups", "1 push")
	plan := s.post("plan", "change=send&topic=orders&body=hello&keys=k1").says(200, "billing")
	require.Empty(t, s.stored("orders"))
	shown := plan.confirm().says(200, "SEND_OK").follow("Show the message").says(200, "Message k1", "hello")
	_, fields := shown.form("Consumer")
	s.post("plan", fields+"&change=hand&consumer="+attribute(shown.element("option", "one"), "value")).confirm().says(200, "CR_LATER", "the database is away")

	s.send("orders", 0, "unwanted", "TIMER_DELAY_SEC", "280")
	s.send("orders", 0, "wanted", "TIMER_DELAY_SEC", "1000")
	s.await("waiting", "scheduled 0 1 1 0 0").press("Recall").confirm().says(200, "will not be delivered")
	s.await("waiting", "scheduled 0 0 1 0 0")
	s.advance(time.Hour)
	s.until(func() string { return "a delivery" }, func() bool { return len(s.stored("orders")) > 1 })
	require.Equal(t, "wanted", string(s.stored("orders")[1].Body))
}
