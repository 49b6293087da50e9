// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/rmqtest"
)

func TestLiteTopicsBehindAGroupsLag(t *testing.T) {
	t.Parallel()
	s := inProcess(t, rmqtest.LiteTopics())
	s.mustAdmin("updateTopic -t chats -a +message.type=LITE")
	s.mustAdmin("updateSubGroup -g agents --attributes +lite.bind.topic=chats")
	s.join("agents", "agent-1", "chats", "*")
	change := func(action, name string) {
		s.call(s.admin, protocol.LiteSubscriptionCtl, protocol.LiteSubscriptionBody{Subscriptions: []protocol.LiteSubscription{{
			Action: action, ClientID: "agent-1", Group: "agents", Topic: "chats", LiteTopics: []string{name},
			OffsetOption: &protocol.LiteOffsetOption{Type: protocol.LiteOffsetPolicy, Value: protocol.LitePolicyMin},
		}}})
	}
	for _, name := range []string{"nobody", "alice", "alice"} {
		s.send("chats", 0, "hello", "__LITE_TOPIC", name)
	}
	change(protocol.LitePartialAdd, "alice")
	page := s.await("group?name=agents", "Lite topics with the oldest messages", "alice")
	require.NotContains(t, page.text, "nobody")
	require.NotContains(t, page.text, "Next message")
	require.NotContains(t, s.get("").text, "without a subscriber")
	out, code := s.mqadmin(t.TempDir(), "getLiteGroupInfo -p chats -g agents")
	require.Zero(t, code, out)
	require.Regexp(t, `(?s)Total Lag Count: 2\n.*\n1 +alice +2 `, out)

	s.until(func() string { return "the stalled lite topic" }, func() bool {
		s.advance(time.Minute)
		return strings.Contains(s.get("").text, "In the lite topic alice on broker-a")
	})
	change(protocol.LitePartialRemove, "alice")
	s.until(func() string { return "the lite topic without a subscriber" }, func() bool {
		s.advance(time.Minute)
		text := s.get("").text
		return strings.Contains(text, "in a lite topic without a subscriber") && !strings.Contains(text, "stalled")
	})
}
