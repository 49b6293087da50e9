// SPDX-License-Identifier: Apache-2.0

package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/tools/adminclient"
)

func (s *shop) begin(properties string) *adminclient.Message {
	return s.send(message.TranPrepared, "half", properties+"TRAN_MSG=true;PGROUP=shop;")
}

// awaitChecks lets the Broker check the open transactions.
func (s *shop) awaitChecks() {
	for range 2 {
		s.advance(31 * time.Second)
	}
}

func TestPendingMessagesAppearUnderTheirOwnTopicAndKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, rmqtest.Config("recallMessageEnable", "true"))
		s.CreateTopic("others", 1)
		for range nextOfLevel {
			s.send(0, "x", "DELAY=18;")
		}
		all := []*adminclient.Message{
			s.send(0, "remind me", "KEYS=delayed;TAGS=a;DELAY=18;"), s.send(0, "close it", "KEYS=timed;TAGS=a;TIMER_DELAY_SEC=3600;"), s.begin("KEYS=open;TAGS=a;"),
		}
		s.awaitChecks()
		for _, path := range []string{"messages?topic=orders&tag=a", "waiting?topic=orders&tag=a", "waiting?tag=a"} {
			page := plainText(s.page(path))
			for _, want := range []string{
				"remind me .* orders a delayed a due", "close it .* orders a timed a due .* Recall…", "open a not committed .* Commit… Roll back…",
			} {
				require.Regexp(t, want, page, path)
			}
			require.NotContains(t, page, "No message was found", path)
		}
		require.Contains(t, plainText(s.page("waiting?text=close")), "delayed or retry 0 0 0 0 0 scheduled 0 0 1 0 0 Unresolved transactions Nothing")
		require.NotContains(t, s.page("waiting?topic=others")+s.page("messages?topic=others"), `href="message?`)
		for _, m := range all {
			pages := plainText(s.page("messages?key=" + m.Keys()))
			require.Contains(t, pages, " orders a "+m.Keys()+" a Not delivered yet")
			require.NotContains(t, pages, m.Topic)
			require.Contains(t, plainText(s.page("message?id="+m.MsgID)), "Topic orders Keys")
			require.Contains(t, s.page("messages.csv?key="+m.Keys()), m.ID()+",orders,")
		}
	})
}

func TestAScheduledMessageIsDueAtTheTimeThatItsProducerHasSet(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, rmqtest.Config("recallMessageEnable", "true"))
		due := time.Now().Add(time.Hour).Truncate(time.Second)
		m := s.send(0, "x", "TIMER_DELIVER_MS="+decimal(due.UnixMilli())+";")
		require.Contains(t, plainText(s.page("waiting")), due.Format(time.TimeOnly))
		require.Contains(t, s.post("plan", "change=recall&broker=a&id="+m.MsgID).Body.String(), due.Format(time.TimeOnly))
	})
}

func TestPendingMessagesAreDecidedFromTheSearch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t, rmqtest.Config("recallMessageEnable", "true"))
		kept, dropped, timed := s.begin("KEYS=kept;"), s.begin("KEYS=dropped;"), s.send(0, "x", "KEYS=timed;TIMER_DELAY_SEC=3600;")
		require.NotContains(t, s.page("messages?key=kept"), "Commit…")
		require.Contains(t, s.post("plan", "change=commit&broker=a&id="+kept.MsgID).Body.String(), "has had no check yet")
		s.awaitChecks()
		for _, c := range []struct {
			m                            *adminclient.Message
			button, change, state, again string
		}{
			{kept, "Commit…", "rollback", "orders a/0 at 0 kept", "already in its topic"},
			{dropped, "Roll back…", "commit", "Rolled back", "no open transaction"},
			{timed, "Recall…", "recall", "Recalled", "already been recalled"},
		} {
			preview := s.submit(s.page("messages?key="+c.m.Keys()), c.button, "")
			s.advance(31 * time.Second) // a further check does not outdate the preview
			require.Contains(t, s.submit(preview, `name="plan"`, ""), `class="notice fine"`)
			s.advance(time.Second / 2)
			found := s.page("messages?key=" + c.m.Keys())
			require.Contains(t, plainText(found), c.state)
			require.NotContains(t, found, `action="plan"`)
			require.NotContains(t, s.page("waiting"), c.m.ID())
			again := s.post("plan", "change="+c.change+"&broker=a&id="+c.m.MsgID)
			require.Equal(t, http.StatusConflict, again.Code)
			require.Contains(t, again.Body.String(), c.again)
		}
		require.NotContains(t, s.page("waiting"), "no producer to check")
		s.advance(2 * time.Hour)
		require.Len(t, s.Messages("orders"), 1)
	})
}

func TestPendingMessagesNeedThePermissionsOfTheirOwnTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		half := s.begin("KEYS=secret;")
		s.send(0, "secret", "TIMER_DELAY_SEC=3600;")
		s.awaitChecks()
		grant := s.logIn()
		grant("Group:*", "List", "Sub")
		for _, topic := range []string{message.HalfTopic, message.OpHalfTopic, message.TimerTopic, message.ScheduleTopic} {
			grant("Topic:"+topic, "Get", "Sub")
		}
		require.NotContains(t, s.page("waiting"), "secret")
		require.Contains(t, plainText(s.page("waiting?text=secret")), "scheduled 0 0 0 0 0")
		grant("Topic:orders", "Get")
		require.Equal(t, 2, strings.Count(plainText(s.page("waiting")), "secret"))
		require.Equal(t, http.StatusForbidden, s.post("plan", "change=commit&broker=a&id="+half.MsgID).Code)
		grant("Topic:orders", "Get", "Pub")
		require.Contains(t, s.submit(s.submit(s.page("waiting"), "Commit…", ""), `name="plan"`, ""), "The transaction is committed")
	})
}
