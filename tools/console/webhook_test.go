// SPDX-License-Identifier: Apache-2.0

package console

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func TestDroppedAlertsAreShownAndSentAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var accepts atomic.Bool
		var requests atomic.Int32
		var delivered testkit.LogBuffer
		bot := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1); accepts.Load() {
				io.Copy(&delivered, r.Body)
				io.WriteString(w, `{"errcode":0}`)
			} else {
				io.WriteString(w, `{"errcode":310000,"errmsg":"<b>sign not match"}`)
			}
		})}
		l, err := bubble.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		go bot.Serve(l)
		defer bot.Close()
		cluster, cfg := newAlertingCluster(i18n.English), web.DefaultConsoleConfig()
		cfg.ConsoleWebhookURL, cfg.ConsoleWebhookFormat, cfg.ConsoleURL = "http://"+l.Addr().String(), "DINGTALK", "https://ops.example.invalid/mq"
		c := New(cfg, Deps{Broker: noBroker{}, Clock: cluster.clock})
		c.client = fakeCluster{&cluster.Cluster}
		c.newSnapshot = func(time.Duration) *doctor.Snapshot { return cluster.snapshot }
		sender := c.newWebhook()
		sender.SetDial(bubble.Dial)
		c.webhook.Store(sender)
		cluster.alerter.offer, cluster.alerter.dropped = sender.Offer, sender.TakeDropped
		var running sync.WaitGroup
		running.Go(func() { sender.Run(t.Context()) })
		t.Cleanup(running.Wait)
		// await lets the sender's pauses pass, without polling the cluster.
		await := func(what string, done func() bool) {
			testkit.Eventually(t, func() bool {
				synctest.Wait()
				cluster.clock.Advance(time.Second)
				synctest.Wait()
				return done()
			}, what)
		}
		page := func(path string, form url.Values) string {
			c.watcher.latest, c.watcher.viewed, c.watcher.outdated = cluster.snapshot, cluster.clock.Now(), false
			if form == nil {
				return open(c, path).Body.String()
			}
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "http://localhost/console/"+path+"?"+form.Encode(), nil)
			r.RemoteAddr, r.PostForm = "127.0.0.1:1", form
			c.ServeHTTP(w, r)
			return w.Body.String()
		}
		failure := func() *diagnostics.WebhookFailure {
			var report diagnostics.BrokerReport
			c.ExtendReport(&report)
			return report.Webhook
		}

		cluster.billing.End = 5
		cluster.run(t, time.Minute)
		await("the alert is dropped", func() bool { return failure() != nil && failure().GaveUp })
		require.Regexp(t, `(?s)Failing since.*&lt;b&gt;sign not match.*value="testAlert"`, page("", nil))
		require.EqualValues(t, 1, requests.Load())
		cluster.run(t, 11*time.Minute)
		await("the alert is sent again", func() bool { return strings.Contains(sender.Status().Error, "310000") && requests.Load() >= 2 })

		accepts.Store(true)
		plan := regexp.MustCompile(`name="plan" value="(\w+)"`).FindStringSubmatch(page("plan", values("change", "testAlert")))
		page("apply", values("plan", plan[1]))
		require.Contains(t, delivered.String(), "This is a test alert")
		await("the alert is delivered", func() bool {
			cluster.run(t, alertingInterval)
			return strings.Contains(delivered.String(), `https://ops.example.invalid/mq/group?name=billing`) && failure() == nil
		})
		require.NotContains(t, page("", nil), "Failing since")
	})
}

func TestADroppedResolutionIsSentAgain(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	c.billing.End = 5
	c.run(t, time.Minute)
	c.billing.End = 0
	require.Equal(t, []string{billingResolves}, c.run(t, 10*time.Minute))
	c.alerter.dropped = func() []string { return []string{"no-consumers/billing"} }
	require.Equal(t, []string{billingResolves}, c.run(t, alertingInterval))
	c.clock.Advance(maxResolvedAge)
	require.Empty(t, c.run(t, alertingInterval))
}
