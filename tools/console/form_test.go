// SPDX-License-Identifier: Apache-2.0

package console

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/version"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
)

// plainText returns a page without markup, with whitespace collapsed.
func plainText(page string) string {
	return strings.Join(strings.Fields(html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(page, " "))), " ")
}

// submit posts input with the hidden fields of the form that has the given button, and returns the next page.
func (s *shop) submit(page, button, input string) string {
	s.t.Helper()
	all, err := url.ParseQuery(input)
	require.NoError(s.t, err)
	for _, form := range regexp.MustCompile(`(?s)<form.*?</form>`).FindAllString(page, -1) {
		if !strings.Contains(form, button) {
			continue
		}
		for _, hidden := range regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(form, -1) {
			all.Add(hidden[1], html.UnescapeString(hidden[2]))
		}
		w := s.post(regexp.MustCompile(`action="(\w+)"`).FindStringSubmatch(form)[1], all.Encode())
		if w.Code == http.StatusSeeOther {
			return s.page(w.Header().Get("Location"))
		}
		return w.Body.String()
	}
	s.t.Fatalf("no form with %s: %s", button, plainText(page))
	return ""
}

// edit fills in the form of a page, and confirms the preview, which it returns as text.
func (s *shop) edit(path, input string) string {
	s.t.Helper()
	preview := s.submit(s.page(path), ">Preview<", input)
	require.NotContains(s.t, s.submit(preview, `name="plan"`, ""), "Back to the form")
	return plainText(preview)
}

func TestAFormErrorReturnsToTheFormWithTheInput(t *testing.T) {
	s := newShop(t)
	s.order(3)
	s.commit("orders", 1)
	const topic, reset = "change=topic&broker=a&", "change=offsets&topic=orders&"
	for _, c := range []struct{ path, input, field, problem, kept string }{
		{"topic-settings", topic + "name=a/b&type=FIFO", "name", "Invalid name", `value="FIFO" selected`},
		{"topic-settings", topic + "name=orders&writeQueues=3", "name", "already exists", `value="3"`},
		{"topic-settings", topic + "name=x&type=MIXED", "type", "enableMixedMessageType=true", `value="a" checked`},
		{"topic-settings", topic + "name=x&attributes=queue.type%3DBatchCQ", "attributes", "Ordinary topics accept batches", `value="x"`},
		{"topic-settings?name=orders", topic + "attributes=typo%3D<b>", "attributes", "typo: unsupported key", "\ntypo=&lt;b&gt;</textarea>"},
		{"group-settings?name=billing", "change=group&broker=a&attributes=lite.bind.topic%3Da,-b", "attributes", "comma", "a,-b</textarea>"},
		{"group-settings", "change=group&broker=a&name=g&retries=-1", "retries", "must be a number", `value="g"`},
		{"send?topic=orders", "change=send&body=%0Ahello&delay=-1", "delay", "whole number", "\n\nhello</textarea>"},
		{"offsets?group=billing", reset + "to=offset&offset=2", "queue", "Select the queue", `value="2"`},
		{"offsets?group=billing", reset + "to=offset&queue=a/0&offset=4", "offset", "from 0 to 3", `value="a/0" selected`},
		{"offsets?group=billing", reset + "to=end&queue=a/7", "queue", "orders has no queue a/7", `value="end" selected`},
		{"offsets?group=billing", reset + "to=time&time=noon", "time", "not a time", `value="noon"`},
		{"broker?key=maxMessageSize&addr=" + s.BrokerAddr(), "change=config&value=1%092&scope=all", "value", "one line", `value="all" selected`},
		{"user", "change=user&name=app&password=s3cr3t&type=Super&status=enable", "password", "at least 8", `value="Super" selected`},
	} {
		page := s.submit(s.page(c.path), ">Preview<", c.input)
		beside := regexp.MustCompile(`(?s)name="(\w+)"[^>]* aria-invalid="true".*?class="error"(.*?)</label>`).FindStringSubmatch(page)
		require.NotNil(t, beside, "%s: %s", c.input, plainText(page))
		require.Equal(t, c.field, beside[1], c.input)
		require.Contains(t, html.UnescapeString(beside[2]), c.problem)
		require.Contains(t, page, c.kept, c.input)
		require.NotContains(t, page, "s3cr3t")
		require.Contains(t, s.submit(page, ">Preview<", c.input), `class="error"`, "the form can be submitted again")
	}
	s.deadLetter(s.order(1))
	require.Regexp(t, "No dead letter is selected.*Redrive…", plainText(s.submit(s.page("dead?group=billing"), "Redrive…", "change=redrive")))
	require.Regexp(t, `value="noon"[^>]* aria-invalid`, s.page("dead?group=billing&from=noon"))
	require.Contains(t, s.page("missing"), `<a href="./"><bdi>Back`)
}

