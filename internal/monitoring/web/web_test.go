// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// part is a Part that is ready if its text is empty.
type part string

func (p *part) CheckReady() error {
	if *p == "" {
		return nil
	}
	return errors.New(string(*p))
}

// anyPort listens on a free loopback port, ignoring the configured address.
func anyPort(network, _ string) (net.Listener, error) { return net.Listen(network, "127.0.0.1:0") }

// serve runs a server and returns its base URL.
func serve(t *testing.T, s *Server) (url string) {
	t.Helper()
	return serveAs(t, s, DefaultExporterConfig())
}

func serveAs(t *testing.T, s *Server, cfg ExporterConfig) (url string) {
	t.Helper()
	require.NoError(t, s.Listen(cfg, "", anyPort))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	return "http://" + s.listener.Addr().String()
}

// fetch returns the status and body of a response.
func fetch(t *testing.T, method, url string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	require.NoError(t, err)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

// lagging is a Part that is ready, but not in sync.
type lagging struct{ part }

func (*lagging) CheckInSync(context.Context) error { return errors.New("this slave is behind") }

func TestOnlyReadyzWithSyncChecksReplication(t *testing.T) {
	s := New(zerolog.Nop())
	s.Add(new(part))
	s.Add(new(lagging))
	url := serve(t, s)
	status, _ := fetch(t, "GET", url+"/readyz")
	require.Equal(t, 200, status)
	status, text := fetch(t, "GET", url+"/readyz?sync")
	require.Equal(t, 503, status)
	require.Equal(t, "this slave is behind\n", text)
}

func TestHealthAndMetrics(t *testing.T) {
	s := New(zerolog.Nop())
	first, second := part(""), part("the disk is full")
	s.Add(&first)
	s.Add(&second)
	s.Metrics().MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "x", ConstLabels: prometheus.Labels{"topic": "a\"\n\\b"}}, func() float64 { return 7 }))
	url := serve(t, s)
	for _, c := range []struct {
		method, path string
		status       int
		text         string
	}{
		{"GET", "/healthz", 200, "ok\n"},
		{"GET", "/readyz", 503, "the disk is full\n"},
		{"HEAD", "/readyz", 503, ""},
		{"GET", "/nothing", 404, "404 page not found\n"},
		{"POST", "/healthz", 405, "only GET and HEAD are served\n"},
		{"DELETE", "/metrics", 405, "only GET and HEAD are served\n"},
		{"GET", "/metrics?name[]=x", 200, "# HELP x \n# TYPE x gauge\nx{topic=\"a\\\"\\n\\\\b\"} 7\n"},
	} {
		status, text := fetch(t, c.method, url+c.path)
		require.Equal(t, c.status, status, c.path)
		require.Equal(t, c.text, text, c.path)
	}
	second = ""
	status, _ := fetch(t, "GET", url+"/readyz")
	require.Equal(t, 200, status)
	_, text := fetch(t, "GET", url+"/metrics")
	require.Contains(t, text, "\ngo_goroutines ")
	_, text = fetch(t, "GET", url)
	require.Contains(t, text, "/readyz")
}

// Mounted handlers accept any method, and are served even if metrics are disabled.
func TestMountedPages(t *testing.T) {
	s := New(zerolog.Nop())
	s.Mount("/console/", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { writeText(w, http.StatusOK, r.Method+" "+r.URL.Path) }))
	cfg := DefaultExporterConfig()
	cfg.MetricsExporterType = Disable
	url := serveAs(t, s, cfg)
	for path, want := range map[string]int{"/console/topics": 200, "/metrics": 404, "/healthz": 405} {
		status, text := fetch(t, "POST", url+path)
		require.Equal(t, want, status, path)
		if status == http.StatusOK {
			require.Equal(t, "POST /console/topics\n", text)
		}
	}
}

