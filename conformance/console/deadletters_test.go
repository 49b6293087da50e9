// SPDX-License-Identifier: Apache-2.0

// The states of dead letters on all pages, and deleting groups whose retry topics have the same name.

package console_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const (
	redrive    = "change=redrive&group=billing&"
	redriveAll = redrive + "which=filter"
)

// deadLetters gives the group billing one dead letter for each of count orders.
func (s *site) deadLetters(count int) (ids []string) {
	ids = s.backlog(count)
	for _, id := range ids {
		s.deadLetter("billing", id)
	}
	s.commit("billing", "orders", 0, int64(count))
	s.await("", "new dead letter")
	return ids
}

func TestAllPagesAgreeOnTheStateOfEachDeadLetter(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.deadLetters(6)
	require.NotContains(t, s.get("dead?group=billing").raw, " checked")
	s.post("plan", redrive+"pick=1/0/broker-a&pick=3/0/broker-a").says(200, "order-1 new .* order-3 new").confirm().says(200, "Redriven: 2 of 2")
	s.post("plan", "change=discard&group=billing&which=filter&key=order-4").says(200, "Discard 1 dead letter ").confirm().says(200, "Discarded: 1 of 1")

	s.await("", "billing 3 new dead letters")
	s.await("dead", "billing 3 2 1 ")
	require.Equal(t, []string{"order-0", "order-2", "order-5"}, s.get("dead?group=billing").says(200, "3 new of 6, 2 redriven, 1 discarded").orderKeys())
	s.get("dead?group=billing&state=all").says(200, "order-0 new .* order-1 redriven .* order-2 new .* order-3 redriven .* order-4 discarded .* order-5 new")
	require.Regexp(t, `,state\n.*order-1.*,redriven\n.*order-3.*,redriven\n$`, s.get("dead.csv?group=billing&state=redriven").raw)
	require.Regexp(t, `^.*order-4.*"deadLetterState":"discarded".*\n$`, s.get("dead.jsonl?group=billing&state=discarded").raw)
	out, _ := s.mqadmin("", "doctor billing")
	require.Contains(t, out, "3 new dead letters")

	s.await("trace?group=billing&key=order-0", "it is in the dead-letter queue .* redrive it")
	s.await("trace?group=billing&key=order-4", "a dead letter, which was discarded")
	s.await("trace?group=billing&key=order-1", "moved to the dead-letter queue .* redriven .* next in the queue")
	commit := adminclient.Request(protocol.UpdateConsumerOffset,
		protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "billing", Topic: "%RETRY%billing", CommitOffset: 2})
	commit.SetField(protocol.ExtPassedOn, "true") // without a pull, it would otherwise count as a reset
	s.must(s.admin.CallBroker(s.broker, commit))
	s.await("trace?group=billing&key=order-1", "now billing Consumed")

	s.post("plan", redrive+"pick=1/0/broker-a").says(409, "No dead letter matches")
	s.post("plan", redriveAll+"&state=all").says(200, "Redrive 6 dead letters", "2 of them were redriven before")
	s.post("plan", redriveAll+"&topic=other").says(409, "No dead letter matches")
	s.post("plan", redriveAll+"&text=order").says(400, "apply the filter and tick rows")
	byID := s.post("plan", redriveAll+"&tag=paid&id="+strings.ToLower(s.stored("orders")[2].ID())).says(200, "Redrive 1 dead letter ")
	s.mqadmin("", strings.TrimPrefix(textOf(byID.element("pre", "")), "mqadmin"))
	byID.confirm().says(409, "No dead letter matches")
	require.Len(t, s.stored("%RETRY%billing"), 3)
	require.Len(t, s.stored("orders"), 6, "other groups get nothing")
}

