// Polls the server and draws the view that the URL names.

import { Resource } from "./api.js";
import { GPU_FIGURES, chart, clearCursor, loadFigure } from "./chart.js";
import { h, patch } from "./dom.js";
import { eventTable, gapNotice } from "./events.js";
import { count, dateTime, duration, naturalOrder, plural, preciseClock } from "./format.js";
import { gpuCards, gpuTable, isListed, selectedGpuState } from "./gpus.js";
import { hostPage } from "./host.js";
import { hostTable } from "./hosts.js";
import { jobCards, jobTable, userTotals } from "./jobs.js";
import { grid, hasRooms, roomMap } from "./map.js";
import { DAY, hostRange, rangeButtons, requestedSeconds, selectedRange } from "./ranges.js";
import { link, reloadRoute, route, setOptions } from "./route.js";
import { matchingGpus, selectedSubset, summaryCards } from "./summary.js";
import { placeholder, select } from "./widgets.js";

/** @import { Details, EventLog, Host, Jobs, Overview, Trends, Usage } from "./api.js" */
/** @import { Child } from "./dom.js" */

/**
 * What a view shows below its filter.
 * @typedef {object} Listing
 * @property {string} noun What one row is.
 * @property {string} hint The text of the empty filter.
 * @property {number} matching
 * @property {number} total
 * @property {string | null} [error] Why the filter is invalid.
 * @property {Child[]} rows
 */

const POLL_MS = 2000;
const STALE_MS = 10_000;
const TYPING_PAUSE_MS = 200;

const VIEWS = new Map(
  Object.entries({
    hosts: "Hosts",
    grid: "Grid",
    rooms: "Rooms",
    gpus: "GPUs",
    jobs: "Jobs",
    usage: "Usage",
    events: "Events",
  }),
);
const THEMES = Object.entries({ "": "Auto theme", light: "Light", dark: "Dark" });

const header = /** @type {HTMLElement} */ (document.getElementById("header"));
const main = /** @type {HTMLElement} */ (document.getElementById("main"));

/** @type {Resource<Overview>} */
const overview = new Resource("overview", 0, overviewChanged);
/** @type {Resource<Details>} */
const details = new Resource("host", 0, detailsChanged);
/** @type {Resource<Trends | null>} */
const trends = new Resource("trends", 15_000, draw);
/** @type {Resource<EventLog | null>} */
const events = new Resource("events", 3000, draw);
/** @type {Resource<Usage>} */
const usage = new Resource("usage", 60_000, draw);
/** @type {Resource<Jobs>} */
const jobs = new Resource("jobs", 0, draw);

/** @type {string | undefined} */
let assetVersion;
let typingTimer = 0;

/** The host that the URL names. Of two with that name, the one that reported last. */
function currentHost() {
  const hosts = [...(overview.value?.hosts ?? [])].sort((a, b) => a.age_seconds - b.age_seconds);
  const prefix = `${route.host.toLowerCase()}.`;
  return (
    hosts.find(({ name }) => name === route.host) ??
    hosts.find(({ name }) => `${name.toLowerCase()}.`.startsWith(prefix))
  );
}

function detailsQuery() {
  const host = currentHost();
  return String(new URLSearchParams({ name: host?.name ?? route.host, seconds: requestedSeconds(hostRange(host)) }));
}

function filterQuery() {
  return route.q.trim() && String(new URLSearchParams({ q: route.q }));
}

function periodQuery() {
  return `seconds=${requestedSeconds(selectedRange())}`;
}

function eventsQuery() {
  return `${periodQuery()}&${filterQuery()}`;
}

async function refresh() {
  await overview.refresh(filterQuery());
  if (route.view === "hosts") await trends.refresh();
  else if (route.view === "jobs") await jobs.refresh(filterQuery());
  else if (route.view === "gpus" && overview.value?.lists_jobs) await jobs.refresh(filterQuery());
  else if (route.view === "events") await Promise.all([events.refresh(eventsQuery()), usage.refresh(periodQuery())]);
  else if (route.view === "usage") await usage.refresh(periodQuery());
  else if (route.view === "host") await details.refresh(detailsQuery());
  if (route.view === "host" && details.value?.lists_jobs) await jobs.refresh();
}

