// Polls the server and draws the view that the URL names.

import { Resource } from "./api.js";
import { GPU_FIGURES, chart, loadFigure } from "./chart.js";
import { h, patch } from "./dom.js";
import { eventTable, gapNotice } from "./events.js";
import { count, dateTime, duration, naturalOrder, plural, preciseClock } from "./format.js";
import { gpuCards, gpuTable } from "./gpus.js";
import { hostPage } from "./host.js";
import { hostTable } from "./hosts.js";
import { jobCards, jobTable, matchingJobs, userTotals } from "./jobs.js";
import { grid, hasRooms, roomMap } from "./map.js";
import { DAY, hostRange, rangeButtons, requestedSeconds, selectedRange } from "./ranges.js";
import { link, reloadRoute, route, setOptions } from "./route.js";
import { selectedSubset, summaryCards } from "./summary.js";
import { placeholder, select } from "./widgets.js";

/** @import { Details, History, Host, Jobs, Overview, Trends, Usage } from "./api.js" */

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
const details = new Resource("host", 0, draw);
/** @type {Resource<Trends | null>} */
const trends = new Resource("trends", 15_000, draw);
/** @type {Resource<History | null>} */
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

function periodQuery() {
  return `seconds=${requestedSeconds(selectedRange())}`;
}

