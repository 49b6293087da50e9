// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/tools/adminclient"
)

// checkLayout checks the page in light and dark mode, at phone and desktop widths.
func (b *tab) checkLayout(name string) {
	b.screenshot(name)
	viewports := []struct {
		width  int64
		scheme string
	}{{390, "light"}, {1280, "dark"}, {320, "dark"}, {1280, "light"}}
	if os.Getenv("SCREENSHOTS") == "" { // the last two cover both extremes of width and both color schemes
		viewports = viewports[2:]
	}
	for _, viewport := range viewports {
		b.setViewport(viewport.width, viewport.scheme)
		b.screenshot(fmt.Sprint(name, "-", viewport.width, "-", viewport.scheme))
		if flaws := b.eval(testkit.Recorded(b.t, "flaws.js")); flaws != "" {
			b.t.Errorf("%s, %v: %s", name, viewport, flaws)
		}
	}
}

// checkControls checks that every control has an accessible name and can be reached with Tab.
func (b *tab) checkControls(name string) {
	var tree map[string][]object
	b.call("Accessibility.getFullAXTree", object{}, &tree)
	require.NotEmpty(b.t, tree["nodes"])
	for _, node := range tree["nodes"] {
		role, _ := node["role"].(object)
		if called, _ := node["name"].(object); regexp.MustCompile(`^(link|button|\w+box|image|columnheader|DateTime|DisclosureTriangle)$`).MatchString(fmt.Sprint(role["value"])) {
			require.NotEmpty(b.t, called["value"], "%s: a %s has no name", name, role["value"])
		}
	}
	const controls = `[...document.querySelectorAll("a, button, input, select, textarea, summary")].filter(e => e.checkVisibility())`
	b.eval(`edited = true; reached = []; addEventListener("focusin", e => reached.push(getComputedStyle(e.target).outlineStyle == "none" ? "unseen" : ` + controls + `.indexOf(e.target)))`)
	want := b.eval(controls + `.map((_, i) => i).join()`)
	for tries, got := 0, ""; got != want; tries++ { // a datetime input takes several Tabs
		require.True(b.t, strings.HasPrefix(want, got) && tries < 20, "%s: Tab reaches %s of %s", name, got, want)
		b.keys(strings.Repeat(kb.Tab, strings.Count(want[len(got):], ",")))
		got = b.eval(`reached.join()`)
	}
}

// shop returns a cluster with some history and three findings, and the ID of a message that became a dead letter.
func shop(t *testing.T) (s *site, id string) {
	s = inProcess(t, rmqtest.Config("recallMessageEnable", "true"))
	s.topic("orders", 2, "billing", "stock", "mailer")
	s.topic("clicks", 1, "reports")
	for round := range int64(10) {
		adminclient.Each(make([]int, 40), func(n, _ int) { s.order("orders", int32(n%2), 1000+int(round)*40+n) })
		for queue := range int32(2) {
			end := 20 * (round + 1)
			s.commit("billing", "orders", queue, min(end, 61+1000*int64(queue)))
			s.commit("stock", "orders", queue, end-(9-round)*7%5)
			s.commit("mailer", "orders", queue, end)
		}
		s.advance(2 * time.Minute)
		s.send("clicks", 0, "/cart")
		s.await("groups", fmt.Sprintf("reports clicks %d ", round+1))
	}
	for group, client := range map[string]string{"billing": "10.0.0.7@4211", "stock": "10.0.0.8@977", "mailer": "10.0.0.9@1302"} {
		s.join(group, client, "orders", "*")
	}
	for _, m := range s.stored("orders")[197:] {
		s.deadLetter("mailer", m.MsgID)
		id = m.MsgID
	}
	s.send("orders", 0, "later", "DELAY", "16")
	s.send("orders", 0, "timed", "TIMER_DELAY_SEC", "7200")
	s.await("", "3 new dead letters")
	s.advance(65 * time.Second)
	s.await("", "2 critical problems, 1 warning", "is stalled")
	return s, id
}

func TestEveryPageInEveryViewport(t *testing.T) {
	t.Parallel()
	s, id := shop(t)
	b := s.newTab()
	done := s.post("plan", "change=offsets&group=reports&topic=clicks&to=places&place=1/0/broker-a").confirm().get("changes").link("Reset reports")
	s.await("", "reports lag of 9", "2 critical problems") // the offset change briefly looks like a running consumer
	s.mustAdmin("createUser -u app -p password-1")
	s.mustAdmin("createAcl -s User:app -r Topic:orders,Group:billing -a Pub,Sub -d Allow")
	s.call(s.admin, protocol.HeartBeat, protocol.Heartbeat{ClientID: "10.0.0.5@88", ProducerDataSet: []protocol.ProducerData{{GroupName: "checkout"}}})
	paths := []string{
		"", "groups", "group?name=billing", s.get("group?name=billing").link("@4211"), "message?id=" + id, "offsets?group=billing", "topics", "topic?name=orders",
		"search?q=il", "messages?topic=orders&text=:139", "dead?group=mailer", "waiting", "brokers", done, "help", "login", "missing",
		"topic-settings?name=orders", "group-settings?name=billing", "send?topic=orders", "tail?topic=orders&key=order-1399", "producers", "broker?q=flush&addr=" + s.broker,
		"content?id=" + id, "namespaces", "users", "user?name=app", s.get("").link("Dismiss"), "charts?group=billing&range=24h",
		"trace?group=mailer&key=" + id,
	}
	for _, script := range []bool{true, false} {
		b.script(script)
		for _, path := range paths {
			name, _, _ := strings.Cut(cmp.Or(path, "overview"), "?")
			if b.open(path); script {
				b.checkLayout(name)
				b.checkControls(name)
			} else {
				b.checkLayout(name + "-without-script")
			}
		}
	}
}

