// SPDX-License-Identifier: Apache-2.0

// End-to-end tests of the console, by HTTP and in Chromium.
package console_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	dom "golang.org/x/net/html"

	"rocketd/broker"
	"rocketd/conformance/target"
	"rocketd/internal/auth"
	"rocketd/internal/base/settings"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/testing/testkit"
	"rocketd/remoting"
	"rocketd/rmqtest"
	"rocketd/tools/adminclient"
	"rocketd/tools/console"
)

func TestMain(m *testing.M) {
	rlog.SetLogLevel("fatal")
	code := target.Alone(m, fetch) // a private namespace: tests can mount a small disk, and the browser has no network
	closeChromium()
	os.Exit(code)
}

func fetch() error {
	kinds, err := target.Chosen()
	if slices.Contains(kinds, target.Java) {
		_, newer := target.JavaLib()
		_, older := target.Jars("server-4.9.7")
		err = errors.Join(newer, older)
	}
	return errors.Join(err, exec.Command("go", "list", "-deps", "rocketd/cmd/rocketd").Run())
}

// fastClock is the real clock plus an adjustable offset. It also shortens the console's polling interval.
type fastClock struct {
	clockwork.Clock
	ahead atomic.Int64
}

func (h *fastClock) Now() time.Time                       { return time.Now().Add(time.Duration(h.ahead.Load())) }
func (h *fastClock) Since(t time.Time) time.Duration      { return h.Now().Sub(t) }
func (h *fastClock) After(time.Duration) <-chan time.Time { return time.After(250 * time.Millisecond) }

// noLocalBroker is the console.Broker of a console that reaches all Brokers over the network.
type noLocalBroker struct {
	console.Broker
	names string
}

func (o noLocalBroker) NameServers() []string { return []string{o.names} }
func (noLocalBroker) AdvertisedAddr() string  { return "" }
func (noLocalBroker) Guard() *auth.Guard      { return nil }

// site is a cluster with a console, and an HTTP client and admin client for it.
type site struct {
	t                  testing.TB
	names, broker, url string
	header             http.Header // sent with every request
	browser            *http.Client
	admin              adminclient.Admin

	// Set only if the console runs in the test process.
	clock   *fastClock
	store   string
	log     *testkit.LogBuffer
	servers *rmqtest.Server
	stopped time.Time // when the servers' clock was stopped; zero if it runs
}

func newSite(t testing.TB, names, broker string) *site {
	s := &site{t: t, names: names, broker: broker, clock: &fastClock{Clock: clockwork.NewRealClock()}}
	s.admin = s.connect(nil, nil)
	return s.newBrowser()
}

// newBrowser returns a copy of the site with its own cookies, which sends the given headers.
func (s *site) newBrowser(header ...string) *site {
	other := *s
	jar, _ := cookiejar.New(nil)
	other.browser, other.header = &http.Client{Jar: jar, Transport: &http.Transport{}}, http.Header{}
	for pair := range slices.Chunk(header, 2) {
		other.header.Set(pair[0], pair[1])
	}
	return &other
}

func (s *site) connect(mux *remoting.Mux, keys remoting.Signer) adminclient.Admin {
	cfg := remoting.DefaultClientConfig()
	cfg.Signer = keys
	client := remoting.NewClient(cfg, mux, zerolog.Nop(), nil)
	s.t.Cleanup(func() { client.Close() })
	return adminclient.Admin{Ctx: context.Background(), Client: client, Names: []string{s.names}, Clock: s.clock, Timeout: time.Minute}
}

// serve starts a console in the test process, under a path prefix as if behind a reverse proxy.
func (s *site) serve(keys ...string) *site {
	cfg := web.DefaultConsoleConfig()
	for pair := range slices.Chunk(keys, 2) {
		require.NoError(s.t, settings.Set(&cfg, pair[0], pair[1]))
	}
	s.store, s.log = s.t.TempDir(), new(testkit.LogBuffer)
	var restartKeys []string
	for _, key := range settings.Keys(new(broker.DefaultConfig())) {
		if !key.Hot {
			restartKeys = append(restartKeys, key.Name)
		}
	}
	c := console.New(cfg, console.Deps{
		RestartKeys: restartKeys, Broker: noLocalBroker{names: s.names}, Cluster: "DefaultCluster", StoreDir: s.store, Clock: s.clock, Timeout: time.Minute, Log: zerolog.New(s.log),
	})
	var running sync.WaitGroup
	running.Go(func() { c.Run(s.t.Context()) })
	server := httptest.NewServer(http.StripPrefix("/mq", c))
	s.t.Cleanup(func() { server.Close(); running.Wait() })
	s.url = server.URL + "/mq/console/"
	return s
}