function overviewChanged() {
  // A wall display stays open across upgrades of the server.
  assetVersion ??= overview.value?.assets;
  if (assetVersion !== overview.value?.assets) location.reload();
  overview.value?.hosts.sort((a, b) => naturalOrder(a.name, b.name));
  draw();
}

function detailsChanged() {
  // The server also finds a host by its address. The URL then gets the name.
  const name = details.query === detailsQuery() && details.value?.fields?.name;
  if (route.view === "host" && name && name !== route.host && !currentHost()) {
    setOptions({ host: name });
    refresh();
  }
  draw();
}

/** Why the data cannot be trusted, or an empty string. */
function problem() {
  const { value, error, time } = overview;
  if (!value) return error && `No data: ${error}.`;
  if (error || Date.now() - time > STALE_MS)
    return `Showing stale data from ${dateTime(time)}: ${error || "waiting for the server"}.`;
  return value.isolated ? "This server's daemon has lost contact with all peers. Host states may be wrong." : "";
}

/**
 * A filter follows into the events only if it names hosts. One about the present would hide what happened to the others.
 * @param {string} view
 */
function tabLink(view) {
  const namesHosts = overview.query === filterQuery() && overview.value?.hosts.some((host) => host.is_named);
  return view === "events" && route.view !== view && !namesHosts ? link(view, { q: "" }) : link(view);
}

function navigation() {
  const tabs = [...VIEWS]
    .filter(([view]) => view !== "rooms" || (overview.value && hasRooms(overview.value)))
    .map(([view, title]) =>
      h("a", { key: view, href: tabLink(view), "aria-current": view === route.view && "page" }, title),
    );
  const [tone, freshness] = problem() ? ["bad", "Stale"] : ["good", `Live ${preciseClock(overview.time)}`];
  return [
    h("a", { class: "brand", href: link("hosts") }, "peermon"),
    h("nav", { "aria-label": "Views" }, tabs),
    overview.value && h("span", { id: "freshness", class: `badge ${tone}` }, freshness),
    select("Theme", route.theme, THEMES, (theme) => setOptions({ theme })),
  ];
}

/** @param {{target: HTMLInputElement}} event */
function filterTyped(event) {
  setOptions({ q: event.target.value });
  clearTimeout(typingTimer);
  typingTimer = setTimeout(refresh, TYPING_PAUSE_MS);
}

/**
 * @param {string} label
 * @param {string} hint
 */
function filterInput(label, hint, isInvalid = false) {
  return h("input", {
    id: "filter",
    type: "search",
    value: route.q,
    oninput: filterTyped,
    maxlength: 500,
    placeholder: hint,
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    "aria-label": label,
    "aria-keyshortcuts": "/",
    "aria-invalid": isInvalid,
    "aria-describedby": "filter-result",
  });
}

/**
 * The button that ends the limit to a subset. It then disappears, so the keyboard's focus moves to the filter.
 * @param {string} subset
 */
function clearSubsetButton(subset) {
  /** @param {MouseEvent} event */
  const onclick = (event) => {
    setOptions({ only: "" });
    const isFromKeyboard = event.detail === 0;
    if (isFromKeyboard) document.getElementById("filter")?.focus();
  };
  return h("button", { id: "clear-subset", title: "Remove this filter", onclick }, `Only: ${subset} ×`);
}

/** @param {Overview} data */
function groupingSelect({ hosts }) {
  const labels = new Set([route.group, ...hosts.flatMap((host) => Object.keys(host.labels))].filter(Boolean));
  const groupings = [
    ["", "No grouping"],
    ...[...labels].sort(naturalOrder).map((label) => [label, `Group by ${label}`]),
  ];
  return labels.size > 0 && select("Grouping", route.group, groupings, (group) => setOptions({ group }));
}

/** Why the data belongs to an earlier filter, or an empty string. */
function filterFailure() {
  if (overview.error && overview.query !== filterQuery()) return overview.error;
  if (route.view === "jobs" && jobs.query !== filterQuery()) return jobs.error;
  return route.view === "events" && route.q && events.query !== eventsQuery() ? events.error : "";
}