func TestChinese(t *testing.T) {
	t.Parallel()
	s, _ := shop(t)
	b := s.newTab()
	b.call("Network.setExtraHTTPHeaders", object{"headers": object{"Accept-Language": "de,zh-CN;q=0.9,en;q=0.8"}}, nil)
	b.open("")
	b.sees("2 项严重问题，1 项警告.*堆积 139 条：1 个队列停滞")
	b.checkLayout("chinese")
	require.Contains(t, s.get("language?to=zh&next=groups").says(200, "^消费组").raw, `<html lang="zh-Hans">`)
	s.get("language?to=en&next=groups").says(200, "^Groups")
}

func TestAPageRefreshesUnlessItIsInUse(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(1)
	b := s.newTab()
	b.open("groups")
	s.order("orders", 0, 2)
	b.sees("billing orders 2 ")
	b.tabTo("billing")
	s.order("orders", 0, 3)
	b.sees("paused.*billing orders 2 ")
	s.await("groups", "billing orders 3 ")
	b.keys("r")
	b.sees("billing orders 3 ")
	b.call("Network.setBlockedURLs", object{"urls": []string{"*groups*"}}, nil)
	b.keys("r")
	b.sees("Refresh failed")
	b.keys("?")
	b.sees("Keyboard")
}

func TestAPhoneInAnotherTimeZone(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(30)
	s.send("orders", 0, "{\n  \"order\": 30,\n  \"note\": \"<img src=x>\"\n}", "region", "eu")
	b := s.newTab()
	b.call("Emulation.setTimezoneOverride", object{"timezoneId": "Pacific/Marquesas"}, nil)
	b.setViewport(375, "light")
	b.open("tail?topic=orders")
	b.sees(`\{ "order": 30, .* \d\d:\d\d:\d\d UTC-09:30`)
	b.screenshot("tail-phone")
	require.Equal(t, "1 true", b.eval(`new Set([...document.querySelectorAll("nav a")].map(a => a.offsetTop)).size + " " + (document.body.scrollHeight < 3000)`))
	b.tabUntil("Show the body", `document.activeElement.ariaLabel ?? ""`)
	b.keys(kb.Enter)
	b.sees(`Body, .*<img src=x>.* Properties`)
	b.choose("Hex", "00000000 7b 0a")
	require.Equal(t, "tail 1", b.eval(`location.pathname.split("/").pop() + " " + document.images.length`))
	b.checkLayout("expanded")

	b.open("offsets?group=billing")
	b.sees(`Time \(UTC-09:30\)`)
	b.eval(`{ const twin = document.querySelector("input[type=datetime-local]:not([name])"); twin.value = "2001-01-01T00:00"; twin.oninput() }`)
	b.screenshot("offsets-form")
	b.eval(`document.querySelector("[name=to]").value = "offset"`)
	b.choose("Preview", "Select the queue to which")
	b.checkLayout("form-error")
	require.Equal(t, "2001-01-01T00:00", b.eval(`document.querySelector("input[type=datetime-local]:not([name])").value`))
	_, offset := time.Now().Zone()
	require.Equal(t, time.Date(2001, 1, 1, 9, 30, offset, 0, time.UTC).Format("2006-01-02T15:04"), b.eval(`document.querySelector("[name=time]").value`))
}

