// SPDX-License-Identifier: Apache-2.0

// A newcomer's first steps on a new `standalone`, in Chromium and without a terminal.

package console_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/tools/i18n"
)

// standalone starts bin/standalone with an empty home directory. Only its ports differ from the defaults.
func standalone(t *testing.T) *site {
	home := t.TempDir()
	var ports [5]int
	for i := range ports {
		var err error
		ports[i], err = target.FreePort()
		require.NoError(t, err)
	}
	file := filepath.Join(home, "broker.conf")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "brokerName=broker-a\nbrokerIP1=127.0.0.1\nnamesrvAddr=127.0.0.1:%d\nlistenPort=%d\nmetricsPromExporterPort=%d\nhaListenPort=%d\ngrpcServerPort=%d\n",
		ports[0], ports[1], ports[2], ports[3], ports[4]), 0o600))
	in, err := target.Checkout(home)
	require.NoError(t, err)
	process, err := target.Spawn(in.Command("standalone", "-c", file), filepath.Join(home, "out"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, process.Stop()) })
	s := newSite(t, fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1]))
	s.url = fmt.Sprintf("http://127.0.0.1:%d/console/", ports[2])
	s.until(func() string { out, _ := process.Output(); return "the start: " + out }, func() bool {
		resp, err := http.Get(s.url + "../healthz")
		_, routeErr := s.admin.Route("TBW102")
		return err == nil && resp.Body.Close() == nil && routeErr == nil || !process.Running()
	})
	s.await("", "1 of 1")
	return s
}

// fill moves to the form field with a label and types into it. In a list, that selects the option.
func (b *tab) fill(label, text string) {
	b.t.Helper()
	b.tabUntil(label, `document.querySelector("main :focus")?.labels?.[0]?.firstChild.textContent ?? ""`)
	b.keys(text)
}

func TestFirstStepsOnStandalone(t *testing.T) {
	t.Parallel()
	for _, language := range []i18n.Language{i18n.English, i18n.Chinese} {
		t.Run(string(language), func(t *testing.T) {
			t.Parallel()
			s := standalone(t)
			b := s.newTab()
			b.call("Network.setExtraHTTPHeaders", object{"headers": object{"Accept-Language": language}}, nil)
			tr := func(form string, values ...any) string { return language.Text(i18n.T(form, values...)) }
			shoot := func(name string) { b.screenshot("first-" + name + "-" + string(language)) }

			b.open("topics")
			b.choose(tr("Create topic…"), tr("Write queues"))
			b.fill(tr("Topic"), "orders")
			b.fill(tr("Message type"), "F")
			shoot("topic-form")
			b.choose(tr("Preview"), "broker-a .*FIFO")
			shoot("topic-preview")
			b.choose(tr("Create topic {1}", "orders"), tr("The change was applied."))
			shoot("topic-done")
			require.Equal(t, "FIFO", s.topicConfig(s.broker, "orders").Attributes["message.type"])

			b.open("groups")
			b.choose(tr("Create group…"), tr("Max retries"))
			b.fill(tr("Consumer group"), "billing")
			b.fill(tr("Ordered"), kb.ArrowDown)
			shoot("group-form")
			b.choose(tr("Preview"), tr("{1}: {2}", tr("Ordered"), tr("yes")))
			b.choose(tr("Create group {1}", "billing"), tr("The change was applied."))
			require.True(t, s.groupConfig(s.broker, "billing").ConsumeMessageOrderly)

			s.await("topics", "orders")
			b.open("topics")
			b.choose("orders", tr("Message type")+" FIFO")
			b.choose(tr("Send a test message…"), tr("Message group"))
			b.fill(tr("Body"), `{"order":1,"total":19.90}`)
			b.fill(tr("Message group"), "alice")
			b.fill(tr("Properties"), "region=eu")
			shoot("send-form")
			b.choose(tr("Preview"), "region eu")
			shoot("send-preview")
			b.choose(tr("Send a test message to {1}", "orders"), "SEND_OK")
			b.choose(tr("Live tail"), `"order":1,`)
			s.order("orders", 0, 2)
			b.sees(`"order":2,.*"order":1,`)
			shoot("tail")
			b.choose(tr("Show the topic"), tr("Message type"))
			var summary string
			s.until(func() string { return "the two messages in the chart: " + summary }, func() bool {
				summary = b.eval(`document.querySelector("#charts [role=img]")?.ariaLabel ?? ""`)
				return regexp.MustCompile(`0\.[12]`).MatchString(summary) // per second, in steps of 10 s
			})
			b.hover(tr("Throughput"), 0.99, `\d\d:\d\d:\d0 \S+ [0-9.]+`)
			shoot("topic")
			b.choose(tr("Show as table"), ` 0\.[12] `)
		})
	}
}
