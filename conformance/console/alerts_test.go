// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/rmqtest"
)

const webhookToken = "hush-hush-0123"

// newReceiver starts a mock that records the request bodies.
func newReceiver(t *testing.T, response string) (url string, bodies *testkit.LogBuffer) {
	bodies = new(testkit.LogBuffer)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(bodies, r.Body)
		io.WriteString(w, response)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/robot/send?key=" + webhookToken, bodies
}

func TestWebhookIsCalledWithoutAViewer(t *testing.T) {
	t.Parallel()
	url, bodies := newReceiver(t, "")
	servers := rmqtest.Start(t)
	s := newSite(t, servers.NamesrvAddr(), servers.BrokerAddr())
	s.servers = servers
	s.topic("orders", 1, "billing")
	s.order("orders", 0, 1)
	s.advance(time.Hour)
	s.serve("consoleWebhookUrl", url)
	await := func(pattern string) {
		s.until(bodies.String, func() bool {
			s.clock.ahead.Add(int64(10 * time.Second))
			return regexp.MustCompile(pattern).MatchString(bodies.String())
		})
	}
	await(`"status":"firing","findingId":"no-consumers/billing","type":"no-consumers","severity":"critical",` +
		`"subject":"billing","summary":"lag of 1, and no consumer`)
	s.commit("billing", "orders", 0, 1)
	await(`"status":"resolved","findingId":"no-consumers/billing".*"endsAt"`)
	require.Equal(t, 2, strings.Count(bodies.String(), `"status"`))
}

func TestWebhookURLStaysSecretAndFailuresAreReported(t *testing.T) {
	t.Parallel()
	url, bodies := newReceiver(t, `{"errcode":310000,"errmsg":"sign not match"}`)
	s, c := built(t, map[string]string{"consoleWebhookUrl": url, "consoleWebhookFormat": "DINGTALK", "consoleWebhookSecret": "SEC" + webhookToken})
	s.topic("orders", 1, "billing")
	s.order("orders", 0, 1)
	other, otherBodies := newReceiver(t, "")
	_, code := s.mqadmin("", "updateBrokerConfig -k consoleWebhookUrl -v "+other+" -b "+s.broker)
	require.NotZero(t, code)
	s.post("plan", "change=config&addr="+s.broker+"&key=consoleWebhookUrl&value="+other).says(409, "consoleWebhookUrl cannot be changed")
	config, _ := s.mqadmin("", "getBrokerConfig -b "+s.broker)
	require.Contains(t, config, "DINGTALK")
	require.NotContains(t, config+s.await("broker?q=webhook&addr="+s.broker, "DINGTALK").raw, webhookToken)

	metrics := s.newBrowser()
	metrics.url = strings.TrimSuffix(c.MetricsURL(), "metrics")
	s.until(func() string { return "a failed request" }, func() bool {
		return regexp.MustCompile(`rocketd_webhook_failures_total\S* [1-9]`).MatchString(metrics.get("metrics").raw)
	})
	require.Contains(t, bodies.String(), "] billing: lag of 1")
	require.Empty(t, otherBodies.String())
	var log []byte
	s.until(func() string { return "the failure in " + string(log) }, func() bool {
		log, _ = os.ReadFile(filepath.Join(c.Home, "logs/rocketmqlogs/broker.log"))
		return strings.Contains(string(log), "sign not match")
	})
	require.NotContains(t, string(log), webhookToken)
	require.Contains(t, bodies.String(), s.url+"group?name=billing")
	require.Regexp(t, "did not accept the test alert.*sign not match", rocketd(c, "", "test-alert"))
	file := filepath.Join(t.TempDir(), "report.tar.gz")
	diagnosis, _ := s.mqadmin(c.Home, "doctor --bundle -f "+file)
	require.Regexp(t, `cannot deliver alerts to its webhook\s+Last error.*sign not match`, diagnosis)
	for name, content := range testkit.Unpacked(t, file) {
		require.NotContains(t, string(content), webhookToken, name)
	}
}
