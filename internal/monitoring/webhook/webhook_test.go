// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

const token = "0123-the-access-token"

// mock is a receiver, and a clock that records pauses instead of waiting.
type mock struct {
	clockwork.Clock
	sender *Sender
	server *httptest.Server
	log    testkit.LogBuffer

	mu            sync.Mutex
	pauses        []time.Duration
	bodies, paths []string
}

func (m *mock) After(d time.Duration) <-chan time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pauses = append(m.pauses, d)
	return time.After(0)
}

// newMock responds with "STATUS BODY" from responses, and repeats the last one.
func newMock(t *testing.T, format, secret string, responses ...string) *mock {
	m := &mock{Clock: clockwork.NewFakeClockAt(time.Unix(1_800_000_001, 0))}
	m.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		m.mu.Lock()
		defer m.mu.Unlock()
		response := responses[min(len(m.bodies), len(responses)-1)]
		m.bodies, m.paths = append(m.bodies, string(body)), append(m.paths, r.Method+" "+r.URL.String()+" "+r.Header.Get("Content-Type"))
		var status int
		_, _ = fmt.Sscan(response, &status)
		if w.Header().Set("Location", "/elsewhere"); status == http.StatusTooManyRequests {
			w.Header().Set("Retry-After", "30")
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, response[4:])
	}))
	t.Cleanup(m.server.Close)
	cfg := Config{
		URL: m.server.URL + "/send?access_token=" + token, Format: format, Secret: secret, Cluster: "Shop", Source: "10.0.0.1:10911",
		Also: "Also:",
	}
	require.NoError(t, cfg.Validate())
	m.sender = New(cfg, m, zerolog.New(&m.log))
	return m
}

var stalled = Alert{
	Status: Firing, ID: "queue-stalled/billing", Type: "queue-stalled",
	Severity: "critical", Subject: "billing", Summary: "is stalled", Evidence: "e", Advice: "a",
	StartsAt: time.Unix(1_800_000_000, 0).UTC(), Text: "billing is stalled",
}

const dingTalkOK, feishuOK = `200 {"errcode":0,"errmsg":"ok"}`, `200 {"StatusCode":0,"StatusMessage":"success","code":0,"data":{},"msg":"success"}`

var successes = map[string]string{JSON: "204 ", DingTalk: dingTalkOK, WeCom: dingTalkOK, Feishu: feishuOK, Slack: "200 ok"}

// The signatures were computed with Python's hmac module, as in the services' examples.
func TestRequestOfEachFormat(t *testing.T) {
	const text = `"rocketd Shop (10.0.0.1:10911)\n\nbilling is stalled"`
	for _, c := range []struct{ format, secret, query, body string }{
		{JSON, "", "", `{"cluster":"Shop","source":"10.0.0.1:10911","alerts":[{"status":"firing","findingId":"queue-stalled/billing","type":"queue-stalled",
			"severity":"critical","subject":"billing","summary":"is stalled","evidence":"e","advice":"a","startsAt":"2027-01-15T08:00:00Z"}]}`},
		{DingTalk, "", "", `{"msgtype":"text","text":{"content":` + text + `},"at":{"isAtAll":false}}`},
		{DingTalk, "SECexample", "&sign=bYCSrn7bSFe3pfd2rP3tHyveJwKuPXsPsZYaXE7VhxA%3D&timestamp=1800000001000", `{"msgtype":"text","text":{"content":` + text + `},"at":{"isAtAll":false}}`},
		{WeCom, "", "", `{"msgtype":"text","text":{"content":` + text + `}}`},
		{Feishu, "", "", `{"msg_type":"text","content":{"text":` + text + `}}`},
		{Feishu, "SECexample", "", `{"timestamp":"1800000001","sign":"Jggx2hr0CZVQK4lUSIRB13pOhMN5K6+1IALt3hSXNOc=","msg_type":"text","content":{"text":` + text + `}}`},
		{Slack, "", "", `{"text":` + text + `,"mrkdwn":false,"unfurl_links":false,"unfurl_media":false}`},
	} {
		m := newMock(t, c.format, c.secret, successes[c.format])
		m.sender.deliver(t.Context(), []Alert{stalled})
		require.Equal(t, []string{"POST /send?access_token=" + token + c.query + " application/json; charset=utf-8"}, m.paths)
		require.JSONEq(t, c.body, m.bodies[0])
		require.Empty(t, m.log.String())
	}
}

func chatTextOf(t *testing.T, body string) string {
	var parsed struct{ Text, Content any }
	require.NoError(t, json.Unmarshal([]byte(body), &parsed))
	if nested, ok := parsed.Content.(object); ok {
		return nested["text"].(string)
	} else if nested, ok := parsed.Text.(object); ok {
		return nested["content"].(string)
	}
	return parsed.Text.(string)
}

