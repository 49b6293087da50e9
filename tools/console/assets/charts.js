// SPDX-License-Identifier: Apache-2.0
// Draws charts.json (charts.go) with uPlot. A legend shows the values under the pointer, or else the newest ones.
"use strict";

(() => {
  const box = document.getElementById("charts");
  const [plotsBox, notesBox, failedBox] = [".plots", ".notes", "p.failed"].map((selector) => box.querySelector(selector));
  const height = 170;
  const minPoints = 12; // the time axis is at least this long
  const plots = new Map(); // by title
  let data;

  const color = (name) => getComputedStyle(box).getPropertyValue(`--${name}`);
  const element = (tag, className, textContent = "") => Object.assign(document.createElement(tag), { className, textContent });
  const number = (v, options) => v.toLocaleString("en", options);

  function format(chart, v, onAxis) {
    if (v == null) return "–";
    if (chart.format === "percent") return `${number(v, { maximumFractionDigits: 1 })} %`;
    if (chart.format === "bytes") {
      const power = Math.min(Math.floor(Math.log2(Math.max(v, 1)) / 10), 4);
      return `${number(v / 1024 ** power, { maximumSignificantDigits: 3 })} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
    }
    if (onAxis) return number(v, { notation: "compact", maximumSignificantDigits: 3 });
    return number(v, v < 100 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 });
  }

  // The x values are shifted to the Broker's time zone, and then treated as UTC.
  const clock = (x, withSeconds) => new Date(x * 1000).toISOString().slice(11, withSeconds ? 19 : 16);

  function showValues({ plot, chart, when, values }) {
    const i = Math.min(plot.cursor.idx ?? Infinity, plot.data[0].length - 1);
    if (i < 0) return;
    when.textContent = `${clock(plot.data[0][i], data.step < 60)} ${data.without[i]}`;
    values.forEach((value, line) => (value.textContent = format(chart, plot.data[line + 1][i])));
  }

  // Sums that lack a Broker get a tinted background.
  function tintIncomplete(plot) {
    const { ctx, bbox } = plot;
    ctx.save();
    ctx.fillStyle = color("watch-tint");
    plot.data[0].forEach((x, i) => {
      if (!data.without[i]) return;
      const [left, right] = [x - data.step / 2, x + data.step / 2].map((edge) => Math.min(Math.max(plot.valToPos(edge, "x", true), bbox.left), bbox.left + bbox.width));
      ctx.fillRect(Math.floor(left), bbox.top, Math.ceil(right - left) + 1, bbox.height);
    });
    ctx.restore();
  }

  // A point between two gaps has no line, so it is drawn as a dot.
  const isolated = (plot, line) => plot.data[line].flatMap((v, i, all) => (v != null && all[i - 1] == null && all[i + 1] == null ? [i] : []));

  function options(entry, width) {
    const { chart } = entry;
    const axis = { stroke: () => color("soft"), grid: { stroke: () => color("line"), width: 1 }, ticks: { show: false }, font: `12px ${getComputedStyle(box).fontFamily}` };
    const ruler = Object.assign(document.createElement("canvas").getContext("2d"), { font: axis.font });
    const labelWidth = (label) => Math.ceil(ruler.measureText(label).width); // a time label is centered on its tick, which can be at the right edge
    const powers = (base, count, steps) => Array.from({ length: count }, (_, power) => steps.map((step) => step * base ** power)).flat();
    const increments = chart.format === "bytes" ? powers(2, 44, [1]) : chart.lines[0].metric === "lag" ? powers(10, 14, [1, 2, 5]) : undefined;
    return {
      width, height, padding: [8, labelWidth("00:00:00") / 2 + 2, 0, 0], legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, sync: { key: "charts" } },
      scales: {
        x: { time: false, range: (plot) => [Math.min(plot.data[0][0], plot.data[0].at(-1) - minPoints * data.step), plot.data[0].at(-1)] },
        y: { range: (plot, min, max) => [0, chart.format === "percent" ? 100 : max > 0 ? max * 1.1 : 1] },
      },
      axes: [
        { ...axis, size: 28, space: 70, incrs: [30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200], values: (plot, xs, _, __, step) => xs.map((x) => clock(x, step < 60)) },
        { ...axis, size: (plot, labels) => Math.max(58, ...(labels ?? []).map((label) => labelWidth(label) + 8)), ...(increments && { incrs: increments }), values: (plot, ys) => ys.map((y) => format(chart, y, true)) },
      ],
      series: [{}, ...chart.lines.map(({ metric }, line) => {
        const stroke = () => color(`line-${metric}`);
        return { stroke, width: 2, dash: [[], [7, 4], [2, 4]][line], points: { show: false, filter: isolated, size: 6, fill: stroke } };
      })],
      hooks: { setCursor: [() => entry.plot && showValues(entry)], drawClear: [tintIncomplete] },
    };
  }

  function create(chart, columns) {
    const entry = { chart, when: element("span", "when"), values: chart.lines.map(() => element("b", "")), canvas: element("div", "plot") };
    const [figure, caption, legend] = [element("figure", ""), element("figcaption", "", `${chart.title} `), element("div", "legend")];
    caption.append(element("span", "unit", `(${chart.unit})`), entry.when);
    chart.lines.forEach(({ metric, label }, line) => {
      legend.appendChild(element("span", `key ${metric} dash${line}`, `${label} `)).append(entry.values[line]);
    });
    entry.canvas.role = "img";
    figure.append(caption, entry.canvas, legend);
    plotsBox.append(figure);
    entry.plot = new uPlot(options(entry, entry.canvas.clientWidth), columns, entry.canvas);
    new ResizeObserver(() => entry.canvas.clientWidth && entry.plot.setSize({ width: entry.canvas.clientWidth, height })).observe(entry.canvas);
    return entry;
  }

  function draw() {
    const shape = (charts) => charts.flatMap((chart) => chart.lines.map((line) => line.metric)).join();
    if (shape(data.charts) !== shape([...plots.values()].map((entry) => entry.chart))) {
      plots.forEach((entry) => entry.plot.destroy());
      plots.clear();
      plotsBox.replaceChildren();
    }
    const times = data.without.map((_, i) => data.start + data.zoneOffset + i * data.step);
    for (const chart of data.charts) {
      const columns = [times, ...chart.lines.map((line) => line.values.map((v) => (v < 0 ? null : v)))];
      if (!plots.has(chart.title)) plots.set(chart.title, create(chart, columns));
      const entry = plots.get(chart.title);
      entry.plot.setData(columns);
      entry.canvas.ariaLabel = `${chart.title} (${chart.unit}). ${chart.summary}`;
      showValues(entry);
    }
    notesBox.replaceChildren(...data.notes.map((note) => element("li", "", note)));
  }

  async function load() {
    try {
      const response = await fetch(box.dataset.src, { signal: AbortSignal.timeout(25000) });
      if (!response.ok) throw new Error(response.statusText);
      data = await response.json();
      failedBox.hidden = true;
    } catch {
      failedBox.hidden = false;
      return;
    }
    draw();
  }

  async function keepLoading() {
    if (!document.hidden || !data) await load();
    setTimeout(keepLoading, !data?.charts.length ? 2000 : Math.min(data.step, 60) * 1000);
  }

  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => plots.forEach((entry) => entry.plot.redraw()));
  keepLoading();
})();
