// SPDX-License-Identifier: Apache-2.0

// Follows one order in Chromium: its trace, its pending messages and their actions, and its export.

package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
	"rocketd/rmqtest"
)

// checkedTransaction returns the offset message ID of a half message that the Broker has checked.
func (s *site) checkedTransaction(properties ...string) string {
	id := s.sendWith(message.TranPrepared, "orders", 0, `{"refund":"19.90"}`, append(properties, "TRAN_MSG", "true", "PGROUP", "shop")...)
	s.until(func() string { return "a transaction check" }, func() bool {
		s.advance(10 * time.Second)
		return strings.Contains(s.get("message?id="+id).text, "Commit…")
	})
	return id
}

func TestAnOrderIsTracedAndItsPendingMessagesAreDecided(t *testing.T) {
	t.Parallel()
	s := inProcess(t, rmqtest.Config("recallMessageEnable", "true"))
	s.topic("orders", 1, "billing", "stock")
	for _, tag := range []string{"created", "paid", "shipped"} {
		s.send("orders", 0, `{"order":4711}`, "KEYS", "4711", "TAGS", tag)
	}
	s.send("orders", 0, `{"order":4711}`, "KEYS", "4711", "TAGS", "remind", "DELAY", "18")
	s.send("orders", 0, `{"order":4711}`, "KEYS", "4711", "TAGS", "close", "TIMER_DELAY_SEC", "7200")
	s.checkedTransaction("KEYS", "4711", "TAGS", "refund")
	s.await("search?q=4711", "created billing .* created stock .* paid .* shipped .* remind .* close .* Recall… .* refund .* Commit…")
	b := s.newTab()
	for _, language := range []string{"zh", "en"} {
		b.open("language?to=" + language)
		for name, path := range map[string]string{"order": "search?q=4711", "pending": "waiting", "topic-search": "messages?topic=orders"} {
			b.open(path)
			b.checkLayout(name + "-" + language)
		}
	}

	b.open("search?q=4711")
	b.checkControls("order")
	b.eval(`document.querySelector(".expand").click()`)
	b.sees("stored in orders.* billing Not consumed: next in the queue No consumer is connected")
	b.checkLayout("order-details")
	b.open("search?q=4711")
	b.choose("Commit…", "This is a preview.* Keys 4711 Tag refund")
	b.checkLayout("commit")
	b.choose("Commit 1 transaction", "The transaction is committed")
	s.await("search?q=4711", "refund billing Not consumed: 3 ahead")
	b.open("messages?topic=orders&tag=close")
	b.choose("Recall…", "This is a preview")
	b.choose("Recall 1 message", "will not be delivered")
	s.await("search?q=4711", "close – Recalled")

	b.open("messages?topic=orders")
	b.tabUntil("tag", `document.activeElement.name ?? ""`)
	b.keys("paid")
	export := b.eval(`document.querySelector('a[href*=".csv"]').search`)
	require.Equal(t, 2, strings.Count(s.get("messages.csv"+export).raw, "\n"), "the header, and the one message with the typed tag")
}