func TestChatMessagesStayWithinTheLimitsAndContainNoMarkup(t *testing.T) {
	const hostile = `@all @所有人 <@all> <!channel> <at user_id="all"></at> <a href="x">y</a> <http://x|y> [y](x) &lt; "\`
	for format, limit := range map[string]struct{ textBytes, perMinute int }{DingTalk: {4000, 20}, WeCom: {2048, 20}, Feishu: {4000, 100}, Slack: {4000, 60}} {
		m := newMock(t, format, "", successes[format])
		alerts := []Alert{{ID: "0", Text: "outdated"}}
		for i := range 8 {
			long := "#" + strings.Repeat(hostile, 500)
			alerts = append(alerts, Alert{ID: fmt.Sprint(i), Text: long, Name: long, Group: fmt.Sprint(i / 2), URL: strings.Repeat("u", 600)})
		}
		m.sender.deliver(t.Context(), alerts)
		text := chatTextOf(t, m.bodies[0])
		require.LessOrEqual(t, len(text), limit.textBytes, format)
		require.Less(t, len(m.bodies[0]), 20_000, format)
		require.True(t, utf8.ValidString(text))
		require.NotRegexp(t, `[@<>]|outdated`, text, format)
		if format == Slack {
			require.Contains(t, text, "&lt;!channel&gt;")
			require.Contains(t, text, "&amp;lt;")
		} else {
			require.NotContains(t, text, "](")
		}
		require.Equal(t, 8, strings.Count(strings.Join(m.bodies, ""), "#"), format)
		require.LessOrEqual(t, 2*int(time.Minute/m.pauses[0]), limit.perMinute, format)
	}
}

func TestFailuresAreRetriedWithBackoff(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		format    string
		responses []string
		pauses    []time.Duration
		dropped   int64
		logged    string
	}{
		"server error":         {JSON, []string{"500 x", "503 x", "200 "}, []time.Duration{5 * s, 10 * s, s}, 0, "HTTP status 503"},
		"Retry-After":          {Slack, []string{"429 rate_limited", "200 ok"}, []time.Duration{30 * s, 2 * s}, 0, "rate_limited"},
		"DingTalk too fast":    {DingTalk, []string{`200 {"errcode":130101,"errmsg":"send too fast"}`, dingTalkOK}, []time.Duration{600 * s, 7 * s}, 0, "send too fast"},
		"WeCom too fast":       {WeCom, []string{`200 {"errcode":45009,"errmsg":"api freq out of limit"}`, dingTalkOK}, []time.Duration{60 * s, 7 * s}, 0, "45009"},
		"Feishu signature":     {Feishu, []string{`200 {"code":19021,"msg":"sign match fail"}`, feishuOK}, []time.Duration{2 * s}, 1, "sign match fail"},
		"Feishu too fast":      {Feishu, []string{`400 {"code":11232,"msg":"frequency limited"}`, feishuOK}, []time.Duration{60 * s, 2 * s}, 0, "11232"},
		"another format":       {Feishu, []string{dingTalkOK, feishuOK}, []time.Duration{2 * s}, 1, "check consoleWebhookFormat"},
		"DingTalk signature":   {DingTalk, []string{`200 {"errcode":310000,"errmsg":"sign not match"}`}, []time.Duration{7 * s}, 1, "sign not match"},
		"DingTalk busy":        {DingTalk, []string{`200 {"errcode":-1,"errmsg":"busy"}`, dingTalkOK}, []time.Duration{7 * s, 7 * s}, 0, "busy"},
		"Feishu 9499":          {Feishu, []string{`400 {"code":9499,"msg":"too many request"}`, feishuOK}, []time.Duration{60 * s, 2 * s}, 0, "9499"},
		"Feishu bad request":   {Feishu, []string{`400 {"code":9499,"msg":"Bad Request"}`}, []time.Duration{2 * s}, 1, "9499"},
		"JSON to WeCom":        {JSON, []string{`200 {"errcode":40008,"errmsg":"invalid message type"}`}, []time.Duration{s}, 1, "check consoleWebhookFormat"},
		"JSON to Feishu":       {JSON, []string{`200 {"code":19002,"msg":"params error"}`}, []time.Duration{s}, 1, "check consoleWebhookFormat"},
		"another success code": {JSON, []string{`200 {"code":200,"msg":"ok"}`}, []time.Duration{s}, 0, ""},
		"redirect":             {JSON, []string{"307 ", "200 "}, []time.Duration{s}, 1, "redirects are not followed"},
		"echoed token":         {Slack, []string{"404 no " + token}, []time.Duration{2 * s}, 1, "no ******"},
		"never succeeds": {JSON, []string{"500 x"},
			[]time.Duration{5 * s, 10 * s, 20 * s, 40 * s, 80 * s, 160 * s, 320 * s, 600 * s, 600 * s, 600 * s, s}, 1, "dropping these alerts"},
	} {
		m := newMock(t, c.format, "", c.responses...)
		m.sender.deliver(t.Context(), []Alert{stalled})
		require.Equal(t, c.pauses, m.pauses, name)
		require.Len(t, m.bodies, len(c.pauses), name)
		require.Equal(t, []int64{int64(len(c.pauses)) - 1 + c.dropped, c.dropped}, []int64{m.sender.failures.Load(), m.sender.dropped.Load()}, name)
		require.Contains(t, m.log.String(), c.logged, name)
		require.NotContains(t, m.log.String(), token, name)
	}
}

func TestABotsURLSelectsItsFormat(t *testing.T) {
	for url, want := range map[string]string{
		"https://oapi.dingtalk.com/robot/send?access_token=x": DingTalk, "https://qyapi.weixin.qq.com:443/cgi-bin/webhook/send?key=x": WeCom,
		"https://open.feishu.cn/open-apis/bot/v2/hook/x": Feishu, "https://Hooks.Slack.com/services/x": Slack,
		"https://hooks.slack.com/triggers/x": JSON, "https://example.invalid/oapi.dingtalk.com/robot/": JSON,
	} {
		require.Equal(t, want, Config{URL: url, Format: JSON}.formatName(), url)
		require.Equal(t, Feishu, Config{URL: url, Format: Feishu}.formatName(), url)
	}
	require.NoError(t, Config{URL: "https://oapi.dingtalk.com/robot/send", Secret: token}.Validate())
}

func TestEqualAlertsAreGroupedAndAllNamed(t *testing.T) {
	m := newMock(t, WeCom, "", dingTalkOK)
	var alerts []Alert
	for i := range 300 {
		name := fmt.Sprintf("group-%03d", i)
		alerts = append(alerts, Alert{ID: name, Name: name, Group: fmt.Sprint(i % 2), Text: name + " is stalled", URL: "http://mq/" + fmt.Sprint(i)})
	}
	m.sender.deliver(t.Context(), alerts)
	require.Len(t, m.bodies, 2)
	first, second := chatTextOf(t, m.bodies[0]), chatTextOf(t, m.bodies[1])
	require.LessOrEqual(t, len(first), 2048)
	require.Contains(t, first, "group-000 is stalled\nhttp://mq/0\nAlso: group-002, group-004, ")
	for _, a := range alerts {
		require.Equal(t, 1, strings.Count(first+second, a.Name), a.Name)
	}
}

func TestConnectionErrorsDoNotRevealTheURL(t *testing.T) {
	m := newMock(t, DingTalk, "SECexample", dingTalkOK)
	m.server.Config.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	m.sender.deliver(t.Context(), []Alert{stalled})
	require.Contains(t, m.log.String(), "dropping these alerts")
	require.NotRegexp(t, token+"|/send|sign=", m.log.String())
}

func TestTheQueueIsBoundedAndKeepsItsOrder(t *testing.T) {
	m := newMock(t, JSON, "", "200 ")
	for i := range maxQueued {
		require.True(t, m.sender.Offer(Alert{ID: fmt.Sprint(i)}))
	}
	require.False(t, m.sender.Offer(stalled))
	var running sync.WaitGroup
	running.Go(func() { m.sender.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testkit.Eventually(t, func() bool { m.mu.Lock(); defer m.mu.Unlock(); return len(m.bodies) == maxQueued/maxJSONAlerts }, "all requests")
	for i, body := range m.bodies {
		var parsed struct{ Alerts []Alert }
		require.NoError(t, json.Unmarshal([]byte(body), &parsed))
		require.Len(t, parsed.Alerts, maxJSONAlerts)
		require.Equal(t, fmt.Sprint(i*maxJSONAlerts), parsed.Alerts[0].ID)
	}
}

func TestInvalidSettingsNameTheKeyButNotTheURL(t *testing.T) {
	for key, cfg := range map[string]Config{
		"consoleWebhookUrl: ":        {URL: "example.invalid/" + token, Format: JSON},
		"consoleWebhookUrl:":         {URL: "https://example.invalid/%zz" + token, Format: JSON},
		"consoleWebhookFormat=TEAMS": {Format: "TEAMS"},
		"consoleWebhookSecret":       {URL: "https://example.invalid/", Format: Slack, Secret: token},
	} {
		err := cfg.Validate()
		require.ErrorContains(t, err, key)
		require.NotContains(t, err.Error(), token)
	}
}