/**
 * The toolbar, followed by the rows unless they belong to an earlier filter.
 * @param {Overview} data
 * @param {Listing} listing
 */
function filtered(data, { noun, hint, matching, total, error, rows }) {
  const subset = selectedSubset()?.text ?? selectedGpuState();
  const isCounted = Boolean(filterQuery() || subset) && !filterFailure();
  const result = error ? `Filter not applied: ${error}` : isCounted && `${count(matching)} of ${plural(total, noun)}`;
  const toolbar = h(
    "div",
    { key: "toolbar", class: "toolbar", role: "search" },
    filterInput(`Filter ${noun}s`, hint, Boolean(error)),
    subset && clearSubsetButton(subset),
    ["hosts", "grid", "gpus"].includes(route.view) && groupingSelect(data),
    h("p", { id: "filter-result", role: "status" }, result),
  );
  return [toolbar, ...(filterFailure() ? [placeholder(`Cannot apply the filter: ${filterFailure()}.`)] : rows)];
}

/** @param {Overview} data */
function jobsPage(data) {
  const { value, error, time } = jobs;
  if (!value) return [placeholder(error ? `Cannot list jobs: ${error}.` : "Loading…")];
  const shown = value.jobs.filter((_, index) => value.matches[index]);
  return [
    error && h("p", { class: "notice warn" }, `Showing the jobs of ${dateTime(time)}: ${error}.`),
    jobCards(value, data.hosts),
    ...filtered(data, {
      noun: "job",
      hint: "Id, name, user, state or hosts",
      matching: shown.length,
      total: value.jobs.length,
      error: value.filter_error,
      rows: [...userTotals(value), jobTable(value.jobs, shown)],
    }),
  ];
}

function labChart() {
  if (usage.value === undefined || usage.query !== periodQuery()) return placeholder(usage.error || "Loading…");
  const span = usage.value.lab;
  if (!span?.figures.length) return placeholder("The daemon provides no history of the lab for this range.");
  const figures = [loadFigure(span, "load1_percent"), ...GPU_FIGURES];
  return h("div", { class: "lab" }, chart(figures, span, selectedRange(), usage.time, "All hosts"));
}

/** @param {Overview} data */
function unobserved(data) {
  if (!usage.value || usage.query !== periodQuery()) {
    return usage.error ? h("p", { class: "notice" }, `The history may have gaps: ${usage.error}`) : null;
  }
  // Unless the filter names hosts, any gap could hide a matching event.
  const namesHosts = data.hosts.some((host) => host.is_named);
  const others = new Set(data.hosts.filter((host) => namesHosts && !host.is_named).map((host) => host.name));
  const gaps = (usage.value.unobserved ?? []).filter(({ name }) => !others.has(name));
  return gapNotice(gaps, usage.time);
}

/** The events of the selected period. They stay on screen until the server has applied a new filter. */
function currentEvents() {
  return events.query.startsWith(`${periodQuery()}&`) ? events.value : undefined;
}

function historyStartNotice() {
  const covered = currentEvents()?.since_seconds;
  // The oldest sample can be a few seconds younger than the range.
  if (covered === undefined || covered + 10 >= selectedRange().seconds) return null;
  return h("p", { class: "notice neutral" }, `History covers only the last ${duration(covered)}.`);
}

function eventLog() {
  const log = currentEvents();
  if (log === undefined) return placeholder(events.error || "Loading…");
  if (log === null) return placeholder("The daemon provides no history for this range.");
  if (log.events.length) return eventTable(log.events, events.time);
  const seconds = Math.min(log.since_seconds, selectedRange().seconds);
  return placeholder(`No ${filterQuery() ? "matching " : ""}events in the last ${duration(seconds)}.`);
}

/** @param {Overview} data */
function eventsPage(data) {
  return filtered(data, {
    noun: "event",
    hint: "Host, kind or reason, such as memory",
    matching: events.value?.events.length ?? 0,
    total: events.value?.total ?? 0,
    error: events.value?.filter_error,
    rows: [rangeButtons(selectedRange(), DAY), historyStartNotice(), unobserved(data), eventLog()],
  });
}

