// SPDX-License-Identifier: Apache-2.0

// charts.go: the charts of the cluster, a topic or a consumer group. A page contains only a placeholder, so it sends no
// request for them; assets/charts.js fetches charts.json and draws it with uPlot. The page "charts" is the text alternative.

package console

import (
	"encoding/json" //nolint:depguard // browsers read standard JSON
	"net/http"
	"slices"
	"strings"
	"time"

	"rocketd/internal/model/timeseries"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// chartRange is a time range that the user can select.
type chartRange struct {
	name    string
	label   i18n.Phrase
	seconds int64
}

var chartRanges = []chartRange{{"1h", i18n.T("{1} h", 1), 3600}, {"6h", i18n.T("{1} h", 6), 6 * 3600}, {"24h", i18n.T("{1} h", 24), 24 * 3600}}

func (rq *request) chartRange() chartRange {
	return chartRanges[max(slices.IndexFunc(chartRanges, func(r chartRange) bool { return r.name == rq.form.Get("range") }), 0)]
}

var lineLabels = map[timeseries.Metric]i18n.Phrase{
	timeseries.In: i18n.T("In"), timeseries.Delivered: i18n.T("Delivered"), timeseries.Consumed: i18n.T("Consumed"),
	timeseries.Failed: i18n.T("Failed deliveries"), timeseries.Rejected: i18n.T("Failed sends"), timeseries.Lag: i18n.T("Lag"),
	timeseries.Written: i18n.T("Written"), timeseries.Disk: i18n.T("Fullest disk"),
}

// chart defines one chart. It shows only those metrics that exist for the selected topic, group or cluster.
type chart struct {
	title, unit i18n.Phrase
	format      string // how to show a value: "bytes", "percent", or "" for a number
	metrics     []timeseries.Metric
}

var charts = []chart{
	{i18n.T("Throughput"), i18n.T("messages/s"), "", []timeseries.Metric{timeseries.In, timeseries.Delivered, timeseries.Consumed}},
	{i18n.T("Lag"), i18n.T("messages"), "", []timeseries.Metric{timeseries.Lag}},
	{i18n.T("Failures"), i18n.T("per second"), "", []timeseries.Metric{timeseries.Failed, timeseries.Rejected}},
	{i18n.T("Disk writes"), i18n.T("per second"), "bytes", []timeseries.Metric{timeseries.Written}},
	{i18n.T("Disk usage"), i18n.T("percent"), "percent", []timeseries.Metric{timeseries.Disk}},
}

func (c chart) value(v float32) any {
	switch {
	case v < 0:
		return dash.Text
	case c.format == "bytes":
		return i18n.Bytes(v)
	case c.format == "percent":
		return i18n.T("{1} %", float64(v))
	case c.metrics[0] == timeseries.Lag:
		return int64(v)
	}
	return float64(v)
}

// chartsBox is the placeholder on a page into which the browser draws the charts.
type chartsBox struct {
	Data, Table string // the URLs of charts.json and of the text alternative
	Ranges      []rangeLink
}

type rangeLink struct {
	cell
	Current bool
}

// chartsOf returns the chart placeholder for a topic or a group, or for the cluster if both are empty.
func (rq *request) chartsOf(topic, group string) *chartsBox {
	current := rq.chartRange()
	subject := []string{"topic", topic, "group", group, "range", current.name}
	box := &chartsBox{Data: pageURL("charts.json", subject...), Table: pageURL("charts", subject...)}
	for _, r := range chartRanges {
		box.Ranges = append(box.Ranges, rangeLink{cell{Text: r.label, Link: rq.with("range", r.name) + "#charts"}, r.name == current.name})
	}
	return box
}

// chartHistory returns the history of the request's topic or group, or of the cluster, and a link to its page.
func (rq *request) chartHistory() (*history, cell, error) {
	q := timeseries.Query{Topic: rq.form.Get("topic"), Group: rq.form.Get("group"), Seconds: rq.chartRange().seconds}
	subject, brokers := cell{Text: i18n.T("Overview"), Link: "./"}, rq.cluster.AllServing()
	var names []string
	switch {
	case q.Topic != "":
		t, err := rq.findTopic(q.Topic)
		if err != nil {
			return nil, subject, err
		}
		if t.System {
			return nil, subject, reject(http.StatusNotFound, i18n.T("Brokers record no history of system topics."))
		}
		for _, p := range t.Parts {
			names = append(names, p.Broker.Name)
		}
		// keep unreachable Brokers, which may have the topic
		subject, brokers = topicLink(t.Name), slices.DeleteFunc(brokers, responds)
	case q.Group != "":
		g, err := rq.findGroup(q.Group)
		if err != nil {
			return nil, subject, err
		}
		subject, brokers = groupLink(g.Name), append(slices.DeleteFunc(brokers, responds), g.Brokers...)
	}
	for _, b := range brokers {
		names = append(names, b.Name)
	}
	h := rq.queryHistory(q, names)
	if extra := len(h.notes) - maxChartNotes; extra > 0 {
		h.notes = append(h.notes[:maxChartNotes], i18n.T("and {1} more", extra))
	}
	if len(h.without) == 0 {
		h.notes = append(h.notes, i18n.T("No data yet."))
	}
	return h, subject, nil
}

const maxChartNotes = 8

func responds(b *doctor.Broker) bool { return b.Err == nil }

func (h *history) withoutText(i int) any {
	if len(h.without[i]) == 0 || !h.hasData(i) {
		return nil
	}
	return i18n.T("without {1}", shortList(h.without[i]))
}

func (h *history) resolution() i18n.Phrase {
	return i18n.T("One point per {1}: the average of rates, the maximum of lag and disk usage. Times are {2}.", time.Duration(h.step)*time.Second, i18n.Zone(h.timeOf(0)))
}

// The body of charts.json. All texts are translated.
type (
	chartsJSON struct {
		Start int64 `json:"start"`
		Step  int64 `json:"step"`
		// UTC offset in seconds of the Broker's time zone, in which times are shown
		ZoneOffset int         `json:"zoneOffset"`
		Without    []string    `json:"without"` // for each point, the Brokers whose data is missing from it
		Notes      []string    `json:"notes"`
		Charts     []chartJSON `json:"charts"`
	}
	chartJSON struct {
		Title   string     `json:"title"`
		Unit    string     `json:"unit"`
		Format  string     `json:"format"`
		Summary string     `json:"summary"` // a text description of the chart, for screen readers
		Lines   []lineJSON `json:"lines"`
	}
	lineJSON struct {
		Metric timeseries.Metric `json:"metric"`
		Label  string            `json:"label"`
		Values []float32         `json:"values"` // the data points; a negative value means no data
	}
)

func (rq *request) chartsData() (*page, error) {
	h, _, err := rq.chartHistory()
	if err != nil {
		return nil, err
	}
	translate := languageOf(rq.r).Text
	body := chartsJSON{Start: h.start, Step: h.step, Without: []string{}, Charts: []chartJSON{}}
	_, body.ZoneOffset = rq.Clock.Now().Zone()
	for i := range h.without {
		body.Without = append(body.Without, translate(h.withoutText(i)))
	}
	for _, note := range append(h.notes, h.resolution()) {
		body.Notes = append(body.Notes, translate(note))
	}
	for _, c := range charts {
		drawn := chartJSON{Title: translate(c.title), Unit: translate(c.unit), Format: c.format}
		var summaries []string
		for _, metric := range c.metrics {
			if values := h.points[metric]; len(values) > 0 {
				drawn.Lines = append(drawn.Lines, lineJSON{metric, translate(lineLabels[metric]), values})
				summaries = append(summaries, translate(i18n.T("{1}: now {2}, at most {3}.", lineLabels[metric], c.value(values[len(values)-1]), c.value(slices.Max(values)))))
			}
		}
		if drawn.Summary = strings.Join(summaries, " "); drawn.Lines != nil {
			body.Charts = append(body.Charts, drawn)
		}
	}
	encoded, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	rq.w.Header().Set("Content-Type", "application/json")
	_, _ = rq.w.Write(encoded) // the browser may have disconnected
	return nil, nil
}

// chartsTable is the text alternative to the charts: a table of their data points, newest first.
func (rq *request) chartsTable() (*page, error) {
	h, subject, err := rq.chartHistory()
	if err != nil {
		return nil, err
	}
	p := &page{Title: subject.Text, Lead: i18n.T("History"), Actions: []cell{subject}}
	for _, r := range chartRanges {
		p.Actions = append(p.Actions, cell{Text: r.label, Link: rq.with("range", r.name)})
	}
	for _, note := range h.notes {
		p.notice(doctor.Warning, note)
	}
	s := section{Lead: h.resolution(), Columns: []column{textColumn(i18n.T("Time"))}}
	from, end := rq.pageRange(&s, int64(len(h.without)))
	newest := len(h.without) - 1 - int(from)
	for i := range int(end - from) {
		s.add(cell{Text: h.timeOf(newest - i), Note: h.withoutText(newest - i)})
	}
	for _, c := range charts {
		for _, metric := range c.metrics {
			values := h.points[metric]
			if values == nil {
				continue
			}
			label := lineLabels[metric]
			if !metric.IsGauge() {
				label = i18n.T("{1}/s", label)
			}
			s.Columns = append(s.Columns, numberColumn(label))
			for i := range s.Rows {
				s.Rows[i].Cells = append(s.Rows[i].Cells, text(c.value(values[newest-i])))
			}
		}
	}
	p.add(s)
	return p, nil
}
