// SPDX-License-Identifier: Apache-2.0

package curves

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/cmd/mqtools/bench"
)

// measured returns a curve with two points and the given CPU time per message at each.
func measured(costs ...float64) *curve {
	s := &series{name: "sends"}
	c := &curve{points: []int{1, 10_000}, series: []*series{s, {name: "pulls"}}}
	for point, cost := range costs {
		for _, f := range metrics {
			for _, of := range c.series {
				of.add(f.title, point, f.of(&bench.Result{PerSecond: 150_000, P99Ms: 0, CPUMicros: cost}))
			}
		}
	}
	return c
}

func TestCostIsFlatWithin15Percent(t *testing.T) {
	require.Contains(t, flatCost(measured(4, 4.5)), "From 1 to 10k topics the CPU time per message is between 4.00 and 4.50 us")
	require.Contains(t, flatCost(measured(4, 4.5)), "is met")
	require.Contains(t, flatCost(measured(4.7, 4)), "is missed")
}
