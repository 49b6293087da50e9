// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/timeseries"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// sample advances the clocks, and waits until the Broker has recorded that time.
func (s *site) sample(d time.Duration) {
	s.advance(d)
	end := cmp.Or(s.stopped, time.Now()).Add(time.Duration(s.clock.ahead.Load()) - 10*time.Second).Unix()
	s.until(func() string { return "the Broker's next sample" }, func() bool {
		h, err := adminclient.Decode[timeseries.History](s.admin.CallBroker(s.broker, adminclient.Request(protocol.GetHistory, timeseries.Query{Seconds: 3600})))
		return err == nil && h.Start+h.Step*int64(len(h.Points[timeseries.In])) >= end
	})
}

// hover moves the mouse over a chart, to a fraction of its time axis, and waits until the chart's text matches pattern.
func (b *tab) hover(title string, fraction float64, pattern string) {
	b.t.Helper()
	figure := fmt.Sprintf(`[...document.querySelectorAll("#charts figure")].find(f => f.textContent.startsWith(%q))`, title)
	var text string
	b.until(func() string { return pattern + " in " + text }, func() bool {
		var x, y float64
		at := b.eval(fmt.Sprintf(`{ const over = %s.querySelector(".u-over"); over.scrollIntoView({block: "nearest"});
			const r = over.getBoundingClientRect(); (r.left + r.width * %v) + " " + (r.top + r.height / 2) }`, figure, fraction))
		if _, err := fmt.Sscan(at, &x, &y); err != nil {
			text = at
			return false
		}
		b.call("Input.dispatchMouseEvent", object{"type": "mouseMoved", "x": x, "y": y}, nil)
		text = strings.Join(strings.Fields(b.eval(figure+".innerText")), " ")
		return regexp.MustCompile(pattern).MatchString(text)
	})
}

// lastLabelFits checks that a time label that is centered on the right edge of a plot stays within its canvas.
const lastLabelFits = `{ const [canvas, plot] = ["canvas", ".u-over"].map(name => document.querySelector("#charts " + name));
	const ruler = Object.assign(document.createElement("canvas").getContext("2d"), {font: "12px " + getComputedStyle(charts).fontFamily});
	String(canvas.getBoundingClientRect().right - plot.getBoundingClientRect().right >= ruler.measureText("00:00:00").width / 2) }`

// Each of three periods of 4 minutes has its own rate and lag, which the pointer finds again.
func TestChartsShowTheValuesUnderThePointer(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("orders", 1, "billing")
	for _, period := range []struct{ sent, committed int }{{240, 200}, {720, 250}, {120, 1073}} {
		s.commit("billing", "orders", 0, int64(period.committed)) // first, so that the lag never exceeds its final value
		adminclient.Each(make([]int, period.sent), func(n, _ int) { s.order("orders", 0, n) })
		s.sample(4 * time.Minute)
	}
	b := s.newTab()
	for name, path := range map[string]string{"cluster": "", "topic": "topic?name=orders", "group": "group?name=billing"} {
		b.open(path)
		b.hover("Lag", 0.2, `^Lag \(messages\) \d\d:\d\d:\d0 Lag 40$`)
		b.hover("Lag", 0.85, `Lag 7$`)
		b.hover("Lag", 0.5, `Lag 710$`)
		b.hover("Throughput", 0.5, `^Throughput \(messages/s\) \S+ In [0-9.]+ Delivered 0`)
		require.Contains(t, b.eval(`document.querySelectorAll("#charts [role=img]")[1].ariaLabel`), "Lag: now 7, at most 710.")
		require.Equal(t, "true", b.eval(lastLabelFits))
		b.screenshot("charts-" + name)
	}

	b.open("topic?name=orders")
	b.hover("Lag", 0.5, `Lag 710$`)
	b.eval(`document.querySelector("h1").id = "old"; refresh(true), ""`)
	b.until(func() string { return "a refresh" }, func() bool { return b.eval(`document.querySelector("h1").id`) == "" })
	b.hover("Lag", 0.2, `Lag 40$`)
	b.choose("24 h", "One point per 5 min")
	b.choose("Show as table", `Time In/s Delivered/s Lag .* 710 `)

	// not the language link: all tabs share its cookie
	b.call("Network.setExtraHTTPHeaders", object{"headers": object{"Accept-Language": "zh"}}, nil)
	b.open("")
	b.setViewport(390, "dark")
	b.hover("堆积", 0.5, `^堆积\S* \(条\) .* 710$`)
	require.Equal(t, "390", b.eval(`String(document.documentElement.scrollWidth)`))
	b.screenshot("charts-chinese-390-dark")
}
