// The page of one host.

import { GPU_FIGURES, chart, loadFigure } from "./chart.js";
import { consumerSection, consumerTable } from "./consumers.js";
import { h } from "./dom.js";
import { eventTable } from "./events.js";
import { UNKNOWN, bytes, dateTime, duration, percent, plural, ratio } from "./format.js";
import { hostGpuTable } from "./gpus.js";
import { consoleUse, loadShare, note, stateLabel } from "./hosts.js";
import { hostJobSection } from "./jobs.js";
import { DAY, hostRange, rangeButtons } from "./ranges.js";
import { route } from "./route.js";
import { freeGpus, workingGpus } from "./summary.js";
import { badge, bar, card, panel, placeholder, sshCommand } from "./widgets.js";

/** @import { Death, Details, Fields, Host, Jobs, Resource } from "./api.js" */
/** @import { Range } from "./ranges.js" */
/** @import { Child } from "./dom.js" */

/**
 * @typedef {object} Reply
 * @property {Details | undefined} details Undefined until the server has answered.
 * @property {number} fetched When `details` arrived.
 * @property {string} error Why the last request failed, or an empty string.
 */

/**
 * A panel of names and values. Empty values are omitted, and so is a panel without any.
 * @param {string} title
 * @param {Child[][]} entries
 */
function properties(title, entries) {
  const rows = entries
    .filter(([, value]) => value)
    .map(([name, value]) => h("div", { key: String(name) }, h("dt", {}, name), h("dd", {}, value)));
  return rows.length > 0 && panel(title, h("dl", {}, rows));
}

/** @param {Fields} fields */
function drainNotice({ drain_reason, drained_by, drained_seconds, drained_until }) {
  const parts = [
    drained_by && `by ${drained_by}`,
    drained_seconds !== null && `${duration(drained_seconds)} ago`,
    drained_until && `until ${dateTime(drained_until * 1000)}`,
  ];
  return h(
    "p",
    { class: "notice warn" },
    h("b", {}, "Drained", drain_reason && ": ", h("bdi", {}, drain_reason)),
    parts.map((part) => part && ` · ${part}`),
  );
}

/**
 * @param {Death} death
 * @param {number} fetched The time from which its age counts.
 */
function deathSection({ ago_seconds, problems, fields }, fetched) {
  const time = `${dateTime(fetched - ago_seconds * 1000)}, ${duration(ago_seconds)} ago`;
  return h(
    "section",
    { key: "death", class: "death" },
    h("p", { class: "notice warn" }, h("b", {}, "Last death"), ` · ${time} · ${problems || "no problem reported"}`),
    fields
      ? consumerTable("Heaviest consumers when it died", fields)
      : h("p", { class: "notice neutral" }, "Its consumers are lost. Only daemons that have run since then have them."),
  );
}

/** @param {number | null} value */
function rate(value) {
  return value !== null && `${bytes(value)}/s`;
}

/**
 * The cards of a host that is down.
 * @param {Host} host
 * @param {Fields} fields
 */
function lastReadings(host, { load1, memory_available_bytes, users }) {
  return [
    h("h2", {}, `Last readings, ${duration(host.age_seconds)} ago`),
    liveCards({ ...host, load: load1, memory_free: memory_available_bytes, users: users ?? null, gpus: [] }),
  ];
}

/** @param {Host} host */
function liveCards(host) {
  const { load, cores, memory_free, memory_total, disk_used_percent: disk, users } = host;
  const gpus = workingGpus(host.gpus);
  const taken = gpus.filter(({ state }) => state === "reserved" || state === "busy").length;
  return h(
    "div",
    { class: "cards" },
    load !== null &&
      cores !== null &&
      card("Load", load.toFixed(1), `on ${plural(cores, "core")}`, bar(loadShare(host))),
    memory_free !== null &&
      memory_total !== null &&
      card(
        "Memory used",
        bytes(memory_total - memory_free),
        `of ${bytes(memory_total)}`,
        bar(ratio(memory_total - memory_free, memory_total)),
      ),
    disk !== null && card("Fullest disk", percent(disk), "used", bar(disk / 100)),
    gpus.some(({ state }) => state !== "unknown") &&
      card(
        "GPUs taken",
        taken,
        `of ${gpus.length}, ${freeGpus(gpus) ?? UNKNOWN} free`,
        bar(taken / gpus.length, "info"),
      ),
    users !== null && card("Users", users, host.console ? `console ${consoleUse(host)}` : "logged in"),
  );
}

/**
 * @param {Range} range
 * @param {Reply} reply
 */
