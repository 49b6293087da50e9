// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/tools/adminclient/admintest"
)

// withSecondMaster adds the master b, applies the fault, and dismisses the one finding that results.
func withSecondMaster(t *testing.T, fault func(*fixture)) *fixture {
	p := newFixture()
	p.Brokers["b:1"] = &admintest.Broker{Name: "b"}
	p.diagnose(0)
	fault(p)
	p.diagnose(time.Minute)
	require.Equal(t, "wrong broker-unavailable", p.diagnose(time.Minute))
	require.NoError(t, Dismiss(new(p.admin()), p.last.Findings[0], "operator", 0))
	require.Empty(t, p.diagnose(time.Second))
	return p
}

func TestDismissingARegisteredBrokerDoesNotDecommissionIt(t *testing.T) {
	p := withSecondMaster(t, func(p *fixture) { p.Brokers["b:1"].Down = true })
	delete(p.Brokers, "b:1")
	p.diagnose(2 * time.Minute)
	require.NotNil(t, p.last.Serving("b"))
	require.True(t, p.last.Incomplete)
}

// Every release reads and writes the same keys, so a dismissal survives an upgrade and a rollback.
func TestDismissalsKeepTheirStoredKeys(t *testing.T) {
	p := withSecondMaster(t, func(p *fixture) { delete(p.Brokers, "b:1") })
	require.Equal(t, []string{"broker-silent/b/b:1"}, slices.Collect(maps.Keys(p.KV)))

	for key, id := range map[string]string{
		"names-silent/NameServer": "all-nameservers-down/NameServer",
		"broker-silent/b/b:1":     "broker-unavailable/b/b:1",
		"producers-gone/a":        "no-producers/a",
		"stands-still/billing":    "queue-stalled/billing",
		"lag-old/lag-old":         "lag-high/lag-old",
		"lag-grows/lag-growing":   "lag-growing/lag-growing",
		"offset-beyond/billing":   "offset-out-of-range/billing",
		"route-trouble/east":      "route-stalled/east",
		"no-consumers/lag-old":    "no-consumers/lag-old",
	} {
		p := newFixture()
		p.KV = map[string]string{key: `{"by":"operator","atMs":1,"level":"wrong"}`}
		p.diagnose(0)
		require.Len(t, p.last.Dismissed, 1)
		require.Equal(t, id, p.last.Dismissed[0].ID)
		kind, _, _ := strings.Cut(id, "/")
		require.True(t, slices.ContainsFunc(slices.Concat(criticalRules, warningRules), func(r rule) bool { return r.kind == kind }), kind)
		require.NoError(t, Undismiss(new(p.admin()), id))
		require.Empty(t, p.KV)
	}
}

// Like a Java NameServer, the fake one does not report when a Broker joined.
func TestDecommissioningEndsWhenTheBrokerReturns(t *testing.T) {
	p := withSecondMaster(t, func(p *fixture) { delete(p.Brokers, "b:1") })
	require.False(t, p.last.Incomplete)
	p.Brokers["b:1"] = &admintest.Broker{Name: "b"}
	require.Empty(t, p.diagnose(time.Minute))
	delete(p.Brokers, "b:1")
	p.diagnose(time.Minute)
	require.Equal(t, "wrong broker-unavailable", p.diagnose(time.Minute))
}