func TestHostileTextStaysText(t *testing.T) {
	t.Parallel()
	const markup = `javascript:alert(1)//"'></pre></title></option><script>alert(2)</script><img/src=/x/onerror=alert(3)>{{.}}{1}&amp;`
	// topic and group names allow no other special characters
	const sent, shown, name = markup + "\u202e\x1b", markup + "<U+202E><U+001B>", "a%22|%3Cb%3E"
	s := inProcess(t)
	long, q := strings.Repeat("W", 1<<20), url.QueryEscape(name)
	s.topic(name, 1, name)
	id := s.send(name, 0, sent+"\xff"+long, "KEYS", sent, "TAGS", sent, "UNIQ_KEY", sent, sent, sent+long[:20_000], "RETRY_TOPIC", sent)
	s.deadLetter(name, id)
	s.sendWith(message.TranPrepared, name, 0, sent, "TRAN_MSG", "true", "PGROUP", sent)
	producerHeartbeat := func() {
		s.call(s.admin, protocol.HeartBeat, protocol.Heartbeat{ClientID: sent, ProducerDataSet: []protocol.ProducerData{{GroupName: "shop"}}})
	}
	producerHeartbeat()
	heartbeats := []func(){producerHeartbeat, s.join(name, sent, name, sent), s.join(name, long[:255], name, long[:10_000])}
	user := adminclient.Request(protocol.AuthCreateUser, protocol.UserHeader{Username: sent})
	user.Body = []byte(`{"password":"password-1"}`)
	s.must(s.admin.CallBroker(s.broker, user))
	s.post("plan", "change=acl&action=Pub&decision=Allow&name="+url.QueryEscape(sent)+"&resources="+url.QueryEscape("Cluster:"+sent)).confirm().says(200, applied)
	quoted, _ := json.Marshal(markup)
	jsonID := s.send(name, 0, "{"+strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(string(quoted))+":1}")
	s.await("", "different subscriptions", "dead letter")
	b := s.newTab()
	for path, want := range map[string]string{
		"": shown, "group?name=" + q: shown, s.get("group?name=" + q).link("javascript"): shown, "topic?name=" + q: shown, "topics": name, "dead": name,
		"message?as=text&id=" + id: shown + "<0xFF>WWW", "messages?topic=" + q: shown, "dead?group=" + q: shown, "waiting": shown,
		"search?q=x" + url.QueryEscape(sent): shown, "group?name=" + url.QueryEscape(sent): shown, "groups?q=" + url.QueryEscape(sent): "No groups",
		"login?link=" + url.QueryEscape(sent): "Log in",
		"tail?topic=" + q:                     shown, "producers": shown, "users": shown, "user?name=" + url.QueryEscape(sent): "Cluster:" + shown, "send?topic=" + q: name,
		"topic-settings?name=" + q: name, "group-settings?name=" + q: name, "topic-settings?name=" + url.QueryEscape(sent): shown, "changes": shown,
		s.get("changes").link("ACL"): shown, "broker?addr=" + url.QueryEscape(sent): shown, "broker?addr=" + s.broker + "&q=" + url.QueryEscape(sent): "Nothing to show",
		s.get("").link("Dismiss"): name, "message?id=" + jsonID: "<script>alert(2)</script>",
	} {
		for _, heartbeat := range heartbeats { // a slow browser needs minutes for all pages
			heartbeat()
		}
		b.open(path)
		b.sees(regexp.QuoteMeta(want))
		const foreignScripts = `[...document.scripts].filter(s => s.parentNode != document.head || !/^(script|charts|uPlot\.iife\.min)\.js\?\w+$/.test(s.getAttribute("src")))`
		require.Equal(t, "0 1", b.eval(foreignScripts+`.length + " " + document.images.length`), path)
		b.checkLayout("hostile-" + strings.Split(path, "?")[0])
	}
	for _, form := range []string{"change=send&body=x&topic=" + q + "&properties=", "change=config&key=configBlackList&addr=" + s.broker + "&value=", "change=user&create=true&type=Normal&status=enable&password=password-1&name="} {
		require.NotContains(t, s.post("plan", form+url.QueryEscape(markup)).raw, "<script>alert", form)
	}
	require.True(t, sent+"\xff"+long == s.get("body?id="+id).raw)
}

// BenchmarkFirstPaint reports the time to the overview's first paint as a fraction of its goal, 100 ms.
func BenchmarkFirstPaint(b *testing.B) {
	s := inProcess(b)
	s.backlog(100)
	tab := s.newTab()
	var times []float64
	for b.Loop() {
		tab.open("")
		s.until(func() string { return "a paint" }, func() bool {
			ms, err := strconv.ParseFloat(tab.eval(`String(performance.getEntriesByName("first-contentful-paint")[0]?.startTime)`), 64)
			if err == nil {
				times = append(times, ms)
			}
			return err == nil
		})
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2]/100, "of-goal")
}

// BenchmarkSendsBesideViewers reports the send latency while 16 viewers load pages continuously, relative to no
// viewers.
func BenchmarkSendsBesideViewers(b *testing.B) {
	s, _ := built(b, nil)
	s.backlog(1)
	measure := func() (median, p99 float64) {
		var times []float64
		for range 2000 {
			began := time.Now()
			s.send("orders", 0, "x")
			times = append(times, time.Since(began).Seconds())
			time.Sleep(time.Millisecond)
		}
		slices.Sort(times)
		return times[1000], times[1980]
	}
	quietMedian, quietP99 := measure()
	var viewers sync.WaitGroup
	var done atomic.Bool
	for range 16 {
		viewers.Go(func() {
			for !done.Load() {
				if page, err := s.browser.Get(s.url); err == nil { // parsing the page would compete with the sender for CPU
					io.Copy(io.Discard, page.Body)
					page.Body.Close()
				}
			}
		})
	}
	median, p99 := measure()
	done.Store(true)
	viewers.Wait()
	b.Logf("median %.0f and %.0f µs, p99 %.0f and %.0f µs", 1e6*quietMedian, 1e6*median, 1e6*quietP99, 1e6*p99)
	b.ReportMetric(median/quietMedian, "x-median")
	b.ReportMetric(p99/quietP99, "x-p99")
}