func TestAPreviewAndAFailedChangeLeadBackToTheForm(t *testing.T) {
	s := newShop(t)
	preview := s.submit(s.page("broker?key=maxMessageSize&addr="+s.BrokerAddr()), ">Preview<", "change=config&value=65536")
	s.responses = map[int32]any{protocol.UpdateBrokerConfig: protocol.SystemError}
	for _, page := range []string{preview, s.submit(preview, `name="plan"`, "")} {
		require.Contains(t, s.submit(page, "Back to the form", ""), `type="text" name="value" value="65536"`)
	}
	s.responses = nil
	preview = s.submit(s.page("user"), ">Preview<", "change=user&name=app&password=long-s3cr3t&type=Normal&status=enable")
	require.Contains(t, preview, "Back to the form")
	require.NotContains(t, preview, "s3cr3t")
}

func TestFormsSetAndRemoveAttributes(t *testing.T) {
	s := newShop(t)
	topic := func() *protocol.TopicConfig {
		table, err := s.tool.TopicsAt(s.BrokerAddr())
		require.NoError(t, err)
		return table.TopicConfigTable["chats"]
	}
	const form = "change=topic&broker=a&"
	require.Contains(t, s.edit("topic-settings", form+"name=chats&type=LITE&attributes=lite.topic.expiration%3D60%0D%0Aduplicate.window.seconds %3D 30"), "enableLmq=true")
	require.Equal(t, map[string]string{"message.type": "LITE", "lite.topic.expiration": "60", "duplicate.window.seconds": "30"}, topic().Attributes)
	require.Regexp(t, `Producers cannot send.*lite.topic.expiration: 60 → –.* -w 0 .* -a -lite.topic.expiration `,
		s.edit("topic-settings?name=chats", form+"writeQueues=0&attributes=duplicate.window.seconds%3D30"))
	require.Equal(t, map[string]string{"message.type": "LITE", "duplicate.window.seconds": "30"}, topic().Attributes)
	require.Zero(t, topic().WriteQueueNums)
	s.configure("enableMixedMessageType=true")
	s.edit("topic-settings?name=chats", form+"type=MIXED&attributes=")
	require.Equal(t, map[string]string{"message.type": "MIXED"}, topic().Attributes)

	s.edit("group-settings?name=billing", "change=group&broker=a&attributes=priority.factor%3D7")
	require.Contains(t, s.page("group-settings?name=billing"), "\npriority.factor=7\n</textarea>")
	s.edit("group-settings?name=billing", "change=group&broker=a&attributes=")
	require.NotContains(t, s.page("group-settings?name=billing"), "priority.factor=")
}