function charts(range, { details, fetched, error }) {
  if (!details) return placeholder(error ? `Cannot load this host: ${error}.` : "Loading…");
  const span = details.history?.hosts[0][range.span];
  if (!span?.figures.length) return placeholder("No history is available for this host in this range.");
  return h(
    "div",
    { class: range.seconds > DAY ? "panels wide" : "panels" },
    chart([loadFigure(span, "load1_tenths")], span, range, fetched),
    chart(["memory_used_percent"], span, range, fetched),
    chart(GPU_FIGURES, span, range, fetched, "GPUs"),
    chart(["users"], span, range, fetched),
  );
}

/**
 * A host that has been down for more than four days has only its history.
 * @param {Reply} reply
 */
function unlistedHostPage(reply) {
  const { details, fetched } = reply;
  const title = h("h1", {}, route.host || "Host");
  const range = hostRange(undefined);
  if (!details) return [title, charts(range, reply)];
  if (!details.has_history) return [title, placeholder("No host has this name.")];
  const events = details.history?.events ?? [];
  return [
    title,
    h("p", { class: "notice neutral" }, "This host is no longer listed. Only its history is known."),
    rangeButtons(range, DAY),
    charts(range, reply),
    events.length > 0 && eventTable(events, fetched),
  ];
}

/**
 * @param {Host} host
 * @param {Fields} fields
 */
function propertyPanels(host, fields) {
  const stalls = {
    CPU: fields.pressure_cpu_percent,
    Memory: fields.pressure_memory_percent,
  };
  const disks = Object.entries(fields.free ?? {}).map(([path, free]) => [path, bytes(free)]);
  return h(
    "div",
    { class: "panels", key: "properties" },
    properties("Activity", [
      ["CPU utilisation", fields.cpu_used_percent !== null && percent(fields.cpu_used_percent)],
      ["Disk reads", rate(fields.disk_read_bytes)],
      ["Disk writes", rate(fields.disk_write_bytes)],
      ["Some tasks wait for I/O", fields.io_waiting_percent !== null && percent(fields.io_waiting_percent)],
      ["All tasks wait for I/O", fields.pressure_io_percent !== null && percent(fields.pressure_io_percent)],
      ["Network in", rate(fields.net_receive_bytes)],
      ["Network out", rate(fields.net_send_bytes)],
    ]),
    properties("Health", [
      [
        host.status === "down" ? "When last seen" : "Now",
        host.severity ? badge(host.severity) : !fields.check && !fields.gpu_trouble && "No problem reported",
      ],
      ["Worst check", fields.check],
      ["GPUs", fields.gpu_trouble],
      ["Reboot", fields.reboot_required && "Required"],
      ["CPU", fields.throttled && "Throttled"],
      ["facts.d", fields.facts_error],
      ...Object.entries(stalls).map(([name, value]) => [`${name} pressure`, value !== null && percent(value)]),
      ["Swap used", fields.swap_used_bytes !== null && bytes(fields.swap_used_bytes)],
    ]),
    properties("System", [
      ["Addresses", fields.addresses.join(", ")],
      ["Physical cores", fields.physical_cores],
      ["Uptime", host.status !== "down" && duration(fields.uptime_seconds)],
      ["Logged in", fields.user_names?.join(", ")],
      ["Last report", `${duration(host.age_seconds)} ago`],
      ["peermon", fields.version],
    ]),
    properties("Disk space free", [["/tmp", fields.tmp_free_bytes !== null && bytes(fields.tmp_free_bytes)], ...disks]),
    properties("Custom facts", Object.entries(fields.facts_text ?? {})),
  );
}

/**
 * @param {Host | undefined} host
 * @param {Reply} reply
 * @param {Resource<Jobs>} jobs
 */
export function hostPage(host, reply, jobs) {
  if (!host) return unlistedHostPage(reply);
  const { details, fetched } = reply;
  const isDown = host.status === "down";
  const labels = Object.entries(host.labels).map(([key, value]) => h("span", { class: "label" }, `${key}=${value}`));
  const events = details?.history?.events ?? [];
  return [
    h(
      "div",
      { class: "title" },
      h("h1", {}, host.name),
      badge(stateLabel(host)),
      labels,
      !isDown && sshCommand(host.name),
    ),
    host.status !== "drained" && note(host) && h("p", { class: `notice ${isDown ? "bad" : "warn"}` }, note(host)),
    details?.fields?.drained && drainNotice(details.fields),
    details?.death && deathSection(details.death, fetched),
    rangeButtons(hostRange(host)),
    charts(hostRange(host), reply),
    !isDown && liveCards(host),
    ...(isDown && details?.fields ? lastReadings(host, details.fields) : []),
    ...(details ? consumerSection(details) : []),
    ...(details?.lists_jobs ? hostJobSection(host.name, jobs) : []),
    host.gpus.length > 0 && hostGpuTable(host),
    details?.fields && propertyPanels(host, details.fields),
    events.length > 0 && eventTable(events, fetched),
  ];
}
