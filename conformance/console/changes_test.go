// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/rmqtest/grpctest"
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

func TestACompressedBodyIsTruncatedOnThePageAndRedrivenUnchanged(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing")
	bomb := testkit.Bomb(500)
	id := s.sendWith(message.FlagCompressed, "orders", 0, string(bomb), "mine", "kept")
	s.deadLetter("billing", id)
	s.await("", "1 new dead letter")
	require.True(t, string(bomb) == s.await("message?id="+id, "Only the first 64.0 KiB").follow("Download").raw)
	s.post("plan", redriveAll).confirm()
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
	s.post("plan", redriveAll).says(200, "orders 1 %RETRY%billing_orders").confirm().says(200, "Redriven: 1 of 1")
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
