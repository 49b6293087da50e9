// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/tools/adminclient/admintest"
)

func TestRouteLagAndErrorsAreReported(t *testing.T) {
	p, route := newFixture(), &admintest.Group{End: 10, Oldest: time.Second}
	p.master.Groups["ROUTE_hz_sh"] = route
	found := func() string { p.diagnose(time.Minute); return p.diagnose(time.Minute) }
	require.Equal(t, "watch no-consumers", found(), "an application may use this group name")
	p.KV = map[string]string{"name": "hz", "queues:sh:orders": "{}"}
	require.Empty(t, found())
	route.Oldest = time.Minute
	require.Equal(t, "wrong route-behind", found())
	route.Offset, p.KV["trouble:sh:orders"] = 10, "too large"
	require.Equal(t, "wrong route-stalled", found())
	require.Equal(t, []Incoming{{"sh", "orders", "too large"}}, p.last.Incoming)
}
