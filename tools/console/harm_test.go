// SPDX-License-Identifier: Apache-2.0

package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

const editOrders = "change=topic&name=orders&broker=a&"

func (s *shop) previewText(form string) string {
	s.refresh()
	return plainText(s.post("plan", form).Body.String())
}

func (s *shop) ordersConfig() *protocol.TopicConfig {
	table, err := s.tool.TopicsAt(s.BrokerAddr())
	require.NoError(s.t, err)
	return table.TopicConfigTable["orders"]
}

func TestAPreviewCountsTheMessagesThatAShorterRetentionExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.order(20)
		s.commit("orders", 1)
		time.Sleep(time.Minute)
		s.order(3)
		for _, form := range []string{"expire=7s", "attributes=expire.after.seconds%3D7"} {
			require.Regexp(t, "not consumed within 7 s.* a expired: older than the new retention 20 19 .*Retention: 3 days, or 30 days if unconsumed → 7 s",
				s.previewText(editOrders+form))
		}
		require.Contains(t, s.previewText(editOrders+"expire=2min"), "new retention 0 0")
		time.Sleep(time.Second)
		require.Regexp(t, "unconsumed messages too.*within 0 h.*new retention 23 22",
			s.previewText("change=config&key=fileReservedTime&value=0&addr="+s.BrokerAddr()))

		require.NotContains(t, s.edit("topic-settings?name=orders", editOrders+"keep=7d"), "Affected messages")
		require.Equal(t, "168", s.ordersConfig().Attributes["reserve.time"])
		require.Regexp(t, "replayed for only 3 days.*reserve.time: 168 → 7, Retention: 7 days, .* → 3 days", s.previewText(editOrders+"keep=7h"))
	})
}

func TestAPreviewCountsTheMessagesThatFewerQueuesStrand(t *testing.T) {
	s := newShop(t)
	s.CreateTopic("orders", 3)
	for _, queue := range []int32{0, 1, 1, 2, 2, 2} {
		_, err := s.tool.Store(s.BrokerAddr(), protocol.SendHeader{ProducerGroup: "shop", Topic: "orders", QueueID: queue}, []byte("x"))
		require.NoError(t, err)
		require.NoError(t, s.tool.Commit(s.BrokerAddr(), "billing", "orders", queue, 1))
	}
	require.Contains(t, s.previewText(editOrders+"readQueues=1&writeQueues=1"), "queues 1 to 2 are no longer read 5 3")
	require.Contains(t, s.previewText(editOrders+"perm=2"), "queues 0 to 2 are no longer read 6 3")
	require.NotContains(t, s.previewText(editOrders+"writeQueues=1"), "stranded")
}

func TestRetentionIsEnteredWithAUnit(t *testing.T) {
	s := newShop(t)
	const page = "topic-settings?name=orders"
	require.Contains(t, plainText(s.page(page)), "3 days, or 30 days if unconsumed")
	s.edit(page, editOrders+"keep=40+天&expire=90+Min")
	require.Subset(t, s.ordersConfig().Attributes, map[string]string{"reserve.time": "960", "expire.after.seconds": "5400"})
	require.Regexp(t, `(?s)>90 min<.*name="keep" value="40d".*name="expire" value="90min"`, s.page(page))
	require.Contains(t, plainText(s.page("topic?name=orders")), "Retention 90 min")
	s.edit(page, editOrders+"keep=40d&expire=")
	require.NotContains(t, s.ordersConfig().Attributes, "expire.after.seconds")
	require.Equal(t, "960", s.ordersConfig().Attributes["reserve.time"])
	for form, want := range map[string]string{
		"keep=7": "with a unit", "keep=-1d": "with a unit", "keep=1.5d": "with a unit", "keep=90min": "whole number of hours", "expire=99999d": "24,855 days",
		"attributes=reserve.time%3D7d": `in the field "Minimum retention"`, "attributes=duplicate.window.seconds%3D1h": "from 0 to 3,600",
	} {
		require.Contains(t, s.previewText(editOrders+form), want)
	}
}

func TestAPreviewValidatesItsInput(t *testing.T) {
	s := newShop(t)
	config := "change=config&addr=" + s.BrokerAddr()
	s.configure("maxMessageSize=4")
	s.call(adminclient.Request(protocol.AuthCreateUser, protocol.UserHeader{Username: "app"}), `{"username":"app","password":"password-1"}`)
	for form, want := range map[string]string{
		config + "&key=maxMessageSize&value=many": "maxMessageSize=many", config + "&key=fileReservedTime&value=-1": "is negative",
		config + "&key=diskMaxUsedSpaceRatio&value=500": "from 10 to 95", config + "&key=traceOn&value=yes": "neither true nor false",
		config + "&key=traceOn&value=TRUE": "nothing to change", config + "&key=fileReservedTime&value=072": "nothing to change",
		config + "&key=brokerPermission&value=9": "must be 2",
		"change=send&topic=orders&body=hello":    "bodies of up to 4 B", "change=send&topic=orders&body=x&delay=999999999": "must be a number from 0 to",
		"change=acl&name=app&decision=Allow&action=Pub&resources=Topic:a&ips=10.0.0": "neither an IP address",
	} {
		s.refresh()
		w := s.post("plan", form)
		require.Contains(t, plainText(w.Body.String()), want)
		require.GreaterOrEqual(t, w.Code, http.StatusBadRequest, form)
	}
	require.Contains(t, s.edit("broker?key=fileReservedTime&addr="+s.BrokerAddr(), "change=config&value=096"), "fileReservedTime: 72 → 96")
}

func TestEnablingWritesLiftsBrokerPermission(t *testing.T) {
	s := newShop(t)
	s.configure("brokerPermission=4")
	s.post("apply", s.plan("change=writing&broker=a&allow=true", "Enable writes"))
	s.order(1)
}

func TestANewGroupsStartCanBeSet(t *testing.T) {
	s := newShop(t)
	s.order(5)
	require.Contains(t, s.page("offsets?group=billing"), "orders (not consumed yet)")
	require.Regexp(t, "Set where billing starts in orders.*Messages to consume 5", s.edit("offsets?group=billing", "change=offsets&topic=orders&to=first"))
	offset, err := s.tool.QueryOffset(s.BrokerAddr(), adminclient.Request(protocol.QueryConsumerOffset, protocol.QueryConsumerOffsetHeader{
		ConsumerGroup: "billing", Topic: "orders", SetZeroIfNotFound: new(false),
	}))
	require.NoError(t, err)
	require.Zero(t, offset)
}
