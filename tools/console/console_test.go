// SPDX-License-Identifier: Apache-2.0

package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/monitoring/webhook"
	"rocketd/internal/testing/testkit"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func TestMain(m *testing.M) { testkit.Main(m) }

type noBroker struct{ Broker }

func (noBroker) AdvertisedAddr() string { return "" }
func (noBroker) NameServers() []string  { return []string{admintest.Names} }
func (noBroker) Guard() *auth.Guard     { return nil }

type fakeCluster struct{ *admintest.Cluster }

func (fakeCluster) Close() error { return nil }

// largeCluster returns a console with a snapshot of 100 Brokers and 10,000 topics and groups, all lagging. One Broker
// hangs.
func largeCluster() (*Console, *admintest.Cluster) {
	cluster := &admintest.Cluster{Brokers: map[string]*admintest.Broker{}}
	for i := range 100 {
		b := &admintest.Broker{Name: fmt.Sprint("broker-", i), Groups: map[string]*admintest.Group{}}
		for n := 100 * i; n < 100*i+100; n++ {
			b.Groups[fmt.Sprint("g", n)] = &admintest.Group{End: int64(n + 1), Oldest: time.Hour}
		}
		cluster.Brokers[b.Name+":1"] = b
	}
	c := New(web.DefaultConsoleConfig(), Deps{Broker: noBroker{}, Clock: clockwork.NewRealClock()})
	c.client = fakeCluster{cluster}
	a := c.admin(context.Background(), cluster)
	a.Timeout = 50 * time.Millisecond // only the hanging Broker runs into this timeout
	before := doctor.Look(a, nil)
	cluster.Brokers["broker-0:1"].Hangs = true
	c.watcher.latest, c.watcher.viewed = doctor.Look(a, before), time.Now()
	return c, cluster
}

func get(c *Console, w http.ResponseWriter, path string) {
	r := httptest.NewRequest(http.MethodGet, "http://localhost/console/"+path, nil)
	r.RemoteAddr = "127.0.0.1:1"
	c.ServeHTTP(w, r)
}

func TestPagesOfALargeClusterAreSmallAndSendNoRequests(t *testing.T) {
	heap := testkit.HeapBytes()
	c, cluster := largeCluster()
	require.Less(t, testkit.HeapBytes()-heap, int64(32<<20))
	calls := cluster.Calls.Load()
	for path, shows := range map[string]string{
		"": "1,000 critical problems, 8,900 warnings", "?page=98": "9,801 to 9,900 of 9,900", "?grouped": "and 8,894 more", "groups": "no response from broker-0", "groups?page=1": ">g9999<",
		"groups?q=G777&sort=name": ">g7779<", "groups?page=99999999999999999999": "9,901 to 10,000", "brokers": "no response", "group?name=g1": "unknown",
	} {
		w := httptest.NewRecorder()
		get(c, w, path)
		require.True(t, strings.Contains(w.Body.String(), shows), "%s lacks %s: %.2000s", path, shows, w.Body)
		require.Less(t, w.Body.Len(), 150<<10, path)
	}
	require.Equal(t, calls, cluster.Calls.Load())
}

// BenchmarkLargeCluster reports the time of a page as a fraction of its goal, 20 ms.
func BenchmarkLargeCluster(b *testing.B) {
	heap := testkit.HeapBytes()
	c, _ := largeCluster()
	b.Logf("a snapshot takes %v and %d MiB", c.watcher.latest.Work, (testkit.HeapBytes()-heap)>>20)
	for _, path := range []string{"", "groups?page=1", "brokers"} {
		b.Run(cmp.Or(path, "overview"), func(b *testing.B) {
			for b.Loop() {
				get(c, httptest.NewRecorder(), path)
			}
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N)/0.020, "of-goal")
		})
	}
}

