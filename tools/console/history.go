// SPDX-License-Identifier: Apache-2.0

// history.go: queries all Brokers for the metrics history of a topic, a consumer group or the cluster, and sums it.
// Missing data never counts as zero: the chart names the Broker that lacks it, or has a gap.

package console

import (
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/timeseries"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// brokerHistory is the metrics history that one Broker returned.
type brokerHistory struct {
	*timeseries.History // nil if err is set
	broker              *doctor.Broker
	err                 error
}

// history is a metrics history summed over all Brokers. Point i covers step seconds from the Unix time start+i*step.
type history struct {
	start, step int64
	points      map[timeseries.Metric][]float32
	without     [][]string // for each point, the broker names that have no data for it
	notes       []i18n.Phrase
}

func (rq *request) queryHistory(q timeseries.Query, names []string) *history {
	var parts []brokerHistory
	for _, b := range rq.cluster.Brokers {
		if slices.Contains(names, b.Name) {
			parts = append(parts, brokerHistory{broker: b})
		}
	}
	adminclient.Each(parts, func(i int, p brokerHistory) {
		parts[i].History, parts[i].err = adminclient.Decode[timeseries.History](rq.CallBroker(p.broker.Addr, adminclient.Request(protocol.GetHistory, q)))
	})
	return addHistories(parts, rq.Clock.Now().Unix(), q.Seconds)
}

// minStep and maxStep bound the seconds between a Broker's data points. Each interval divides the larger ones.
const minStep, maxStep = 10, 3600

// usable validates a Broker's history and, if it cannot be used, adds a note with the reason. The numbers are
// untrusted, because anybody can register a Broker.
func (h *history) usable(p brokerHistory) bool {
	name := p.broker.Name
	if p.broker.ID != adminclient.MasterID {
		name += " (" + p.broker.Addr + ")"
	}
	switch {
	case adminclient.CodeOf(p.err) == protocol.RequestCodeNotSupported:
		h.notes = append(h.notes, i18n.T("{1} is not included: it records no history (Java Broker).", name))
	case p.err != nil:
		h.notes = append(h.notes, i18n.T("{1} is not included: {2}", name, p.err))
	case p.OverLimit:
		h.notes = append(h.notes, i18n.T("{1} is not included: it records at most 10,000 active topics and 10,000 active groups.", name))
	case p.Step < minStep || maxStep%p.Step != 0 || p.Start < 0 || p.Start%p.Step != 0:
		h.notes = append(h.notes, i18n.T("{1} is not included: {2}", name, i18n.T("invalid response")))
	default:
		return true
	}
	return false
}

func addHistories(all []brokerHistory, now, seconds int64) *history {
	h := &history{step: minStep, points: map[timeseries.Metric][]float32{}}
	var parts []brokerHistory
	masters := map[string]brokerHistory{} // each broker name's master; History is nil if it did not respond
	for _, p := range all {
		if _, known := masters[p.broker.Name]; !known {
			masters[p.broker.Name] = brokerHistory{}
		}
		// skip a former master, which sorts after the current one
		if !h.usable(p) || p.Master && masters[p.broker.Name].History != nil {
			continue
		}
		if parts, h.step = append(parts, p), max(h.step, p.Step); p.Master {
			masters[p.broker.Name] = p
		}
	}
	h.start = (now - seconds) / h.step * h.step
	count := int((now - h.start + h.step - 1) / h.step)
	for _, p := range parts {
		for metric := range p.Points {
			h.add(metric, h.resample(p, metric, count))
		}
	}
	h.without = make([][]string, count)
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		for i, v := range h.resample(masters[name], timeseries.Lag, count) {
			if v < 0 {
				h.without[i] = append(h.without[i], name)
			}
		}
	}
	h.trim()
	h.noteGaps(masters)
	return h
}

// resample converts one Broker's data points to the interval that the summed history uses.
func (h *history) resample(p brokerHistory, metric timeseries.Metric, count int) []float32 {
	values, samples := slices.Repeat([]float32{timeseries.Gap}, count), make([]float32, count)
	if p.History == nil {
		return values
	}
	for n, v := range p.Points[metric] {
		at := p.Start + int64(n)*p.Step - h.start
		if at < 0 || at/h.step >= int64(count) || v < 0 {
			continue
		}
		i := at / h.step
		if samples[i]++; samples[i] == 1 || metric.IsGauge() {
			values[i] = max(values[i], v)
		} else {
			values[i] += (v - values[i]) / samples[i]
		}
	}
	return values
}

func (h *history) add(metric timeseries.Metric, values []float32) {
	if _, shown := lineLabels[metric]; !shown {
		return
	}
	sum := h.points[metric]
	if sum == nil {
		h.points[metric] = values
		return
	}
	for i, v := range values {
		if metric == timeseries.Disk || v < 0 || sum[i] < 0 {
			sum[i] = max(sum[i], v)
		} else {
			sum[i] += v
		}
	}
}

func (h *history) hasData(i int) bool {
	for _, values := range h.points {
		if values[i] >= 0 {
			return true
		}
	}
	return false
}

// trim drops the empty points at the start, and the newest points that some Brokers have not recorded yet.
func (h *history) trim() {
	const maxSampleDelay = 70 // seconds; a large Broker takes a sample once a minute
	from, end := 0, len(h.without)
	settled := max(end-1-int(maxSampleDelay/h.step), 1)
	fewest := len(slices.MinFunc(h.without[settled-1:], func(a, b []string) int { return len(a) - len(b) }))
	for end > settled && (!h.hasData(end-1) || len(h.without[end-1]) > fewest) {
		end--
	}
	for from < end && !h.hasData(from) {
		from++
	}
	h.start, h.without = h.start+int64(from)*h.step, h.without[from:end]
	for metric, values := range h.points {
		h.points[metric] = values[from:end]
	}
	if from > 0 && from < end {
		h.notes = append(h.notes, i18n.T("No data before {1}: history begins when a Broker starts.", h.timeOf(0)))
	}
}

func (h *history) timeOf(i int) time.Time { return time.Unix(h.start+int64(i)*h.step, 0) }

// noteGaps adds a note for each master with the last period for which it has no data.
func (h *history) noteGaps(masters map[string]brokerHistory) {
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		lacks := func(i int) bool { return slices.Contains(h.without[i], name) }
		last := len(h.without) - 1
		for last >= 0 && !lacks(last) {
			last--
		}
		if last < 0 || masters[name].History == nil {
			continue
		}
		from := last
		for from > 0 && lacks(from-1) {
			from--
		}
		h.notes = append(h.notes, i18n.T("{1} has no data from {2} to {3}.", name, h.timeOf(from), h.timeOf(last+1)))
	}
}
