// One row per GPU, as in `peermon gpus`.

import { h } from "./dom.js";
import { UNKNOWN, bytes, count, duration, nounFor, percent, ratio } from "./format.js";
import { link, route } from "./route.js";
import { freeGpuCard, freeGpus, gpuState, labelGroups } from "./summary.js";
import { table } from "./table.js";
import { badge, card, hostLink, linkedCard, meter, placeholder } from "./widgets.js";

/** @import { Gpu, Host, Jobs, Resource } from "./api.js" */
/** @import { Column } from "./table.js" */

/** The sort order of the states. */
const STATES = ["free", "set aside", "reserved", "busy", "unavailable", "unknown", "failed"];

/** The state to which the URL limits the table of GPUs, if any. */
export const selectedGpuState = () => STATES.find((state) => route.view === "gpus" && state === route.only);

/** @param {Gpu} gpu */
function stateBadge(gpu) {
  const state = gpuState(gpu);
  // A host's page ignores the filter, so its links do too.
  return badge(state, link("gpus", { only: state, q: route.view === "gpus" ? route.q : "" }));
}

/** @type {Column<Gpu>[]} */
const COLUMNS = [
  { id: "name", title: "Host", value: (gpu) => gpu.host, cell: (gpu) => hostLink(gpu.host) },
  { id: "index", title: "GPU", value: (gpu) => gpu.index, cell: (gpu) => gpu.index },
  { id: "state", title: "State", value: (gpu) => STATES.indexOf(gpuState(gpu)), cell: stateBadge },
  { id: "model", title: "Model", value: (gpu) => gpu.model, cell: (gpu) => gpu.model },
  {
    id: "memory",
    title: "Memory used",
    value: (gpu) => gpu.memory_used_bytes,
    cell: ({ memory_used_bytes: used, memory_total_bytes: total }) =>
      meter(ratio(used, total), bytes(used), bytes(total), "info"),
  },
  {
    id: "utilisation",
    title: "Utilisation",
    value: (gpu) => gpu.utilization_percent,
    cell: (gpu) => meter(ratio(gpu.utilization_percent, 100), percent(gpu.utilization_percent), "", "info"),
  },
  {
    id: "temperature",
    title: "Temp.",
    largestFirst: true,
    shownIf: (gpu) => gpu.temperature_celsius,
    value: (gpu) => gpu.temperature_celsius,
    cell: (gpu) => (gpu.temperature_celsius === null ? UNKNOWN : `${gpu.temperature_celsius} °C`),
  },
  {
    id: "for",
    title: "In state for",
    largestFirst: true,
    shownIf: (gpu) => gpu.state_seconds !== null,
    value: (gpu) => gpu.state_seconds,
    cell: (gpu) => duration(gpu.state_seconds),
  },
  {
    id: "user",
    title: "User",
    shownIf: (gpu) => gpu.user_names.length,
    value: (gpu) => gpu.user_names[0] ?? null,
    cell: (gpu) => gpu.user_names.join(", "),
  },
  {
    id: "waiting",
    title: "Host queue",
    largestFirst: true,
    shownIf: (gpu) => gpu.host_waiting,
    value: (gpu) => gpu.host_waiting,
    cell: (gpu) => gpu.host_waiting || "",
  },
  { id: "note", title: "Note", shownIf: (gpu) => gpu.note, cell: (gpu) => gpu.note },
];

/** @param {Gpu} gpu */
const key = (gpu) => `${gpu.host} ${gpu.vendor} ${gpu.index}`;

/**
 * A job can queue at several hosts or at none, so only the job list has their number.
 *
 * The card is left out if a filter finds no waiting job. That list does not say at which hosts a job queues, so a zero
 * could contradict the column "Host queue".
 * @param {Resource<Jobs>} jobs
 */
function waitingCard({ value, error }) {
  if (error || !value) return card("Waiting", UNKNOWN, error ? "cannot list jobs" : "jobs");
  const waiting = value.jobs.filter((job, index) => job.state === "waiting" && value.matches[index]);
  const isFiltered = route.q.trim() !== "";
  if (isFiltered && waiting.length === 0) return null;

  const noun = nounFor(waiting.length, isFiltered ? "matching job" : "job");
  return card("Waiting", count(waiting.length), `${noun}, ${count(waiting.filter((job) => job.gpus).length)} for GPUs`);
}

/**
 * @param {Gpu[]} gpus
 * @param {Resource<Jobs>} jobs
 */
export function gpuCards(gpus, jobs) {
  /**
   * @param {string} title
   * @param {string} suffix
   */
  const stateCard = (title, suffix) => {
    const state = title.toLowerCase();
    const number = gpus.filter((gpu) => gpuState(gpu) === state).length;
    return linkedCard(link("gpus", { only: state }), card(title, count(number), suffix));
  };
  return h(
    "div",
    { class: "cards" },
    freeGpuCard(gpus, route.q),
    stateCard("Reserved", "through peermon"),
    gpus.some((gpu) => gpu.set_aside) && stateCard("Set aside", "for a waiting job"),
    stateCard("Busy", "not reserved"),
    stateCard("Failed", ""),
    waitingCard(jobs),
  );
}

/**
 * Whether the GPU matches the filter and has the selected state.
 * @param {Gpu} gpu
 */
export function isListed(gpu) {
  const state = selectedGpuState();
  return gpu.matches && (!state || gpuState(gpu) === state);
}

/** @param {Host[]} hosts */
export function gpuTable(hosts) {
  if (!hosts.some((host) => host.gpus.length)) return placeholder("No live host reports a GPU.");
  const groups = labelGroups(hosts.filter((host) => host.gpus.some(isListed))).map(({ name, rows }) => {
    const gpus = rows.flatMap((host) => host.gpus).filter(isListed);
    return { name, summary: `${freeGpus(gpus) ?? UNKNOWN} free`, rows: gpus };
  });
  return groups.length ? table("GPUs", COLUMNS, groups, key) : placeholder("No GPU matches the filter.");
}

/** @param {Host} host */
export function hostGpuTable(host) {
  return table("GPUs", COLUMNS.slice(1), [{ name: "", summary: "", rows: host.gpus }], key);
}
