// SPDX-License-Identifier: Apache-2.0

// Grouped findings, the all-clear and dismissals.

package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEqualFindingsAreGroupedAndCanBeDismissed(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing", "stock")
	s.await("", "^Nothing is wrong .* Checked 1 NameServer: .* 2 consumer groups: lag")
	s.order("orders", 0, 1)
	s.advance(time.Hour)
	overview := s.await("", "^2 critical problems", "billing lag of 1, .* Also affected: stock lag of 1")
	require.Equal(t, 1, strings.Count(overview.text, "Start the consumers"))
	require.Equal(t, 2, strings.Count(s.get("?page=0").text, "Start the consumers"))

	_, fields := overview.follow("Dismiss").form("Duration")
	s.post("plan", fields+"&change=dismiss&duration=1h").says(200, "billing").confirm().says(200, "is dismissed")
	s.post("plan", "change=dismiss&id=no-consumers/stock&duration=0").confirm()
	require.Regexp(t, `"what":"Dismiss the finding about billing \(1 h\)".*no-consumers/billing`, s.log.String())
	s.await("", "^Nothing is wrong", "2 findings are dismissed", `billing lag of 1.* \(this machine\)`)
	out, _ := s.mqadmin("", "doctor")
	require.Regexp(t, "(?s)^Nothing is wrong.*Dismissed:.*no-consumers/billing", out)

	s.advance(2 * time.Hour)
	s.await("", "^1 critical problem .* billing lag of 1", "1 finding is dismissed").press("Undo").confirm().says(200, applied)
	s.await("", "^2 critical problems")
	s.post("plan", "change=dismiss&id=other&duration=0").says(404)
	s.post("plan", "change=dismiss&id=no-consumers/stock&duration=-1h").says(400)
}

func TestAMissingBrokerCanBeDecommissioned(t *testing.T) {
	t.Parallel()
	s, second := twoMasters(t)
	require.NoError(t, second.Stop())
	require.NotContains(t, s.await("", "Could not be checked .*broker-b").text, "Nothing is wrong")
	s.await("brokers", "Decommission", `NameServers Address State \S+ online`).press("Decommission").says(200, "^Decommission broker-b").confirm().says(200, "is dismissed")
	s.await("", "^Nothing is wrong", "1 of 1", "broker-unavailable/broker-b")
	id := "broker-unavailable/broker-b/" + second.Addr
	_, undone := s.mqadmin("", "doctor --undismiss "+id)
	out, _ := s.mqadmin("", "doctor --thresholds restart=1s -o json")
	require.Regexp(t, `(?s)"advice".*"findingId":"broker-unavailable/.*"severity":"critical".*"type":"broker-unavailable"`, out)
	require.NotRegexp(t, `"(id|kind|level|what|wayOut)":`, out)
	_, dismissed := s.mqadmin("", "doctor --thresholds restart=1s --dismiss "+id)
	require.Equal(t, []int{0, 0}, []int{undone, dismissed})
	s.await("", "^Nothing is wrong", "1 of 1")
	s.post("plan", "change=topic&create=true&name=orders&broker=broker-a").confirm().says(200, applied)
}

func TestLayoutOfFindingsAndOutcomes(t *testing.T) {
	t.Parallel()
	s, second := twoMasters(t)
	b := s.newTab()
	check := func(name string) { b.checkLayout(name); b.checkControls(name) }
	onSecond := s.newBrowser()
	onSecond.broker = second.Addr
	onSecond.topic("audit", 1) // each master has a topic of its own
	s.topic("orders", 1, "billing", "stock", "mailer")
	s.await("", "^Nothing is wrong", "3 consumer groups")
	b.open("")
	check("all-clear")
	s.order("orders", 0, 1)
	require.NoError(t, second.Stop())
	s.await("", "broker-b does not respond", "Also affected: mailer .* stock")
	s.post("plan", "change=dismiss&id=no-consumers/stock&duration=8h").confirm()
	s.await("", "1 finding is dismissed")
	b.open("")
	check("grouped")
	b.open("topic-settings?name=orders")
	b.choose("Delete…", "will be incomplete")
	b.checkLayout("delete-preview")
	b.choose("Delete topic orders", "The change is incomplete")
	check("incomplete")
}