// BenchmarkWithoutViewer reports the CPU usage of idle polling, whose goal is 0.5 % together with BenchmarkHistorySample in
// package broker. It includes the CPU time of the simulated Brokers.
func BenchmarkWithoutViewer(b *testing.B) {
	spent := func() time.Duration {
		var used syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
		return time.Duration(used.Utime.Nano() + used.Stime.Nano())
	}
	for _, brokers := range []int{2, 100} {
		for _, alerting := range []bool{false, true} {
			b.Run(fmt.Sprintf("brokers=%d/webhook=%v", brokers, alerting), func(b *testing.B) {
				c, cluster := largeCluster()
				cluster.Brokers["broker-0:1"].Hangs, c.watcher.viewed, c.watcher.latest, c.watcher.alerting = false, time.Time{}, nil, alerting
				for i := brokers; i < 100; i++ {
					delete(cluster.Brokers, fmt.Sprint("broker-", i, ":1"))
				}
				var alerts *alerter
				if alerting {
					alerts = newAlerter(func(webhook.Alert) bool { return true }, i18n.English, zerolog.Nop())
				}
				poll, before, pauses := c.poller(b.Context(), alerts), spent(), time.Duration(0)
				for b.Loop() {
					c.watcher.latest = poll(c.watcher.latest)
					pauses += c.watcher.pause()
				}
				b.ReportMetric(100*float64(spent()-before)/float64(pauses), "%CPU")
				b.ReportMetric(pauses.Seconds()/float64(b.N), "s/pause")
			})
		}
	}
}

func TestPollingStartsWithAViewerAndSlowsDownWithoutOne(t *testing.T) {
	for work, want := range map[time.Duration][2]int64{time.Millisecond: {120, 600}, time.Second / 2: {60, 18}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWatcher(clockwork.NewRealClock(), false)
			var polls atomic.Int64
			go w.run(t.Context(), func(*doctor.Snapshot) *doctor.Snapshot {
				polls.Add(1)
				return &doctor.Snapshot{At: time.Now(), Work: work}
			})
			time.Sleep(time.Hour)
			require.Zero(t, polls.Load())
			for range 6000 { // many viewers, for ten minutes
				require.NotNil(t, w.snapshot(t.Context()))
				time.Sleep(100 * time.Millisecond)
			}
			require.InDelta(t, want[0], polls.Load(), 3)
			time.Sleep(2 * time.Minute)
			polls.Store(0)
			time.Sleep(10 * time.Hour)
			require.InDelta(t, want[1], polls.Load(), 1)
			require.Equal(t, time.Now(), w.snapshot(t.Context()).At, "a returning viewer gets a new snapshot")
		})
	}
}

func TestAnOldSnapshotGivesNoAllClear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(web.DefaultConsoleConfig(), Deps{Broker: noBroker{}, Clock: clockwork.NewRealClock()})
		cluster := &admintest.Cluster{Brokers: map[string]*admintest.Broker{"a:1": {Name: "a"}}}
		overview := func() string {
			w := httptest.NewRecorder()
			get(c, w, "")
			return w.Body.String()
		}
		c.watcher.latest = doctor.Look(c.admin(t.Context(), cluster), nil)
		time.Sleep(10 * time.Minute) // no poll completes
		require.Contains(t, overview(), "Checking the cluster…")
		require.NotContains(t, overview(), "Nothing is wrong")
		c.watcher.latest = doctor.Look(c.admin(t.Context(), cluster), c.watcher.latest)
		require.Contains(t, overview(), "Nothing is wrong")
	})
}

func TestASlowPollOfASmallClusterDoesNotPostponeAlerts(t *testing.T) {
	w := newWatcher(clockwork.NewRealClock(), true)
	w.latest = &doctor.Snapshot{Work: 2 * time.Second, Brokers: make([]*doctor.Broker, 3), Topics: make([]*doctor.Topic, 200)}
	require.Equal(t, alertingInterval, w.pause())
	w.viewed = time.Now()
	require.Equal(t, alertingInterval, w.pause(), "with a viewer")
	w.viewed = time.Time{}
	w.latest = &doctor.Snapshot{Work: 300 * time.Millisecond, Topics: make([]*doctor.Topic, 10_000)}
	require.Equal(t, 3*time.Minute, w.pause())
}