func TestAResetOfOneQueueLeavesTheOthers(t *testing.T) {
	s := newShop(t)
	s.CreateTopic("orders", 2)
	for queue := range int32(2) {
		for range 3 {
			_, err := s.tool.Store(s.BrokerAddr(), protocol.SendHeader{ProducerGroup: "shop", Topic: "orders", QueueID: queue}, []byte("x"))
			require.NoError(t, err)
		}
		require.NoError(t, s.tool.Commit(s.BrokerAddr(), "billing", "orders", queue, 1))
	}
	require.Contains(t, s.page("offsets?group=billing"), `<option value="a/1">`)
	for _, c := range []struct {
		input string
		want  [2]int64
	}{{"queue=a/1&to=offset&offset=2", [2]int64{1, 2}}, {"queue=a/0&to=end", [2]int64{3, 2}}, {"queue=a/1&to=time&time=2001-01-01T00:00", [2]int64{3, 0}}} {
		s.edit("offsets?group=billing", "change=offsets&topic=orders&"+c.input)
		for queue, want := range c.want {
			got, err := s.tool.Committed(s.BrokerAddr(), "billing", protocol.MessageQueue{Topic: "orders", QueueID: int32(queue)})
			require.NoError(t, err)
			require.Equal(t, want, got, c.input)
		}
	}
}

func TestBrokersShowTheirImplementationAndDocumentTheirSettings(t *testing.T) {
	s := newShop(t)
	require.Contains(t, plainText(s.page("brokers")), "rocketd "+version.Number)
	cluster := s.console.watcher.latest
	cluster.Brokers = append(cluster.Brokers, &doctor.Broker{Name: "b", Status: map[string]string{"brokerVersionDesc": "V4_9_7"}})
	require.Contains(t, plainText(s.request(http.MethodGet, "brokers", "").Body.String()), "Apache RocketMQ 4.9.7 1 of 2 rocketd "+version.Number+" 1 of 2")

	s.configure("transactionCheckMax=3")
	require.Regexp(t, `transactionCheckMax The maximum number of check-backs .* 2147483647 3 Edit`,
		plainText(s.page("broker?q=transactionCheckMax&addr="+s.BrokerAddr())))
	require.NotRegexp(t, "unknown|\\]\\(|`", plainText(s.page("broker?q=console&addr="+s.BrokerAddr())))
}

func TestTheDeletionOfATopicDoesWhatItsPreviewSays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.CreateTopic("others", 1)
		for _, properties := range []string{"DELAY=14;", "DELAY=15;", "TIMER_DELAY_SEC=600;"} {
			s.send(0, "pending", properties)
		}
		half := s.send(message.TranPrepared, "half", "TRAN_MSG=true;PGROUP=shop;")
		preview := func(topic string) string {
			return s.post("plan", "change=deleteTopic&cluster=DefaultCluster&name="+topic).Body.String()
		}
		s.refresh()
		require.Contains(t, preview("others"), "no delayed, scheduled or half messages")
		plan := preview("orders")
		require.Contains(t, plainText(plan), "a delayed 2 Deleted with the topic. a scheduled 1 Deleted with the topic. a half (transaction) 1 Not deleted: stored when committed")
		poll := s.console.newSnapshot
		s.console.newSnapshot = func(wait time.Duration) *doctor.Snapshot {
			cluster := poll(wait)
			delete(cluster.Brokers[0].Status, diagnostics.VersionField) // as from Apache RocketMQ
			return cluster
		}
		require.Contains(t, plainText(preview("orders")), "a delayed 2 Not deleted: stored when due")
		s.console.newSnapshot = poll

		require.Contains(t, s.submit(plan, `name="plan"`, ""), "The change was applied")
		require.Contains(t, s.page("waiting"), "The topic orders does not exist")
		s.CreateTopic("orders", 1)
		s.call(adminclient.Request(protocol.EndTransaction, protocol.EndTransactionHeader{
			ProducerGroup: "shop", CommitLogOffset: half.PhyOffset, TranStateTableOffset: half.QueueOffset, CommitOrRollback: protocol.TransactionCommit, MsgID: half.ID(),
		}), "")
		s.advance(time.Hour)
		stored := s.Messages("orders")
		require.Len(t, stored, 1)
		require.Equal(t, "half", string(stored[0].Body))
	})
}