// inProcess starts servers whose clock the test can advance.
func inProcess(t testing.TB, options ...rmqtest.Option) *site {
	servers := rmqtest.Start(t, append(options, rmqtest.Config("brokerName", "broker-a"))...)
	s := newSite(t, servers.NamesrvAddr(), servers.BrokerAddr())
	s.servers = servers
	return s.serve()
}

// built starts the release binaries.
func built(t testing.TB, keys map[string]string) (*site, *target.Cluster) {
	return builtWith(t, target.Options{Broker: keys})
}

func builtWith(t testing.TB, o target.Options) (*site, *target.Cluster) {
	c := target.New(t, target.Binary, o)
	s := newSite(t, c.Names.Addr, c.Broker.Addr)
	s.url = strings.TrimSuffix(c.MetricsURL(), "/metrics") + "/console/"
	return s, c
}

func (s *site) advance(d time.Duration) {
	s.servers.Advance(d)
	s.clock.ahead.Add(int64(d))
}

func (s *site) until(what func() string, holds func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(150 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting for %.3000s", what())
		}
	}
}

// response is a fetched page. text is the content of <main> with whitespace collapsed.
type response struct {
	*site
	status    int
	raw, text string
	root      *dom.Node
	header    http.Header
}

func textOf(n *dom.Node) string {
	var all []string
	for d := range n.Descendants() {
		if d.Type == dom.TextNode {
			all = append(all, strings.Fields(d.Data)...)
		}
	}
	return strings.Join(all, " ")
}

func attribute(n *dom.Node, key string) string {
	for _, a := range n.Attr {
		if a.Key == key {
			return a.Val
		}
	}
	return ""
}

func (s *site) get(path string) response { return s.request(http.MethodGet, path, "") }

func (s *site) post(path, form string) response { return s.request(http.MethodPost, path, form) }

func (s *site) request(method, path, form string) response {
	req, err := http.NewRequest(method, s.url+path, strings.NewReader(form))
	require.NoError(s.t, err)
	req.Header, req.Host = s.header.Clone(), s.header.Get("Host")
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	got, err := s.browser.Do(req)
	require.NoError(s.t, err)
	defer got.Body.Close()
	raw, _ := io.ReadAll(got.Body)
	if got.Header.Get("Refresh") != "" { // the first snapshot is not ready yet
		return s.request(got.Request.Method, strings.TrimPrefix(got.Request.URL.String(), s.url), form)
	}
	a := response{site: s, status: got.StatusCode, raw: string(raw), header: got.Header}
	a.root, _ = dom.Parse(bytes.NewReader(raw))
	for n := range a.root.Descendants() {
		if n.Data == "main" {
			a.root, a.text = n, textOf(n)
			break
		}
	}
	return a
}

// await reloads a page until it matches all patterns.
func (s *site) await(path string, patterns ...string) (a response) {
	s.t.Helper()
	s.until(func() string { return fmt.Sprintf("%q in %s: %s", patterns, path, cmp.Or(a.text, a.raw)) }, func() bool {
		a = s.get(path)
		return !slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(a.text) })
	})
	return a
}

func (a response) says(status int, patterns ...string) response {
	a.t.Helper()
	require.Equal(a.t, status, a.status, a.text)
	for _, p := range patterns {
		require.Regexp(a.t, p, a.text)
	}
	return a
}

func (a response) element(kind, text string) *dom.Node {
	a.t.Helper()
	for n := range a.root.Descendants() {
		if n.Data == kind && strings.Contains(textOf(n), text) {
			return n
		}
	}
	a.t.Fatalf("no %s with %q: %.2000s", kind, text, a.text)
	return nil
}

func (a response) link(text string) string {
	a.t.Helper()
	return attribute(a.element("a", text), "href")
}
func (a response) follow(text string) response { a.t.Helper(); return a.get(a.link(text)) }

// form returns the action and the hidden fields of the first form that contains text.
func (a response) form(text string) (action, fields string) {
	a.t.Helper()
	form, all := a.element("form", text), url.Values{}
	for n := range form.Descendants() {
		if attribute(n, "type") == "hidden" {
			all.Add(attribute(n, "name"), attribute(n, "value"))
		}
	}
	return attribute(form, "action"), all.Encode()
}

func (a response) press(text string) response { a.t.Helper(); return a.post(a.form(text)) }
func (a response) confirm() response          { a.t.Helper(); return a.press("Cancel") }
