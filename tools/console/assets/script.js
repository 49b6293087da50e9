// SPDX-License-Identifier: Apache-2.0
// Optional enhancements: auto-refresh, keyboard shortcuts, copy buttons, "select all", expanding rows, and times in the
// browser's time zone.
"use strict";

const byId = (id) => document.getElementById(id);
const main = byId("main");
const refreshEveryMs = Number(main.dataset.live) || 5000;
const labels = document.body.dataset;
let edited = false;

const create = (tag, properties) => Object.assign(document.createElement(tag), properties);

async function fetchPage(url) {
  const response = await fetch(url, { signal: AbortSignal.timeout(25000) });
  return [response, new DOMParser().parseFromString(await response.text(), "text/html")];
}

function addCopyButtons(parent) {
  for (const source of navigator.clipboard ? parent.querySelectorAll("[data-copy]") : []) {
    const button = create("button", { type: "button", className: "copy", textContent: labels.copy });
    button.onclick = () => navigator.clipboard.writeText(source.textContent).then(() => (button.textContent = labels.copied));
    source.after(button);
  }
}

// Shows the sections of another page below a row. Links to that page, which select a format, stay in the row.
function addExpander(row) {
  const button = create("button", { type: "button", className: "expand", ariaLabel: labels.expand, ariaExpanded: "false" });
  const below = create("tr", { className: "expanded" });
  const cell = below.appendChild(create("td", { colSpan: row.cells.length }));
  async function load(url) {
    const [, page] = await fetchPage(url).catch(() => []);
    const parts = page?.querySelectorAll("main > :not(.title)");
    if (!parts?.length) return location.assign(url);
    cell.replaceChildren(...parts);
    addCopyButtons(cell);
  }
  button.onclick = () => {
    button.ariaExpanded = String(!below.isConnected);
    if (below.isConnected) return below.remove();
    row.after(below);
    load(row.dataset.expand);
  };
  cell.onclick = (event) => {
    const link = event.target.closest('a[href^="content?"]');
    if (!link) return;
    event.preventDefault();
    load(link.href).then(() => button.focus({ preventScroll: true }));
  };
  row.querySelector("td:not(.pick)").prepend(button);
}

// Formats a Unix time at a UTC offset as 2026-01-31T13:00:00.
const formatTime = (ms, offsetMinutes) => (isNaN(ms) ? "" : new Date(ms + offsetMinutes * 60000).toISOString().slice(0, 19));
const browserOffset = (ms) => -new Date(ms).getTimezoneOffset();
const browserZone = (ms) => `UTC${browserOffset(ms) < 0 ? "-" : "+"}${formatTime(0, Math.abs(browserOffset(ms))).slice(11, 16)}`;

// If the browser's time zone is not the Broker's, shows each time in both, and gives each time field a twin.
function addBrowserTimes() {
  if (browserZone(Date.now()) === labels.zone) return;
  for (const time of main.querySelectorAll("[data-time]")) {
    const ms = Number(time.dataset.time);
    time.after(create("small", { textContent: `${formatTime(ms, browserOffset(ms)).replace("T", " ")} ${browserZone(ms)}` }));
  }
  const brokerSuffix = labels.zone.slice(3);
  const brokerOffset = -Date.parse("1970-01-01T00:00" + brokerSuffix) / 60000;
  for (const label of main.querySelectorAll("label.datetime-local")) {
    const input = label.querySelector("input");
    const title = create("span");
    const twin = create("input", { type: input.type, step: input.step });
    const follow = (fill) => {
      const ms = Date.parse(input.value + brokerSuffix);
      title.textContent = label.firstChild.textContent.replace(labels.zone, browserZone(ms || Date.now()));
      if (fill) twin.value = formatTime(ms, browserOffset(ms));
    };
    input.oninput = () => follow(true);
    twin.oninput = () => {
      input.value = formatTime(Date.parse(twin.value), brokerOffset);
      follow(false);
    };
    follow(true);
    label.after(create("label", { className: label.className }));
    label.nextSibling.append(title, twin);
  }
}

function addControls() {
  addCopyButtons(main);
  addBrowserTimes();
  main.querySelectorAll("tr[data-expand]").forEach(addExpander);
  const rows = [...main.querySelectorAll("td.pick input")];
  const all = create("input", { type: "checkbox", ariaLabel: labels.all, checked: rows.every((row) => row.checked) });
  all.onchange = () => rows.forEach((row) => (row.checked = all.checked));
  rows.forEach((row) => (row.onchange = () => (all.checked = rows.every((other) => other.checked))));
  main.querySelector("th.pick")?.appendChild(create("label")).append(all, create("span", { textContent: labels.all }));
}

// An export uses the filter that the form shows, also before it is submitted.
function updateExportLinks() {
  const filter = main.querySelector("form:not([method])");
  for (const link of filter ? main.querySelectorAll('a[href*=".csv?"], a[href*=".jsonl?"]') : []) {
    link.search = new URLSearchParams(new FormData(filter));
  }
}

// So does a change of all that match the filter.
function useShownFilter({ formData }) {
  if (formData.get("which") !== "filter") return;
  for (const [name, value] of new FormData(main.querySelector("form:not([method])"))) formData.set(name, value);
}

// A refresh would discard the focus, selection or input of the user.
function inUse() {
  const focused = document.activeElement !== main && main.contains(document.activeElement);
  return focused || edited || !getSelection().isCollapsed || main.querySelector("details[open], .expanded") !== null;
}

async function refresh(manual) {
  byId("paused").hidden = manual || !inUse();
  if (document.hidden || !byId("paused").hidden) return;
  try {
    const [response, fresh] = await fetchPage(location.href);
    if (response.status === 401) return location.reload();
    if (!response.ok) throw new Error(response.statusText);
    byId("lost").hidden = true;
    if (!manual && inUse()) return;
    document.title = fresh.title;
    byId("stamp").textContent = fresh.getElementById("stamp").textContent;
    const charts = byId("charts"); // charts.js refreshes them
    main.replaceChildren(...[...fresh.getElementById("main").childNodes].map((node) => (node.id === "charts" ? charts : node)));
    edited = false;
    addControls();
  } catch {
    byId("lost").hidden = false;
  }
}

function refreshLater() {
  setTimeout(() => refresh(false).finally(refreshLater), refreshEveryMs);
}

const live = "live" in main.dataset;
const keys = {
  "/": () => byId("search")?.focus(),
  "?": () => location.assign("help"),
  r: () => (live ? refresh(true) : location.reload()),
};

addEventListener("keydown", (event) => {
  if (!Object.hasOwn(keys, event.key) || event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, select, textarea")) return;
  event.preventDefault();
  keys[event.key]();
});
main.addEventListener("input", () => (edited = true));
main.addEventListener("input", updateExportLinks);
main.addEventListener("formdata", useShownFilter, true);
addEventListener("pageshow", updateExportLinks); // the browser restores the input of a page that the user returns to
addControls();
// On a phone the navigation scrolls sideways.
const current = document.querySelector("nav [aria-current]");
current?.parentNode.scrollTo(current.offsetLeft - (innerWidth - current.offsetWidth) / 2, 0);
if (live) refreshLater();
