// SPDX-License-Identifier: Apache-2.0

package console

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func TestASearchAcceptsPastedInputAndRejectsWhatCannotMatch(t *testing.T) {
	s := newShop(t)
	_, err := s.tool.Store(s.BrokerAddr(), protocol.SendHeader{
		ProducerGroup: "shop", Topic: "orders", DefaultTopic: message.DefaultTopic, Properties: "TAGS\x01paid\x02UNIQ_KEY\x017F000001ABCD18B4AAC2000000000001\x02",
	}, []byte("x"))
	require.NoError(t, err)
	m, err := s.tool.FindByID("", "orders", "7F000001ABCD18B4AAC2000000000001")
	require.NoError(t, err)
	for _, query := range []string{"topic=orders&tag=paid+", "key=" + strings.ToLower(m.ID()), "topic=orders&key=" + strings.ToLower(m.MsgID)} {
		s.finds(query, m)
	}
	for path, want := range map[string]string{
		"messages?topic=orders&from=2026-02-01T00:00&to=2026-01-01T00:00":     "before its start",
		"messages.csv?topic=orders&from=2026-02-01T00:00&to=2026-01-01T00:00": "before its start",
		"messages?tag=paid": "also needs a topic or a key",
	} {
		w := s.request(http.MethodGet, path, "")
		require.Equal(t, http.StatusBadRequest, w.Code, path)
		require.Contains(t, w.Body.String(), want, path)
	}
}

func TestAKeyIsFoundBeyondTheLimitOfOneQuery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		var last time.Time
		for range 130 {
			last = time.UnixMilli(s.send(0, "x", "KEYS=slow;").StoreTimestampMs)
			s.advance(300 * time.Millisecond)
		}
		for range 70 {
			s.send(0, "x", "KEYS=burst;")
		}
		s.advance(time.Second)
		require.Equal(t, 131, strings.Count(s.page("messages.csv?key=slow"), "\n"))
		require.Contains(t, s.page("messages?key=slow"), "The key has more messages")
		require.Contains(t, s.page("messages.csv?key=burst"), "at most 64 messages per key and second")
		from := "&from=" + last.Add(-time.Second).Format("2006-01-02T15:04:05")
		require.Equal(t, strings.Count(s.page("messages.csv?topic=orders"+from), ",slow,"), strings.Count(s.page("messages.csv?key=slow"+from), ",slow,"))
	})
}

func TestTheSearchBoxShowsOneRowForEachMessageAndGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.commit("orders", 0)
		s.call(adminclient.Request(protocol.UpdateAndCreateSubscriptionGroup, protocol.Empty{}), `{"groupName":"stock","consumeEnable":true}`)
		require.NoError(t, s.tool.Commit(s.BrokerAddr(), "stock", "orders", 0, 0))
		for _, properties := range []string{"TAGS=remind;DELAY=2;", "TAGS=paid;", "TAGS=close;DELAY=18;"} {
			s.send(0, "x", "KEYS=4711;"+properties)
			s.advance(time.Second)
		}
		s.advance(10 * time.Second)
		for _, path := range []string{"search?q=4711", "trace?key=4711"} {
			page := s.page(path)
			require.Regexp(t, "remind billing Not consumed: 1 ahead.* remind stock .* paid billing .* paid stock .* close – Not delivered yet", plainText(page))
			require.NotContains(t, page, "No consumer is connected")
			details := regexp.MustCompile(`data-expand="(trace[^"]+)"`).FindAllStringSubmatch(page, -1)
			require.Len(t, details, 5)
			expanded := plainText(s.page(html.UnescapeString(details[1][1])))
			require.Regexp(t, "stored in orders.* stock Not consumed.*No consumer is connected", expanded)
			require.NotContains(t, expanded, "billing")
		}
	})
}
