// SPDX-License-Identifier: Apache-2.0

// openmetrics.go: avoids duplicate metric families in the OpenMetrics format. That format strips _total from a
// counter's family name, which then collides with a gauge of the Go runtime.

package web

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// uniqueFamilies is a Gatherer that exposes a counter as untyped if its family name would collide with another metric.
// Series names do not change.
type uniqueFamilies struct{ prometheus.Gatherer }

func (d uniqueFamilies) Gather() ([]*dto.MetricFamily, error) {
	families, err := d.Gatherer.Gather()
	names := map[string]bool{}
	for _, f := range families {
		names[f.GetName()] = true
	}
	for _, f := range families {
		if name, ok := strings.CutSuffix(f.GetName(), "_total"); ok && names[name] && f.GetType() == dto.MetricType_COUNTER {
			f.Type = dto.MetricType_UNTYPED.Enum()
			for _, m := range f.Metric {
				m.Untyped, m.Counter = &dto.Untyped{Value: m.Counter.Value}, nil
			}
		}
	}
	return families, err
}
