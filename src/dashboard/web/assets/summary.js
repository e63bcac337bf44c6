// Totals over hosts: the headline cards and the groups.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, naturalOrder, plural, ratio } from "./format.js";
import { link, route } from "./route.js";
import { bar, card, linkedCard, panel, sshCommand } from "./widgets.js";

/** @import { Gpu, Host } from "./api.js" */
/** @import { Group } from "./table.js" */

/**
 * @param {Host[]} hosts
 * @param {(host: Host) => number | boolean | null | undefined} value
 */
export const sum = (hosts, value) => hosts.reduce((total, host) => total + Number(value(host) ?? 0), 0);

/** @param {Gpu} gpu */
export const gpuState = (gpu) => (gpu.set_aside ? "set aside" : gpu.state);

/** @param {Gpu[]} gpus */
export const workingGpus = (gpus) => gpus.filter((gpu) => gpu.state !== "failed");

/**
 * The number of free GPUs, or null if the state of every working one is unknown.
 * @param {Gpu[]} gpus
 */
export function freeGpus(gpus) {
  const working = workingGpus(gpus);
  if (working.length > 0 && working.every((gpu) => gpu.state === "unknown")) return null;
  return working.filter((gpu) => gpu.state === "free").length;
}

/** @param {Host[]} hosts */
export const matchingGpus = (hosts) => hosts.flatMap((host) => host.gpus).filter((gpu) => gpu.matches);

/**
 * Whole cores, as in `peermon top`.
 * @param {Host[]} hosts
 */
const freeCores = (hosts) => Math.floor(sum(hosts, (host) => host.rank && host.core_hundredths_unclaimed) / 100);

/** @param {Host} host */
const isUp = (host) => host.status === "up" || host.status === "collector";

/**
 * @param {string} title
 * @param {number | null} free
 * @param {number} total
 * @param {(value: number) => string} format
 */
function capacityCard(title, free, total, format = count, note = "") {
  const detail = h("div", {}, bar(ratio(free, total), "good"), note && h("small", { class: "remark" }, note));
  return card(title, free === null ? UNKNOWN : format(free), `of ${format(total)}`, detail);
}

/**
 * @param {Gpu[]} gpus
 * @param {string} filter The filter that selected these GPUs.
 */
export function freeGpuCard(gpus, filter) {
  const free = freeGpus(gpus);
  const withRoom = gpus.filter((gpu) => gpu.has_room).length;
  const isAnyShared = gpus.some((gpu) => gpu.share_left_bytes !== null);
  const note = isAnyShared ? `${plural(withRoom, "shared GPU")} with room` : "";

  // If only shared GPUs have room, a list of the free ones would be empty.
  const href = link("gpus", { only: !free && withRoom ? "reserved" : "free", q: filter });
  return linkedCard(href, capacityCard("GPUs free", free, workingGpus(gpus).length, count, note));
}

/**
 * The subsets of hosts that the badges count, by their names in the URL.
 * @type {{id: string, text: string, singular?: string, tone: string, has: (host: Host) => boolean}[]}
 */
const SUBSETS = [
  {
    id: "attention",
    text: "need attention",
    singular: "needs attention",
    tone: "bad",
    has: (host) => host.needs_attention,
  },
  { id: "down", text: "down", tone: "info", has: (host) => host.status === "down" },
  { id: "drained", text: "drained", tone: "info", has: (host) => host.status === "drained" },
];

/** The subset to which the URL limits the table of hosts, if any. */
export const selectedSubset = () => SUBSETS.find(({ id }) => route.view === "hosts" && id === route.only);

/**
 * @param {Host[]} hosts
 * @param {string} filter
 */
function hostsCard(hosts, filter) {
  const tallies = SUBSETS.map(({ id, text, singular = text, tone, has }) => {
    const number = sum(hosts, has);
    const attributes = { class: `badge ${number ? tone : "neutral"}`, href: link("hosts", { only: id, q: filter }) };
    return h("a", attributes, `${count(number)} ${number === 1 ? singular : text}`);
  });
  return card("Hosts up", count(sum(hosts, isUp)), `of ${count(hosts.length)}`, h("p", { class: "badges" }, tallies));
}

/**
 * @param {Host[]} hosts
 * @param {string} filter
 */
function bestCard(hosts, filter) {
  const [best] = hosts.filter((host) => host.rank).sort((a, b) => Number(a.rank) - Number(b.rank));
  if (!best)
    return panel("Best host", h("p", {}, filter ? "None of these hosts is available." : "No host is available."));
  const free = `${plural(freeCores([best]), "core")} and ${bytes(best.memory_unclaimed)} free`;
  return panel("Best host", sshCommand(best.name), h("small", {}, free));
}

/**
 * Only eligible hosts count as free capacity.
 * @param {Host[]} hosts
 * @param {string} filter The filter that selected these hosts.
 * @param {string} gpuFilter A filter that selects their GPUs.
 */
export function summaryCards(hosts, filter, gpuFilter) {
  const gpus = hosts.flatMap((host) => host.gpus);
  const workers = hosts.filter((host) => host.status === "up" || host.status === "drained");
  const cores = sum(workers, (host) => host.cores);
  const memory = sum(workers, (host) => host.memory_total);
  const freeMemory = sum(workers, (host) => host.rank && host.memory_unclaimed);
  return h(
    "div",
    { class: "cards" },
    hostsCard(hosts, filter),
    capacityCard("Cores free", freeCores(workers), cores),
    capacityCard("Memory free", freeMemory, memory, bytes),
    gpus.length > 0 && freeGpuCard(gpus, gpuFilter),
    bestCard(hosts, filter),
  );
}

/**
 * Splits hosts into groups in natural order, with the empty name last.
 * @param {Host[]} hosts
 * @param {(host: Host) => string} nameOf
 */
export function groupBy(hosts, nameOf) {
  /** @type {Map<string, Host[]>} */
  const groups = new Map(hosts.map((host) => [nameOf(host), []]));
  hosts.forEach((host) => groups.get(nameOf(host))?.push(host));
  return [...groups].sort(([a], [b]) => Number(!a) - Number(!b) || naturalOrder(a, b));
}

/**
 * Groups hosts by the label that the URL names.
 * @param {Host[]} hosts
 * @returns {Group<Host>[]}
 */
export function labelGroups(hosts) {
  const label = route.group;
  return groupBy(hosts, ({ labels }) => (Object.hasOwn(labels, label) ? labels[label] : "")).map(([name, rows]) => ({
    name: label && (name || `No ${label}`),
    summary: `${sum(rows, isUp)}/${rows.length} up · ${plural(freeCores(rows), "core")} free`,
    rows,
  }));
}
