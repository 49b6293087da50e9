// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// pop receives messages with an invisible time of 10 s and does not acknowledge them.
func (s *site) pop(group, topic string) bool {
	_, err := s.admin.CallBroker(s.broker, adminclient.Request(protocol.PopMessage, protocol.PopHeader{
		ConsumerGroup: group, Topic: topic, QueueID: -1, MaxMsgNums: 32, InvisibleMs: 10_000, InitMode: protocol.PopInitMin,
	}))
	return err == nil
}

// awaitRetry advances the clock until a popped message reaches the retry topic.
func (s *site) awaitRetry(retryTopic string) {
	s.until(func() string { return "a message in " + retryTopic }, func() bool {
		s.advance(5 * time.Second)
		end, err := s.admin.QueryOffset(s.broker, adminclient.Request(protocol.GetMaxOffset, protocol.GetMaxOffsetHeader{Topic: retryTopic}))
		return err == nil && end > 0
	})
}

func (s *site) mustAdmin(line string) {
	s.t.Helper()
	out, code := s.mqadmin("", line+" -b "+s.broker)
	require.Zero(s.t, code, out)
}

func TestAFIFOTopicWithAnUnorderedGroup(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing", "pulling")
	s.mustAdmin("updateTopic -t orders -r 1 -w 1 -a +message.type=FIFO")
	s.order("orders", 0, 1)
	s.commit("pulling", "orders", 0, 0) // a commit beyond the message would be reported as a skip
	require.True(t, s.pop("billing", "orders"))
	page := s.await("", "billing.* consumes the FIFO topic orders out of order", "make the group ordered in its settings")
	require.Equal(t, 1, strings.Count(page.text, "consumeMessageOrderly=false"), "a group that pulls needs no setting")

	s.awaitRetry("%RETRY%billing_orders")
	s.advance(2 * time.Minute)
	require.NotContains(t, s.await("", "The oldest message has waited for [2-9] min").text, "not delivered", "an unordered group reads its retries")
	s.mustAdmin("updateSubGroup -g billing --keep -o true")
	require.NotContains(t, s.await("", "The oldest message has waited for [2-9] min").text, "not delivered", "so does an ordered one")
}

func TestTwoGroupsWithOneRetryTopic(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("pay_order", 1, "svc")
	s.topic("order", 1, "svc_pay")
	s.order("pay_order", 0, 1)
	require.True(t, s.pop("svc", "pay_order"))
	s.awaitRetry("%RETRY%svc_pay_order")
	require.NotContains(t, s.await("", "no consumer is connected").text, "shares a retry topic")
	require.False(t, s.pop("svc_pay", "order"), "the other group's retry")
	s.await("", "shares a retry topic with svc_pay,", "shares a retry topic with svc,", "enableRetryTopicV2=true")
	s.mustAdmin("updateBrokerConfig -k enableRetryTopicV2 -v true")
	s.until(func() string { return "the end of the finding" }, func() bool { return !strings.Contains(s.get("").text, "shares a retry topic") })
}
