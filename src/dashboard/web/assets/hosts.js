// The table of hosts.

import { sparkline } from "./chart.js";
import { h } from "./dom.js";
import { UNKNOWN, bytes, duration, percent, ratio } from "./format.js";
import { freeGpus, gpuState, labelGroups, workingGpus } from "./summary.js";
import { table } from "./table.js";
import { badge, hostLink, meter } from "./widgets.js";

/** @import { Host, Trends } from "./api.js" */
/** @import { Column } from "./table.js" */

/** @param {Host} host */
export const loadShare = (host) => ratio(host.load, host.cores);

/**
 * Explains anything unusual about the host's state. The filter knows these words from `note` in cli/search/rows.rs.
 * @param {Host} host
 */
export function note(host) {
  const age = duration(host.age_seconds);
  if (host.state === "left") return `Shut down ${age} ago`;
  if (host.status === "down") return [`Last seen ${age} ago`, host.note].filter(Boolean).join("; ");
  if (host.state === "late") return `No report for ${age}`;
  return host.note ?? (host.status === "up" && !host.rank ? "Not accepting work" : "");
}

/**
 * The status, or the severity of the worst problem of a host that would otherwise look healthy.
 * @param {Host} host
 */
export function stateLabel(host) {
  if (host.state === "left") return host.state;
  return host.status === "drained" ? host.status : (host.severity ?? host.status);
}

/** @param {Host} host One with a user at its console. */
export const consoleUse = (host) => (host.console_locked ? "locked" : "in use");

/** @param {Host} host */
const memoryUsed = ({ memory_free, memory_total }) =>
  memory_free === null || memory_total === null ? null : memory_total - memory_free;

/** @param {Host} host */
const memoryShare = (host) => ratio(memoryUsed(host), host.memory_total);

/** @param {Host} host */
function gpuCell(host) {
  const pips = host.gpus.map((gpu) => h("span", { class: gpu.state, title: `${gpu.model}: ${gpuState(gpu)}` }));
  const text = h("span", {}, freeGpus(host.gpus) ?? UNKNOWN, h("small", {}, ` / ${workingGpus(host.gpus).length}`));
  return pips.length > 0 && h("span", { class: "meter" }, text, h("span", { class: "pips" }, pips));
}

/**
 * @param {Host[]} hosts
 * @param {Trends} trends
 */
export function hostTable(hosts, trends) {
  /** @param {Host} host */
  const trend = ({ name }) => Object.hasOwn(trends, name) && sparkline(trends[name]);
  /** @type {Column<Host>[]} */
  const columns = [
    { id: "name", title: "Host", value: (host) => host.name, cell: (host) => hostLink(host.name) },
    { id: "state", title: "State", value: stateLabel, cell: (host) => badge(stateLabel(host)) },
    {
      id: "load",
      title: "Load / cores",
      value: loadShare,
      cell: (host) => meter(loadShare(host), host.load?.toFixed(1) ?? UNKNOWN, String(host.cores)),
    },
    { id: "trend", title: "Load, 10 min", shownIf: trend, cell: trend },
    {
      id: "memory",
      title: "Memory used",
      value: memoryShare,
      cell: (host) => meter(memoryShare(host), bytes(memoryUsed(host)), bytes(host.memory_total)),
    },
    {
      id: "disk",
      title: "Fullest disk",
      largestFirst: true,
      shownIf: (host) => host.disk_used_percent !== null,
      value: (host) => host.disk_used_percent,
      cell: (host) => meter(ratio(host.disk_used_percent, 100), percent(host.disk_used_percent)),
    },
    {
      id: "gpus",
      title: "GPUs free",
      largestFirst: true,
      shownIf: (host) => host.gpus.length,
      value: (host) => (host.gpus.length ? freeGpus(host.gpus) : null),
      cell: gpuCell,
    },
    {
      id: "users",
      title: "Users",
      shownIf: (host) => host.users !== null,
      value: (host) => host.users,
      cell: (host) =>
        h(
          "span",
          {},
          host.users,
          host.console && h("small", {}, h("span", { class: "console" }, " · console"), ` ${consoleUse(host)}`),
        ),
    },
    { id: "rank", title: "Rank", value: (host) => host.rank, cell: (host) => host.rank },
    { id: "note", title: "Note", shownIf: note, value: (host) => note(host) || null, cell: note },
  ];
  return table("Hosts", columns, labelGroups(hosts), (host) => host.name);
}