func TestMessagesInAreNotEstimatedBeforeTheRatesWereQueried(t *testing.T) {
	b := &admintest.Broker{Name: "a", Status: map[string]string{"putTps": "65.0 65.0 65.0"}}
	c := New(web.DefaultConsoleConfig(), Deps{Broker: noBroker{}, Clock: clockwork.NewRealClock()})
	c.client = fakeCluster{&admintest.Cluster{Brokers: map[string]*admintest.Broker{"a:1": b}}}
	rq := &request{Console: c, cluster: doctor.Look(c.admin(t.Context(), c.client), nil), rates: &clusterRates{}}
	require.Equal(t, tile{i18n.T("Messages in/s"), dash}, rq.messageRates(nil)[0])
}

func TestTheBrokersPageShowsArchives(t *testing.T) {
	b := &admintest.Broker{Name: "a"}
	c := New(web.DefaultConsoleConfig(), Deps{Broker: noBroker{}, Clock: clockwork.NewRealClock()})
	c.client = fakeCluster{&admintest.Cluster{Brokers: map[string]*admintest.Broker{"a:1": b}}}
	pageWith := func(report string) string {
		b.Status = map[string]string{diagnostics.Field: report}
		c.watcher.latest, c.watcher.viewed = doctor.Look(c.admin(t.Context(), c.client), nil), time.Now()
		w := httptest.NewRecorder()
		get(c, w, "brokers")
		return w.Body.String()
	}
	require.NotContains(t, pageWith(`{}`), "Archive")
	require.Regexp(t, `(?s)Archive.*s3://mq/a.*OK.*1,200.*3(\.0)? GiB.*40 days ago`,
		pageWith(`{"archive":{"location":"s3://mq/a","known":true,"objects":1200,"bytes":3221225472,"oldestMs":3456000000}}`))
	require.Regexp(t, `(?s)failing.*Access Denied`, pageWith(`{"archive":{"error":"Access Denied"}}`))
	require.Regexp(t, `(?s)damaged.*x\.rka`, pageWith(`{"archive":{"damaged":1,"damagedObject":"x.rka"}}`))
}

// slowBrowser blocks the response until release is closed.
type slowBrowser struct {
	*httptest.ResponseRecorder
	release chan struct{}
}

func (b slowBrowser) Write(p []byte) (int, error) { <-b.release; return len(p), nil }

func TestABusyConsoleRejectsRequestsAndClosesConnections(t *testing.T) {
	c, release := New(web.DefaultConsoleConfig(), Deps{Broker: noBroker{}, Clock: clockwork.NewRealClock()}), make(chan struct{})
	var browsers sync.WaitGroup
	for range maxInFlight {
		browsers.Go(func() { get(c, slowBrowser{httptest.NewRecorder(), release}, "login") })
	}
	testkit.Eventually(t, func() bool { return c.inFlight.Load() == maxInFlight }, "all requests are in flight")
	busy, free := httptest.NewRecorder(), httptest.NewRecorder()
	get(c, busy, "login")
	close(release)
	browsers.Wait()
	get(c, free, "login")
	require.Equal(t, []any{503, 200, "close"}, []any{busy.Code, free.Code, free.Header().Get("Connection")})
}

func TestNothingTurnsTextIntoMarkup(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	for _, file := range append(files, "assets/page.html", "assets/script.js", "assets/charts.html", "assets/charts.js") {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		if !strings.HasSuffix(file, "_test.go") {
			require.Empty(t, regexp.MustCompile(`template\.(HTML|JS|CSS|URL|Srcset)|text/template|<script>|(inner|outer|Adjacent)HTML`).FindString(string(source)), file)
		}
	}
}

func TestLocalhostMustLogInIfClientCertificatesAreRequired(t *testing.T) {
	w := httptest.NewRecorder()
	get(New(web.DefaultConsoleConfig(), Deps{Broker: noBroker{}, Clock: clockwork.NewRealClock(), Exclusive: true}), w, "")
	require.Equal(t, http.StatusUnauthorized, w.Code)
}
