// SPDX-License-Identifier: Apache-2.0

// agreement_test.go: runs a console with a webhook beside a cluster, and compares both with the doctor command.

package faults_test

import (
	"encoding/json"
	"html"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/monitoring/web"
	"rocketd/tools/console"
)

// remoteBroker makes a console reach all Brokers over the network, so that it outlives them.
type remoteBroker struct {
	console.Broker
	names []string
	guard *auth.Guard
}

func (b remoteBroker) NameServers() []string { return b.names }
func (b remoteBroker) Guard() *auth.Guard    { return b.guard }
func (remoteBroker) AdvertisedAddr() string  { return "" }

// site is a console, and the receiver of its alerts.
type site struct {
	start   sync.Once
	console *console.Console
	cookies []*http.Cookie
	alerts  sync.Map // the finding of each firing alert, by ID

	mu    sync.Mutex
	read  time.Time
	cards []finding
}

func (c *cluster) startConsole() {
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body struct {
			Alerts []struct{ Status, FindingID, Severity, Subject string }
		}
		require.NoError(c.t, json.NewDecoder(r.Body).Decode(&body))
		for _, a := range body.Alerts {
			if a.Status == "firing" {
				c.site.alerts.Store(a.FindingID, finding{ID: a.FindingID, Subject: a.Subject, Severity: a.Severity})
			}
		}
	}))
	cfg := web.DefaultConsoleConfig()
	c.configure(&cfg, "consoleThresholds="+c.thresholds, "consoleWebhookUrl="+receiver.URL, "consoleBrokers=127.0.0.1")
	c.site.console = console.New(cfg, console.Deps{
		Broker: remoteBroker{names: c.names, guard: c.guard}, Cluster: "DefaultCluster", StoreDir: c.t.TempDir(),
		Clock: clockwork.NewRealClock(), Log: zerolog.Nop(),
	})
	var running sync.WaitGroup
	running.Go(func() { _ = c.site.console.Run(c.t.Context()) })
	c.t.Cleanup(func() { running.Wait(); receiver.Close() })
	if c.guard != nil {
		c.site.cookies = c.site.request(http.MethodPost, "login", url.Values{"name": {c.keys.AccessKey}, "password": {c.keys.SecretKey}}).Result().Cookies()
	}
}

func (s *site) request(method, path string, form url.Values) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, "http://localhost"+web.ConsolePath+path, strings.NewReader(form.Encode())), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Origin", "http://localhost")
	for _, cookie := range s.cookies {
		r.AddCookie(cookie)
	}
	s.console.ServeHTTP(w, r)
	return w
}

func (c *cluster) page(path string) string {
	c.site.start.Do(c.startConsole)
	return html.UnescapeString(c.site.request(http.MethodGet, path, nil).Body.String())
}

var findingCard = regexp.MustCompile(`(?s)<li class="(wrong|watch)">.*?<bdi>(.*?)</bdi>(.*?)"dismiss\?id=([^"]+)"`)

// consoleFindings reads the first two pages of the overview, at most once a second. Summary has the whole text of a card.
func (c *cluster) consoleFindings() []finding {
	c.site.mu.Lock()
	defer c.site.mu.Unlock()
	if time.Since(c.site.read) > time.Second {
		c.site.cards = nil
		for _, card := range findingCard.FindAllStringSubmatch(c.page("?page=0")+c.page("?page=1"), -1) {
			id, _ := url.QueryUnescape(card[4])
			severity := map[string]string{"wrong": critical, "watch": warning}[card[1]]
			c.site.cards = append(c.site.cards, finding{ID: id, Severity: severity, Subject: card[2], Summary: card[3]})
		}
		c.site.read = time.Now()
	}
	return c.site.cards
}

func (c *cluster) alerts() (all []finding) {
	for _, f := range c.site.alerts.Range {
		all = append(all, f.(finding))
	}
	return all
}

// levels maps the IDs of the scene's findings to their levels. In a shared cluster, others belong to other cases.
func (s *scene) levels(findings []finding, id string) map[string]string {
	levels := map[string]string{}
	for _, f := range findings {
		if s.cluster.t == s.t || f.ID == id || f.Subject == s.topic || f.Subject == s.group {
			levels[f.ID] = f.Severity
		}
	}
	return levels
}

// requireAgreement waits until the console names the cause that the command has named, and an alert has fired. Then command
// and console must come to the same findings.
func (s *scene) requireAgreement(found finding, cause string) {
	await(s.t, "the cause in the console", func() bool {
		return slices.ContainsFunc(s.consoleFindings(), func(f finding) bool { return f.ID == found.ID && strings.Contains(f.Summary, cause) })
	})
	await(s.t, "an alert with the console's severity", func() bool {
		shown, fired := s.levels(s.consoleFindings(), found.ID)[found.ID], s.levels(s.alerts(), found.ID)[found.ID]
		return fired != "" && fired == shown
	})
	s.requireSameFindings(found.ID)
}

func (s *scene) requireSameFindings(id string) {
	for began := time.Now(); ; {
		printed, shown := s.levels(s.diagnose(s.t).Findings, id), s.levels(s.consoleFindings(), id)
		if maps.Equal(printed, shown) {
			return
		}
		require.Less(s.t, time.Since(began), waitTimeout, "the command reports %v, but the console %v", printed, shown)
	}
}
