// SPDX-License-Identifier: Apache-2.0

package console

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/doctor"
)

func planOf(page string) string {
	return "plan=" + regexp.MustCompile(`name="plan" value="(\w+)"`).FindStringSubmatch(page)[1]
}

func TestATopicThatStillGetsMessagesIsDeletedOnlyIfTheUserAcceptsThat(t *testing.T) {
	s := newShop(t)
	plan := s.plan("change=deleteTopic&name=orders&cluster=DefaultCluster", "Delete topic")
	for round, checkbox := range []string{"&accept=true", ""} { // the first preview has no checkbox
		s.order(5)
		again := s.post("apply", plan+checkbox)
		require.Equal(t, http.StatusConflict, again.Code)
		require.Regexp(t, fmt.Sprintf("Messages %d .*more messages than shown", 5*(round+1)), plainText(again.Body.String()))
		plan = planOf(again.Body.String())
	}
	s.order(5)
	require.Contains(t, s.page(s.post("apply", plan+"&accept=true").Header().Get("Location")), "which you accepted")
	require.Nil(t, s.ordersConfig())
}

func TestWithoutANewSnapshotOnlyADestructiveChangeAsksAgain(t *testing.T) {
	s := newShop(t)
	deletion, edit := s.plan("change=deleteGroup&name=billing&cluster=DefaultCluster", "Delete group"), s.plan(editOrders+"keep=9d", "Update topic")
	s.console.newSnapshot = func(time.Duration) *doctor.Snapshot { return s.console.watcher.latest }
	s.deadLetter(s.order(1))
	require.Regexp(t, "could not read the current state.*more messages than shown", plainText(s.post("apply", deletion).Body.String()))
	require.Equal(t, http.StatusSeeOther, s.post("apply", edit).Code)
}

func TestTrafficDoesNotOutdateAHarmlessChange(t *testing.T) {
	s := newShop(t)
	s.commit("orders", 0)
	for i, form := range []string{
		"change=send&topic=orders&body=x", editOrders + "keep=9d", "change=group&name=billing&broker=a&retries=3", "change=offsets&topic=orders&to=end",
		"change=config&key=maxMessageSize&value=9999&addr=" + s.BrokerAddr(), "change=writing&broker=a",
	} {
		s.order(20)
		plan := s.plan(form, "")
		s.order(20)
		if i < 4 {
			s.commit("orders", int64(i+1))
		}
		require.Equal(t, http.StatusSeeOther, s.post("apply", plan).Code, form)
	}
}

func TestASkipNeverMovesAGroupBack(t *testing.T) {
	s := newShop(t)
	s.CreateTopic("orders", 2)
	s.order(1)
	s.commit("orders", 0)
	for range 30 {
		_, err := s.tool.Store(s.BrokerAddr(), protocol.SendHeader{ProducerGroup: "shop", Topic: "orders", QueueID: 1}, []byte("x"))
		require.NoError(t, err)
	}
	require.NoError(t, s.tool.Commit(s.BrokerAddr(), "billing", "orders", 1, 0))
	plan := s.plan("change=offsets&topic=orders&to=end", "31 skipped")
	s.order(9)
	s.commit("orders", 10)
	require.Contains(t, s.page(s.post("apply", plan).Header().Get("Location")), "already passed")
	for queue, want := range []int64{10, 30} {
		got, err := s.tool.Committed(s.BrokerAddr(), "billing", protocol.MessageQueue{Topic: "orders", QueueID: int32(queue)})
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestAFormChangesOnlyTheEditedFields(t *testing.T) {
	s := newShop(t)
	s.CreateTopic("orders", 6)
	form := s.page("topic-settings?name=orders")
	s.CreateTopic("orders", 8)
	preview := s.submit(form, ">Preview<", "change=topic&broker=a&type=NORMAL&writeQueues=6&readQueues=6&perm=6&keep=7d&expire=&attributes=")
	require.Regexp(t, `(?s)name="writeQueues" value="8".*name="keep" value="7d"`, s.submit(preview, "Back to the form", ""))
	s.submit(preview, `name="plan"`, "")
	cfg := s.ordersConfig()
	require.Equal(t, []any{int32(8), int32(8), "168"}, []any{cfg.WriteQueueNums, cfg.ReadQueueNums, cfg.Attributes["reserve.time"]})

	s.edit("user", "change=user&name=app&password=password-1&type=Normal&status=enable")
	form = s.page("user?name=app")
	s.post("apply", s.plan("change=user&name=app&status=disable", "Update user"))
	s.submit(s.submit(form, `name="password"`, "change=user&password=password-2&type=Normal&status=enable"), `name="plan"`, "")
	require.Contains(t, plainText(s.page("changes")), "Update user app The change was applied. ")
	require.Contains(t, plainText(s.page("users")), "app Normal disabled")
}

func TestOtherChangesDoNotEvictAnUndo(t *testing.T) {
	log := newOutcomeLog(clockwork.NewFakeClock())
	log.add(&outcome{id: "reset", Actions: []cell{{Plan: values("change", "offsets")}}})
	for i := range maxOutcomes + 1 {
		log.add(&outcome{id: decimal(i)})
	}
	require.NotNil(t, log.get("reset", ""))
	_, full := log.list("")
	require.True(t, full)
}
