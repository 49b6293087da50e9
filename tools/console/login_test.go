// SPDX-License-Identifier: Apache-2.0

package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/doctor"
)

// status returns the HTTP status of a page of a console without Brokers. headers alternates names and values.
func status(deps Deps, address, from string, headers ...string) int {
	deps.Clock = clockwork.NewRealClock()
	c, w, r := New(web.DefaultConsoleConfig(), deps), httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, address, nil)
	c.watcher.latest, c.watcher.viewed, r.RemoteAddr = &doctor.Snapshot{}, time.Now(), from
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	c.ServeHTTP(w, r)
	return w.Code
}

func TestASidecarIsNotLocalhost(t *testing.T) {
	for from, want := range map[string]int{"127.0.0.1:1": 200, "[::1]:1": 200, "127.0.0.6:1": 401} {
		require.Equal(t, want, status(Deps{Broker: noBroker{}}, "http://localhost/console/help", from), from)
	}
}

func TestOtherSitesMayLinkButNotLoad(t *testing.T) {
	for fetch, want := range map[[2]string]int{
		{"cross-site", "document"}: 200, {"same-origin", "empty"}: 200, {"none", "document"}: 200,
		{"cross-site", "image"}: 403, {"cross-site", "object"}: 403, {"same-site", "empty"}: 403,
	} {
		require.Equal(t, want, status(Deps{Broker: noBroker{}}, "http://localhost/console/help", "127.0.0.1:1", "Sec-Fetch-Site", fetch[0], "Sec-Fetch-Dest", fetch[1]), fetch)
	}
}

type guarded struct{ noBroker }

func (guarded) Guard() *auth.Guard { return &auth.Guard{} }

func TestAnAccountsPasswordDoesNotReplaceItsCertificate(t *testing.T) {
	deps := Deps{Broker: guarded{}, Exclusive: true}
	require.Equal(t, 403, status(deps, "http://localhost/console/login", "192.0.2.7:1"))
	require.Equal(t, 200, status(deps, "https://localhost/console/login", "192.0.2.7:1"))
	require.Equal(t, 200, status(deps, "http://localhost/console/login", "127.0.0.1:1"))
}

// faultyBroker is a cluster of one Broker that calls fault before it serves a request.
type faultyBroker struct {
	noBroker
	fakeCluster
	localAddr string // the Broker's address if it runs in the console's process
	fault     func()
}

func (b faultyBroker) AdvertisedAddr() string { return b.localAddr }

func (b faultyBroker) Handle(ctx context.Context, _ remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	return b.Call(ctx, b.localAddr, req)
}

func (b faultyBroker) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if addr != admintest.Names {
		b.fault()
	}
	return b.fakeCluster.Call(ctx, addr, req)
}

func (b faultyBroker) run(t *testing.T) (c *Console, log *testkit.LogBuffer) {
	b.Cluster, log = &admintest.Cluster{
		Brokers: map[string]*admintest.Broker{"a:1": {Name: "a", Groups: map[string]*admintest.Group{"g": {}}}},
	}, new(testkit.LogBuffer)
	c = New(web.DefaultConsoleConfig(), Deps{Broker: b, Clock: clockwork.NewRealClock(), Log: zerolog.New(log)})
	require.NoError(t, c.client.Close())
	c.client = b
	go c.Run(t.Context())
	return c, log
}

func open(c *Console, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	get(c, w, path)
	return w
}

func TestAHangingLocalBrokerIsAFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		c, _ := faultyBroker{localAddr: "a:1", fault: func() {
			if hangs.Load() { // like blocked disk I/O, which ignores deadlines
				<-t.Context().Done()
			}
		}}.run(t)
		require.Contains(t, open(c, "").Body.String(), "Nothing is wrong")
		hangs.Store(true)
		time.Sleep(50 * time.Second)
		require.Contains(t, open(c, "").Body.String(), "does not respond")
	})
}

func TestACanceledRequestDoesNotCallTheLocalBroker(t *testing.T) {
	c, _ := faultyBroker{localAddr: "a:1", fault: func() { t.Error("the Broker received a request") }}.run(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := c.transport(nil).Call(ctx, "a:1", &protocol.Command{})
	require.ErrorIs(t, err, context.Canceled)
}

func TestAPanicFailsAPageOrAPollButNotTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		c, log := faultyBroker{fault: func() {
			if broken.Load() {
				panic("a malformed response")
			}
		}}.run(t)
		require.Equal(t, 200, open(c, "").Code)
		broken.Store(true)
		require.Equal(t, 500, open(c, "group?name=g").Code)
		require.Regexp(t, "a malformed response.*login_test.go", log.String())
		time.Sleep(10 * time.Second)
		require.Equal(t, 503, open(c, "").Code, "stale data must not be shown as current")
		broken.Store(false)
		time.Sleep(2 * time.Minute)
		require.Equal(t, 200, open(c, "").Code)
	})
}