async function refresh() {
  await overview.refresh(String(new URLSearchParams({ q: route.q })));
  if (route.view === "hosts") await trends.refresh();
  else if (route.view === "jobs" || (route.view === "gpus" && overview.value?.lists_jobs)) await jobs.refresh();
  else if (route.view === "events") await Promise.all([events.refresh(periodQuery()), usage.refresh(periodQuery())]);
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

/** Why the data cannot be trusted, or an empty string. */
function problem() {
  const { value, error, time } = overview;
  if (!value) return error && `No data: ${error}.`;
  if (error || Date.now() - time > STALE_MS)
    return `Showing stale data from ${dateTime(time)}: ${error || "waiting for the server"}.`;
  return value.isolated ? "This server's daemon has lost contact with all peers. Host states may be wrong." : "";
}

function navigation() {
  const tabs = [...VIEWS]
    .filter(([view]) => view !== "rooms" || (overview.value && hasRooms(overview.value)))
    .map(([view, title]) =>
      h("a", { key: view, href: link(view), "aria-current": view === route.view && "page" }, title),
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
 * @param {Overview} data
 * @param {number} matching
 */
function toolbar({ hosts, filter_error }, matching) {
  const labels = new Set([route.group, ...hosts.flatMap((host) => Object.keys(host.labels))].filter(Boolean));
  const groupings = [
    ["", "No grouping"],
    ...[...labels].sort(naturalOrder).map((label) => [label, `Group by ${label}`]),
  ];
  const canGroup = labels.size > 0 && !["rooms", "events"].includes(route.view);
  const subset = selectedSubset();
  const clearSubset = { id: "clear-subset", title: "Remove this filter", onclick: () => setOptions({ only: "" }) };
  const result = filter_error
    ? `Filter not applied: ${filter_error}`
    : (route.q || subset) && `${count(matching)} of ${plural(hosts.length, "host")}`;
  return h(
    "div",
    { class: "toolbar", role: "search" },
    filterInput("Filter hosts", "Filter by name, or try gpus_free > 0", Boolean(filter_error)),
    subset && h("button", clearSubset, `Only: ${subset.text} ×`),
    canGroup && select("Grouping", route.group, groupings, (group) => setOptions({ group })),
    h("p", { id: "filter-result", role: "status" }, result),
  );
}

function jobsPage() {
  const { value: data, error, time } = jobs;
  if (!data) return [placeholder(error ? `Cannot list jobs: ${error}.` : "Loading…")];
  const rows = matchingJobs(data.jobs);
  const result = route.q && `${count(rows.length)} of ${plural(data.jobs.length, "job")}`;
  return [
    error && h("p", { class: "notice warn" }, `Showing the jobs of ${dateTime(time)}: ${error}.`),
    jobCards(data),
    ...userTotals(data),
    h(
      "div",
      { key: "toolbar", class: "toolbar", role: "search" },
      filterInput("Filter jobs", "Filter by id, name, user, state or host"),
      h("p", { id: "filter-result", role: "status" }, result),
    ),
    jobTable(data.jobs, rows),
  ];
}

function labChart() {
  if (usage.value === undefined || usage.query !== periodQuery()) return placeholder(usage.error || "Loading…");
  const span = usage.value.lab;
  if (!span?.figures.length) return placeholder("The daemon provides no history of the lab for this range.");
  const figures = [loadFigure(span, "load1_percent"), ...GPU_FIGURES];
  return h("div", { class: "lab" }, chart(figures, span, selectedRange(), usage.time, "All hosts"));
}

/** @param {Host[]} hosts */
function unobserved(hosts) {
  if (!usage.value || usage.query !== periodQuery()) {
    return usage.error ? h("p", { class: "notice" }, `The history may have gaps: ${usage.error}`) : null;
  }
  const names = new Set(hosts.map((host) => host.name));
  return gapNotice(
    (usage.value.unobserved ?? []).filter(({ name }) => !route.q || names.has(name)),
    usage.time,
  );
}

function historyStartNotice() {
  if (!events.value || events.query !== periodQuery()) return null;
  const covered = events.value.since_seconds;
  // The oldest sample can be a few seconds younger than the range.
  if (covered + 10 >= selectedRange().seconds) return null;
  return h("p", { class: "notice neutral" }, `History covers only the last ${duration(covered)}.`);
}

/** @param {Host[]} hosts */
function eventLog(hosts) {
  if (events.value === undefined || events.query !== periodQuery()) return placeholder(events.error || "Loading…");
  if (events.value === null) return placeholder("The daemon provides no history for this range.");
  const names = new Set(hosts.map((host) => host.name));
  const shown = events.value.events.filter((event) => !route.q || names.has(event.name));
  const seconds = Math.min(events.value.since_seconds, selectedRange().seconds);
  return shown.length ? eventTable(shown, events.time) : placeholder(`No events in the last ${duration(seconds)}.`);
}

/**
 * @param {Overview} data
 * @param {Host[]} hosts Those that match the filter.
 */
function listing(data, hosts) {
  if (hosts.length === 0) return [placeholder("No host matches the filter.")];
  switch (route.view) {
    case "hosts":
      return [hostTable(hosts, trends.value ?? {})];
    case "grid":
      return grid(hosts);
    case "rooms":
      return roomMap(data);
    case "gpus":
      return [gpuTable(hosts)];
    case "events":
      return [rangeButtons(selectedRange(), DAY), historyStartNotice(), unobserved(hosts), eventLog(hosts)];
    default:
      return [placeholder("This view does not exist.")];
  }
}

/** @param {string} title */
function content(title) {
  const data = overview.value;
  const heading = h("h1", { class: "visually-hidden" }, title);
  if (!data) return [heading, placeholder("Waiting for data…")];
  if (route.view === "host")
    return hostPage(currentHost(), details.query === detailsQuery() ? details.value : undefined, details.time, jobs);
  if (route.view === "jobs") return [heading, ...jobsPage()];
  if (route.view === "usage")
    return [heading, summaryCards(data.hosts, ""), rangeButtons(selectedRange(), DAY), labChart()];
  const hosts = data.hosts.filter((host) => host.matches);
  const subset = selectedSubset();
  const listed = subset ? hosts.filter(subset.has) : hosts;
  return [
    heading,
    route.view === "gpus" ? gpuCards(hosts, jobs) : summaryCards(hosts, route.q),
    toolbar(data, listed.length),
    ...listing(data, listed),
  ];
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