func TestManyDeadLettersTakeOneConfirmation(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	ids := s.deadLetters(6)
	adminclient.Each(slices.Repeat(ids[5:], 999), func(_ int, id string) { s.deadLetter("billing", id) })
	s.await("dead", "billing 1,005 0 0").follow("billing").follow("Continue").
		says(200, `State (\S+ \S+ \S+ \S+ broker-a orders order-5 new ){100}Scanned 101`, "101 to 200 of 1,005")
	require.Equal(t, 1006, strings.Count(s.get("dead.csv?group=billing").raw, "\n"))
	plan := s.post("plan", redriveAll).says(200, "Redrive 1,005 dead letters")
	s.deadLetter("billing", ids[0])
	plan.confirm().says(200, "Executed at")
	s.await("changes", `Redriven: 1,005 of 1,005\.$`)
	s.get("dead?group=billing").says(200, "1 new of 1,006")
	require.Len(t, s.stored("%RETRY%billing"), 1005)

	s.mqadmin("", "updateTopicPerm -t %DLQ%billing -p 2 -b "+s.broker)
	s.await("dead?group=billing&all=1", "mqadmin updateTopicPerm -b .* -t %DLQ%billing -p 6")
	s.get("dead.csv?group=billing&all=1").says(409)
}

// slowRedrive starts a redrive that takes minutes, and returns the form that stops it.
func (s *site) slowRedrive() (stop string) {
	id := s.stored("orders")[0].MsgID
	adminclient.Each(slices.Repeat([]string{id}, 400), func(_ int, id string) { s.deadLetter("billing", id) })
	s.await("", "400 new dead letters")
	_, stop = s.post("plan", redriveAll+"&rate=1").confirm().says(200, `Redriven: \d+ of 400. It continues`).form("Stop")
	return stop
}

func TestALongRedriveShowsItsProgressAndCanBeStopped(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(1)
	s.post("plan", s.slowRedrive()).confirm()
	stopped := s.await("changes", "It was stopped")
	count := len(s.stored("%RETRY%billing"))
	stopped.says(200, "Redriven: "+strconv.Itoa(count)+" of 400")
	s.until(s.log.String, func() bool { return strings.Contains(s.log.String(), "It was stopped") })
}

func TestDeadLettersOnAPhone(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.deadLetters(3)
	b := s.newTab()
	for _, language := range []string{"zh", "en"} {
		b.open("language?to=" + language + "&next=dead%3Fgroup%3Dbilling")
		b.checkLayout("dead-" + language)
		b.setViewport(375, "light")
		require.Equal(t, "true", b.eval(`String(document.querySelector("th.pick input").checkVisibility())`))
		b.eval(`document.querySelector("th.pick input").click(); document.querySelector("[value=redrive]").click()`)
		b.sees("Redrive 3 dead letters|重新投递 3 条死信")
		b.checkLayout("redrive-" + language)
	}
	b.choose("Cancel", "3 new of 3")
	require.Equal(t, "0", b.eval(`String(document.querySelectorAll(".pick :checked").length)`))
}

func TestARedriveUsesTheFilterThatThePageShows(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.deadLetters(3)
	b := s.newTab()
	b.open("dead?group=billing")
	b.fill("Key", "order-1")
	b.eval(`document.querySelector("[name=which]").value = "filter"`)
	b.choose("Redrive…", "Redrive 1 dead letter .* Key order-1")
}

func TestDeletingAGroupKeepsTheRetryTopicThatAnotherGroupPops(t *testing.T) {
	t.Parallel()
	const retry = "%RETRY%billing_orders"
	s := inProcess(t)
	s.backlog(1)
	s.must(s.admin.CallBroker(s.broker, adminclient.Request(protocol.PopMessage, protocol.PopHeader{
		ConsumerGroup: "billing", Topic: "orders", QueueID: -1, MaxMsgNums: 1, InvisibleMs: 5000, BornMs: s.clock.Now().UnixMilli(),
	})))
	s.until(func() string { return "the retry" }, func() bool {
		s.advance(5 * time.Second)
		_, err := s.admin.Route(retry)
		return err == nil && len(s.stored(retry)) == 1
	})
	for _, deleteGroup := range []func(){
		func() { s.mqadmin("", "deleteSubGroup -c DefaultCluster -g billing_orders -r true") },
		func() {
			s.post("plan", "change=deleteGroup&name=billing_orders&cluster=DefaultCluster").says(200, "also holds the retries of billing").confirm().says(200, applied)
		},
	} {
		s.mustAdmin("updateSubGroup -g billing_orders")
		s.deadLetter("billing_orders", s.stored("orders")[0].MsgID)
		deleteGroup()
		s.must(s.admin.Route(retry))
		require.Len(t, s.stored(retry), 1)
		_, err := s.admin.Route(message.DLQTopic("billing_orders"))
		require.Error(t, err)
	}
}