// A connection above the limit is closed, and closing idle connections frees their slots.
func TestOtherHostsReachOnlyExposedPages(t *testing.T) {
	s := New(zerolog.Nop())
	s.Mount(ConsolePath, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.ExposeMounted()
	require.NoError(t, s.Listen(DefaultExporterConfig(), "", func(network, addr string) (net.Listener, error) {
		require.Equal(t, ":5557", addr)
		return anyPort(network, addr)
	}))
	defer s.listener.Close()
	for request, want := range map[[2]string]int{
		{"192.0.2.7:1", "/console/topics"}: 200, {"192.0.2.7:1", "/"}: 200, {"192.0.2.7:1", "/metrics"}: 403, {"192.0.2.7:1", "/readyz"}: 403, {"[::1]:1", "/metrics"}: 200,
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, request[1], nil)
		r.RemoteAddr = request[0]
		s.handler().ServeHTTP(w, r)
		require.Equal(t, want, w.Code, request)
	}
}

func TestManyConnections(t *testing.T) {
	url := serve(t, New(zerolog.Nop()))
	var idle []net.Conn
	for range maxConnections {
		c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
		require.NoError(t, err)
		idle = append(idle, c)
	}
	began := time.Now()
	more, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	require.NoError(t, err)
	_, _ = io.ReadAll(more) // returns when the server closes or resets the connection
	require.Less(t, time.Since(began), headerTimeout, "the excess connection is closed at once")
	require.NoError(t, more.Close())
	for _, c := range idle {
		require.NoError(t, c.Close())
	}
	testkit.Eventually(t, func() bool {
		resp, err := http.Get(url + "/healthz")
		return err == nil && resp.Body.Close() == nil
	}, "there is room again")
	http.DefaultClient.CloseIdleConnections()
}

// Shutdown lets a request in flight finish.
func TestShutdownWaitsForRequestsInFlight(t *testing.T) {
	s := New(zerolog.Nop())
	scraping, release := make(chan struct{}), make(chan struct{})
	s.Metrics().MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "x"}, func() float64 {
		close(scraping)
		<-release
		return 7
	}))
	require.NoError(t, s.Listen(DefaultExporterConfig(), "", anyPort))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	addr := s.listener.Addr().String()
	go func() {
		<-scraping
		stop()
		for { // until the port is closed
			c, err := net.Dial("tcp", addr)
			if err != nil {
				break
			}
			_ = c.Close()
		}
		close(release)
	}()
	_, text := fetch(t, "GET", "http://"+addr+"/metrics?name[]=x")
	require.Contains(t, text, "\nx 7\n")
	require.NoError(t, <-ended)
}

// A request with a large unwanted body gets its response, followed by a clean close instead of a reset.
func TestRejectedBodyStillGetsResponse(t *testing.T) {
	c, err := net.Dial("tcp", strings.TrimPrefix(serve(t, New(zerolog.Nop())), "http://"))
	require.NoError(t, err)
	defer func() { _ = c.Close() }()
	_, err = io.WriteString(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10000000\r\n\r\n"+strings.Repeat("x", 100_000))
	require.NoError(t, err)
	resp, err := io.ReadAll(c)
	require.NoError(t, err)
	require.Contains(t, string(resp), "only GET and HEAD are served")
}

// A port in use is an error only with metricsExporterType=PROM.
func TestPortInUse(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = taken.Close() }()
	cfg := DefaultExporterConfig()
	cfg.MetricsPromExporterPort = int32(taken.Addr().(*net.TCPAddr).Port)
	s := New(zerolog.Nop())
	require.NoError(t, s.Listen(cfg, "", net.Listen))
	require.NoError(t, s.Run(t.Context()), "there is nothing to serve")
	cfg.MetricsExporterType = Prom
	err = s.Listen(cfg, "127.0.0.1", net.Listen)
	require.EqualError(t, err, "metricsPromExporterPort="+cfg.addr("127.0.0.1")[len("127.0.0.1:"):]+": the address "+taken.Addr().String()+" is already in use")
	require.ErrorContains(t, s.Listen(cfg, "192.0.2.1", net.Listen), "metricsPromExporterHost is empty, and 192.0.2.1:")
	cfg.MetricsPromExporterHost = "192.0.2.1"
	require.ErrorContains(t, s.Listen(cfg, "", net.Listen), "metricsPromExporterHost=192.0.2.1, metricsPromExporterPort=")
	cfg.MetricsExporterType = Disable
	require.NoError(t, s.Listen(cfg, "", nil))
}
