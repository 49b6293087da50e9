// SPDX-License-Identifier: Apache-2.0

package web

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// Series above the limit are dropped and counted, and the same ones are kept in every scrape.
func TestTooManySeries(t *testing.T) {
	registry := prometheus.NewRegistry()
	topics := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "x"}, []string{"topic"})
	registry.MustRegister(topics)
	for i, topic := range []string{"c", "a", "d", "b", "e"} {
		topics.WithLabelValues(topic).Set(1)
		families, err := limited{registry, 2}.Gather()
		require.NoError(t, err)
		require.Len(t, families[0].Metric, min(i+1, 2))
		if i < 2 {
			require.Len(t, families, 1)
			continue
		}
		require.Equal(t, "a", families[0].Metric[0].Label[0].GetValue())
		require.Equal(t, "rocketd_dropped_series", families[1].GetName())
		require.Equal(t, "x", families[1].Metric[0].Label[0].GetValue())
		require.EqualValues(t, i-1, families[1].Metric[0].Gauge.GetValue())
	}
}
