// SPDX-License-Identifier: Apache-2.0

package console

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

func TestTheDoctorHasEveryAdviceThatTheConsoleReplaces(t *testing.T) {
	files, _ := filepath.Glob("../doctor/*.go")
	var sources strings.Builder
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		sources.Write(source)
	}
	for _, a := range consoleAdvice {
		sentence := strconv.Quote(i18n.English.Text(a.command))
		require.Positive(t, strings.Count(sources.String(), sentence), sentence)
	}
}

func TestAdviceLinksToTheFormInsteadOfNamingACommand(t *testing.T) {
	s := newShop(t)
	s.commit("orders", 0)
	s.order(1)
	group := protocol.NewGroupConfig("billing")
	group.ConsumeEnable = false
	body, _ := fastjson.Marshal(group)
	s.call(adminclient.Request(protocol.UpdateAndCreateSubscriptionGroup, protocol.Empty{}), string(body))
	s.refresh()
	page := s.page("")
	require.Contains(t, page, `settings. <a href="group-settings?name=billing">`)
	require.NotContains(t, page, "updateSubGroup")
}

func TestATopicShowsNoFindingAboutAnotherTopicsTransaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.CreateTopic("others", 1)
		s.begin("")
		s.awaitChecks()
		s.refresh()
		require.Contains(t, s.page("topic?name=orders"), "no producer to check")
		require.NotContains(t, s.page("topic?name=others"), "no producer to check")
	})
}

func TestExpiredMessagesAreNoLagAndTheirFindingEndsWithTheGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.commit("orders", 0)
		s.order(19)
		update := adminclient.Request(protocol.UpdateAndCreateTopic, protocol.Empty{})
		for key, value := range map[string]string{
			"topic": "orders", "defaultTopic": "TBW102", "readQueueNums": "1", "writeQueueNums": "1", "perm": "6", "topicFilterType": "SINGLE_TAG", "order": "false",
			"attributes": "+expire.after.seconds=600",
		} {
			update.SetField(key, value)
		}
		s.call(update, "")
		const finding = "retention deleted 19 messages"
		testkit.Eventually(t, func() bool { s.advance(time.Minute); return strings.Contains(s.page(""), finding) }, "the messages expire")
		s.order(2)
		require.Contains(t, plainText(s.page("group?name=billing")), "Lag 2 ")
		require.Contains(t, plainText(s.page("topic?name=orders")), "billing 2 ")
		deletion := adminclient.Request(protocol.DeleteSubscriptionGroup, protocol.Empty{})
		deletion.SetField("groupName", "billing")
		deletion.SetField("cleanOffset", "true")
		s.call(deletion, "")
		require.NotContains(t, s.page(""), finding)
	})
}