/** @param {Overview} data */
function gpusPage(data) {
  const gpus = data.hosts.flatMap((host) => host.gpus);
  return [
    !filterFailure() && gpuCards(matchingGpus(data.hosts), jobs),
    data.gpu_notice && h("p", { class: "notice neutral" }, `Note: ${data.gpu_notice}.`),
    ...filtered(data, {
      noun: "GPU",
      hint: "Host, model, user, state or share:8G",
      matching: gpus.filter(isListed).length,
      total: gpus.length,
      error: data.gpu_filter_error,
      rows: [gpuTable(data.hosts)],
    }),
  ];
}

/**
 * @param {Overview} data
 * @param {Host[]} hosts Those that match the filter.
 */
function hostRows(data, hosts) {
  if (hosts.length === 0) return [placeholder("No host matches the filter.")];
  if (route.view === "grid") return grid(data, hosts);
  return route.view === "rooms" ? roomMap(data) : [hostTable(hosts, trends.value ?? {})];
}

/** @param {Overview} data */
function hostsPage(data) {
  const hosts = data.hosts.filter((host) => host.matches);
  const subset = selectedSubset();
  const listed = subset ? hosts.filter(subset.has) : hosts;
  // Among GPUs, a user or a state selects other rows than it does here.
  const selectsSameGpus = data.hosts.every((host) => host.gpus.every((gpu) => gpu.matches === host.matches));
  return [
    !filterFailure() && summaryCards(hosts, route.q, selectsSameGpus ? route.q : data.gpu_hosts),
    ...filtered(data, {
      noun: "host",
      hint: "Name, state, user or gpus_free > 0",
      matching: listed.length,
      total: data.hosts.length,
      error: data.filter_error,
      rows: hostRows(data, listed),
    }),
  ];
}

/** @param {string} title */
function content(title) {
  const data = overview.value;
  const heading = h("h1", { class: "visually-hidden" }, title);
  if (!data) return [heading, placeholder("Waiting for data…")];
  switch (route.view) {
    case "host": {
      const reply = details.query === detailsQuery() ? details.value : undefined;
      return hostPage(currentHost(), { details: reply, fetched: details.time, error: details.error }, jobs);
    }
    case "hosts":
    case "grid":
    case "rooms":
      return [heading, ...hostsPage(data)];
    case "gpus":
      return [heading, ...gpusPage(data)];
    case "jobs":
      return [heading, ...jobsPage(data)];
    case "usage":
      return [heading, summaryCards(data.hosts, "", ""), rangeButtons(selectedRange(), DAY), labChart()];
    case "events":
      return [heading, summaryCards(data.hosts, "", ""), ...eventsPage(data)];
    default:
      return [heading, placeholder("This view does not exist.")];
  }
}

function draw() {
  const title = route.host || VIEWS.get(route.view) || "Not found";
  const warning = problem();
  document.title = `${title} · peermon`;
  document.documentElement.dataset.theme = route.theme;
  patch(header, navigation());
  patch(main, [
    warning && h("p", { class: "notice bad", role: "alert" }, warning),
    overview.value?.simulated &&
      h("p", { class: "notice info" }, "Demo: the hosts, their history and the other users' jobs are simulated."),
    h("div", { key: `${route.view}/${route.host}`, class: warning ? "view stale" : "view" }, content(title)),
  ]);
}

function poll() {
  if (!document.hidden) refresh();
  if (problem()) draw();
}

// Back returns to the scroll position at which a link was followed.
history.scrollRestoration = "manual";
window.addEventListener("click", () => history.replaceState({ scroll: window.scrollY }, ""));
window.addEventListener("hashchange", () => {
  reloadRoute();
  clearCursor();
  draw();
  if (document.activeElement === document.body) main.focus({ preventScroll: true });
  window.scrollTo(0, history.state?.scroll ?? 0);
  refresh();
});
window.addEventListener("keydown", (event) => {
  const filter = document.getElementById("filter");
  if (event.key !== "/" || !filter || event.target === filter) return;
  event.preventDefault();
  filter.focus();
});
window.addEventListener("redraw", draw);
window.addEventListener("refresh", refresh);
document.addEventListener("visibilitychange", poll);
setInterval(poll, POLL_MS);
refresh();
draw();
